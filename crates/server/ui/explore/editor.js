// The SQL box. It has the query behind the rows, until the user edits it. Generated SQL is folded away at first.

import { get, Refused } from "../api.js";
import { find } from "../elements.js";
import { Completion } from "./completion.js";
import { sqlChoice } from "./offers.js";

const [LINES_MIN, LINES_MAX] = [3, 12];

const box = /** @type {HTMLTextAreaElement} */ (find("#sql"));

/** The text of the box before any edit. */
let original = "";

/** The stream whose fields are completed. @type {import("../api.js").Stream | null} */
let current = null;

/** The names of all tables and views. @type {string[]} */
let tables = [];

const completion = new Completion(box, find("#names"), (before) => current && sqlChoice(before, current, tables));

/** Returns the text of the box if the user has changed it. */
export function editedSql() {
  return box.value === original ? null : box.value;
}

export function discardEdit() {
  box.value = original;
  completion.close();
  drawStrip();
}

/**
 * @param {string} sql
 * @param {import("../api.js").Stream} stream
 * @param {boolean} isTyped
 */
export function showSql(sql, stream, isTyped) {
  // Assigning the same text would move the cursor.
  if (box.value !== sql) {
    box.value = sql;
    completion.close();
  }
  original = box.value;
  current = stream;
  unfold(isTyped || !box.hidden);
}

/** @param {boolean} isShown */
function unfold(isShown) {
  box.hidden = !isShown;
  find("#show-sql").ariaExpanded = String(isShown);
  fitLines();
  drawStrip();
}

/**
 * Selects the word at which the server has rejected the query in the box.
 * @param {unknown} error
 */
export function pointAt(error) {
  if (!(error instanceof Refused && error.place && document.activeElement === box && editedSql() === null)) {
    return;
  }
  const [line, column] = error.place;
  const lines = box.value.split("\n").slice(0, line);
  const at = [...lines.slice(0, -1), [...(lines.at(-1) ?? "")].slice(0, column - 1).join("")].join("\n").length;
  box.setSelectionRange(at, at + (box.value.slice(at).match(/^\w+/)?.[0].length ?? 0));
}

function fitLines() {
  box.rows = LINES_MIN;
  while (box.rows < LINES_MAX && box.scrollHeight > box.clientHeight) {
    box.rows += 1;
  }
}

/** The strip keeps its height throughout an edit, so that the rows below it stand still. */
function drawStrip() {
  find("#names").hidden = editedSql() === null;
}

async function fetchTables() {
  /** @type {import("../api.js").Listing | null} */
  const listing = await get("v1/streams").catch(() => null);
  // The page reports a lost connection, and the last list serves until then.
  if (listing) {
    const own = listing.streams.map(({ table }) => table.slice(table.indexOf(".") + 1));
    tables = [...own, ...(listing.views ?? []).map(({ name }) => name)];
  }
}

box.addEventListener("focus", fetchTables);
box.addEventListener("input", drawStrip);
box.addEventListener("input", fitLines);
find("#show-sql").addEventListener("click", () => {
  // An edit that is out of sight would take the place of the next search.
  discardEdit();
  unfold(Boolean(box.hidden));
});
