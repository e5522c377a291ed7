// The dialog that counts the matches of the current search in each stream, and opens one with the same search and range.

import { addressOf, carriedOptions } from "../address.js";
import { explain, firstRows, get } from "../api.js";
import { element, find, write } from "../elements.js";
import { counted, number } from "../words.js";
import { fetchMisdated, prepareTableSearch } from "./results.js";

/** Each stream costs a query. */
const COUNTED_MAX = 50;

const dialog = /** @type {HTMLDialogElement} */ (find("#other-streams"));

let running = new AbortController();

/** @param {string} defaultRange The range of the current stream, which applies to all if the address has none. */
export async function showOtherStreams(defaultRange) {
  running.abort();
  running = new AbortController();
  const { signal } = running;
  const options = carriedOptions();
  if (!options.has("range") && !options.has("from")) {
    options.set("range", defaultRange);
  }
  write("#other-streams p", "Counting…");
  find("#other-streams ul").replaceChildren();
  dialog.showModal();
  try {
    /** @type {import("../api.js").Listing} */
    const { streams } = await get("v1/streams");
    signal.throwIfAborted();
    const counts = streams.map(() => element("div", {}));
    const links = streams.map(({ name }) => element("a", { href: addressOf(name, {}, options) }, name));
    find("#other-streams ul").replaceChildren(...links.map((link, at) => element("li", {}, link, counts[at])));
    for (const [at, { name }] of streams.slice(0, COUNTED_MAX).entries()) {
      const found = await countMatches(name, options, signal).catch((error) => [element("span", {}, explain(error))]);
      signal.throwIfAborted();
      counts[at].replaceChildren(...found);
    }
    const limit = streams.length > COUNTED_MAX ? ` Only the first ${number(COUNTED_MAX)} streams are counted.` : "";
    write("#other-streams p", `The rows that match the search in this time range.${limit}`);
  } catch (error) {
    if (!signal.aborted) {
      write("#other-streams p", explain(error));
    }
  }
}

/**
 * @param {string} name
 * @param {URLSearchParams} options
 * @param {AbortSignal} signal
 */
async function countMatches(name, options, signal) {
  const search = await prepareTableSearch(await get(`v1/streams/${encodeURIComponent(name)}`), options, "all", signal);
  const count = Number((await firstRows(`SELECT count(*) ${search.matches}`, 1, signal)).rows[0][0]);
  const misdated = await fetchMisdated(search, signal);
  return [
    element("div", { class: count ? null : "soft" }, counted(count, "row")),
    ...(misdated ? [element("div", { class: "notes" }, `${number(misdated.count)} more dated outside the range`)] : []),
  ];
}

dialog.addEventListener("close", () => dialog.open || running.abort());
dialog.addEventListener("click", ({ target }) => target instanceof HTMLAnchorElement && dialog.close());
addEventListener("hashchange", () => dialog.close());
