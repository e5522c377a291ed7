// Which blocks of a dataset can be read, as a band to look into.

import { get } from "./api.js";
import { drawn, element, put } from "./elements.js";
import { range } from "./words.js";

const PARTS = 1024;
const HEIGHT = 20;

/** How much closer one step goes. */
const STEP = 8;

/** Where a part stands in the band, and how high it is. */
const SHAPES = /** @type {Record<string, [number, number]>} */ ({
  here: [0, HEIGHT],
  partly: [8, HEIGHT - 8],
  coming: [14, HEIGHT - 14],
  failed: [0, 11],
});

const MEANINGS = /** @type {Record<string, string>} */ ({
  here: "available",
  partly: "partly available",
  coming: "downloading",
  failed: "failed or missing",
  none: "not requested",
});

export class Band {
  /** @param {string} dataset */
  constructor(dataset) {
    this.dataset = dataset;
    /** What it was drawn from. */
    this.of = "";
    /** The part that is looked at; null: all of them. @type {import("./api.js").Blocks | null} */
    this.closer = null;
    /** @type {import("./api.js").Coverage} */
    this.coverage = { blocks: { start: 0, end: 0 }, runs: [] };
    this.drawing = drawn("svg", {
      viewBox: `0 0 ${PARTS} ${HEIGHT}`,
      preserveAspectRatio: "none",
      "aria-hidden": "true",
    });
    this.button = element("button", { type: "button", class: "map" }, this.drawing);
    this.words = element("span", {});
    this.whole = element("button", { type: "button" }, "All blocks");
    this.whole.hidden = true;
    this.title = element("h3", { title: dataset });
    this.element = element(
      "div",
      { class: "dataset" },
      this.title,
      this.button,
      element("div", { class: "under" }, this.words, this.whole),
    );
    this.button.addEventListener("click", (event) => this.look(event.detail === 0 ? null : this.blockAt(event)));
    this.button.addEventListener("pointermove", (event) => this.tell(this.blockAt(event)));
    this.button.addEventListener("pointerleave", () => this.tell(null));
    this.button.addEventListener("keydown", (event) => this.move(event));
    this.whole.addEventListener("click", () => this.show(null));
  }

  /** Draws it anew if what it is drawn from has changed. @param {string} of */
  async follow(of) {
    if (of !== this.of) {
      this.of = of;
      await this.draw();
    }
  }

  get blocks() {
    return this.closer ?? this.coverage.blocks;
  }

  async draw() {
    const query = new URLSearchParams({ dataset: this.dataset, parts: String(PARTS) });
    if (this.closer) {
      query.set("blocks", `${this.closer.start}..${this.closer.end}`);
    }
    this.coverage = await get(`v1/coverage?${query}`);
    const { start, end } = this.blocks;
    const scale = PARTS / (end - start);
    const runs = this.coverage.runs.filter((run) => run.part in SHAPES);
    const shapes = runs.map((run) => {
      const [y, height] = SHAPES[run.part];
      const width = Math.max((run.end - run.start) * scale, 1);
      return drawn("rect", { class: run.part, x: (run.start - start) * scale, y, width, height });
    });
    put(this.drawing, shapes);
    this.tell(null);
  }

  /** Says what is known of a block, or of all that are shown. @param {number | null} block */
  tell(block) {
    const run = this.coverage.runs.find((run) => block !== null && run.start <= block && block < run.end);
    const parts = new Set(this.coverage.runs.map((run) => MEANINGS[run.part]));
    this.words.textContent = run
      ? `${range(run)}: ${MEANINGS[run.part]}`
      : `${range(this.blocks)}: ${[...parts].join(", ")}`;
    this.button.setAttribute("aria-label", `Zoom in on blocks ${range(this.blocks)}`);
  }

  /** @param {MouseEvent} event */
  blockAt(event) {
    const { left, width } = this.button.getBoundingClientRect();
    const { start, end } = this.blocks;
    return Math.min(Math.floor(start + ((event.clientX - left) / width) * (end - start)), end - 1);
  }

  /** Closer to a block, or to the middle. @param {number | null} block */
  look(block) {
    const { start, end } = this.blocks;
    const length = Math.max(Math.ceil((end - start) / STEP), 16);
    if (length < end - start) {
      this.show(this.within((block ?? Math.floor((start + end) / 2)) - Math.floor(length / 2), length));
    }
  }

  /** @param {KeyboardEvent} event */
  move(event) {
    const { start, end } = this.blocks;
    const length = end - start;
    const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (step && this.closer) {
      event.preventDefault();
      this.show(this.within(start + step * Math.ceil(length / 4), length));
    } else if (event.key === "Escape") {
      this.show(null);
    }
  }

  /**
   * @param {number} start
   * @param {number} length
   */
  within(start, length) {
    const all = this.coverage.blocks;
    const first = Math.max(Math.min(start, all.end - length), all.start);
    return { start: first, end: Math.min(first + length, all.end) };
  }

  /** @param {import("./api.js").Blocks | null} blocks */
  show(blocks) {
    this.closer = blocks;
    this.whole.hidden = blocks === null;
    this.draw().catch(() => this.tell(null));
  }
}
