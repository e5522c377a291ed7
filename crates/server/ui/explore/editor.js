// The SQL box. It has the query behind the rows, until the user edits it. Generated SQL is folded away at first.

import { Refused } from "../api.js";
import { element, find, put } from "../elements.js";
import { pathOf } from "../sql.js";

const OFFERS_MAX = 12;

const [LINES_MIN, LINES_MAX] = [3, 12];

const box = /** @type {HTMLTextAreaElement} */ (find("#sql"));

/** The text of the box before any edit. */
let original = "";

/** The columns of the stream, in SQL. @type {string[]} */
let names = [];

/** Returns the text of the box if the user has changed it. */
export function editedSql() {
  return box.value === original ? null : box.value;
}

export function discardEdit() {
  box.value = original;
  offerNames();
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
  }
  original = box.value;
  names = [...stream.columns.map(({ name }) => pathOf(name)), "_record", "_appended_at", "_rest"];
  unfold(isTyped || !box.hidden);
}

/** @param {boolean} isShown */
function unfold(isShown) {
  box.hidden = !isShown;
  find("#show-sql").ariaExpanded = String(isShown);
  fitLines();
  offerNames();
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

/** While the user edits, offers the columns that continue the word before the cursor. */
function offerNames() {
  const word = wordAtCursor().toLowerCase();
  const fitting = names.filter((name) => name.replaceAll('"', "").toLowerCase().startsWith(word));
  find("#names").hidden = editedSql() === null;
  put(
    find("#names"),
    fitting.slice(0, OFFERS_MAX).map((name) => element("button", { type: "button" }, name)),
  );
}

function wordAtCursor() {
  return box.value.slice(0, box.selectionStart).match(/[\p{L}\p{N}_.[\]]*$/u)?.[0] ?? "";
}

for (const event of ["input", "click", "keyup"]) {
  box.addEventListener(event, offerNames);
}
box.addEventListener("input", fitLines);
find("#show-sql").addEventListener("click", () => {
  // An edit that is out of sight would take the place of the next search.
  discardEdit();
  unfold(Boolean(box.hidden));
});
find("#names").addEventListener("click", ({ target }) => {
  if (target instanceof HTMLButtonElement) {
    box.focus();
    box.setRangeText(target.textContent ?? "", box.selectionStart - wordAtCursor().length, box.selectionEnd, "end");
    offerNames();
  }
});
