// Completion of the word before the cursor, as in a shell: Tab inserts a name, and the next one if it is pressed again.
// The arrow keys and Enter keep their meanings.

import { element, put } from "../elements.js";
import { oneLine } from "../words.js";

/**
 * @typedef {{ name: string, text: string }} Offer `name` has no quotes, and `text` is inserted.
 * @typedef {{ word: string, offers: Offer[] }} Choice The offers that can replace the word before the cursor.
 */

const OFFERS_MAX = 12;

/**
 * Returns the offers that start with a word, and then those that contain it, whatever its case and its quotes.
 * @param {Offer[]} offers
 * @param {string} word
 */
export function matching(offers, word) {
  /** @param {string} text */
  const plain = (text) => text.replaceAll(/->>?/g, ".").replaceAll(/["']/g, "").toLowerCase();
  const wanted = plain(word);
  const found = offers.filter(({ name }) => plain(name).includes(wanted));
  const starting = found.filter(({ name }) => plain(name).startsWith(wanted));
  const whole = starting.filter(({ name }) => plain(name) === wanted);
  return [...new Set([...whole, ...starting, ...found])].slice(0, OFFERS_MAX);
}

export class Completion {
  /** @type {Offer[]} */
  #offers = [];

  /** The part of the text that an offer replaces. */
  #start = 0;
  #end = 0;

  /** The offer that Tab has inserted, or -1. */
  #chosen = -1;

  /**
   * @param {HTMLInputElement | HTMLTextAreaElement} box
   * @param {HTMLElement} place Gets a button for each offer.
   * @param {(before: string) => Choice | null} choiceFor Takes the text before the cursor.
   */
  constructor(box, place, choiceFor) {
    this.box = box;
    this.place = place;
    this.choiceFor = choiceFor;

    box.addEventListener("input", () => this.#update());
    box.addEventListener("keydown", (event) => this.#press(/** @type {KeyboardEvent} */ (event)));
    box.addEventListener("pointerdown", () => this.close());
    // The box keeps the focus, and a phone its keyboard.
    place.addEventListener("mousedown", (event) => event.preventDefault());
    place.addEventListener("click", ({ target }) => {
      if (target instanceof HTMLButtonElement) {
        this.#insert([...place.children].indexOf(target));
        this.close();
      }
    });
  }

  close() {
    this.#offers = [];
    this.#draw();
  }

  #update() {
    const { value, selectionEnd } = this.box;
    this.#end = selectionEnd ?? 0;
    const isInsideWord = /^[\p{L}\p{N}_"']/u.test(value.slice(this.#end));
    const choice = isInsideWord ? null : this.choiceFor(value.slice(0, this.#end));
    const { word, offers } = choice ?? { word: "", offers: [] };

    this.#start = this.#end - word.length;
    this.#offers = offers.length === 1 && offers[0].text === word ? [] : offers;
    this.#chosen = -1;
    this.#draw();
  }

  /** @param {KeyboardEvent} event */
  #press(event) {
    if (this.#offers.length === 0 || event.isComposing) {
      return;
    }
    // Without a word, Tab moves the focus as usual.
    if (event.key === "Tab" && !event.shiftKey && this.#start < this.#end) {
      event.preventDefault();
      this.#insert((this.#chosen + 1) % this.#offers.length);
    } else if (event.key === "Escape") {
      // Escape would also clear a search field, and close the open row.
      event.preventDefault();
      event.stopPropagation();
      this.close();
    } else if (/^(Enter|Arrow|Home|End|Page)/.test(event.key)) {
      this.close();
    }
  }

  /** @param {number} index */
  #insert(index) {
    const { text } = this.#offers[index];
    this.box.focus();
    this.box.setRangeText(text, this.#start, this.#end, "end");
    this.#end = this.#start + text.length;
    this.#chosen = index;
    if (this.#offers.length === 1) {
      this.#offers = [];
    }
    this.#draw();
  }

  #draw() {
    const buttons = this.#offers.map(({ text }, at) =>
      element("button", { type: "button", "aria-current": at === this.#chosen ? "true" : null }, oneLine(text)),
    );
    put(this.place, buttons);
    this.place.children[this.#chosen]?.scrollIntoView({ block: "nearest", inline: "nearest" });
  }
}
