// The searches and the SQL that have run in this browser, and the dialog that lists them.

import { addressOf, carriedOptions } from "../address.js";
import { element, find, write } from "../elements.js";
import { store, stored } from "../storage.js";
import { oneLine } from "../words.js";

/** @typedef {{ stream: string, q: string, sql: string }} Query A search in typed SQL has both texts. */

/** Together, these keep the list far below the 5 MB that a browser stores for a site. */
const QUERIES_MAX = 50;
const LENGTH_MAX = 10_000;

/** Several servers can share an origin behind a reverse proxy. */
const KEY = `recent ${location.pathname}`;

const dialog = /** @type {HTMLDialogElement} */ (find("#recent"));

/**
 * Puts the query of an address at the top of the list.
 * @param {string} stream
 * @param {URLSearchParams} options
 */
export function rememberQuery(stream, options) {
  const [q, sql] = [options.get("q") ?? "", options.get("sql") ?? ""];
  const length = q.length + sql.length;
  if (length === 0 || length > LENGTH_MAX) {
    return;
  }
  const others = recentQueries().filter((other) => other.stream !== stream || other.q !== q || other.sql !== sql);
  store("localStorage", KEY, JSON.stringify([{ stream, q, sql }, ...others].slice(0, QUERIES_MAX)));
}

/**
 * Reads the list anew, because other tabs add to it. What has another form is skipped.
 * @returns {Query[]}
 */
function recentQueries() {
  /** @param {Query | null} query */
  const isValid = (query) => [query?.stream, query?.q, query?.sql].every((text) => typeof text === "string");
  try {
    return JSON.parse(stored("localStorage", KEY) ?? "[]").filter(isValid);
  } catch {
    return [];
  }
}

function drawRecent() {
  const queries = recentQueries();
  find("#recent ul").replaceChildren(...queries.map(line));
  write("#recent p", queries.length ? "Only this browser stores them." : "There are no recent queries.");
}

/**
 * The link keeps the current time range.
 * @param {Query} query
 */
function line({ stream, q, sql }) {
  const href = addressOf(stream, { q: q || null, sql: sql || null }, carriedOptions());
  const text = oneLine(sql && q ? `${sql} · ${q}` : sql || q);
  const origin = element("span", { class: "soft" }, `${sql ? "SQL" : "search"} in ${stream}`);
  return element("li", {}, element("a", { href, title: text }, text), origin);
}

find("#show-recent").addEventListener("click", () => {
  drawRecent();
  dialog.showModal();
  dialog.querySelector("a")?.focus();
});
find("#clear-recent").addEventListener("click", () => {
  store("localStorage", KEY, "[]");
  drawRecent();
});
dialog.addEventListener("click", ({ target }) => target instanceof HTMLAnchorElement && dialog.close());
addEventListener("hashchange", () => dialog.close());
