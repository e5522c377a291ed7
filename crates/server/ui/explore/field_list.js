// The list of columns and JSON keys beside the rows. Opening one counts its most frequent values in the search.

import { explain } from "../api.js";
import { element, find, write } from "../elements.js";
import { counted, number, oneLine, sentence } from "../words.js";
import { isComparable, labelOf, notesOnUnparsed, pathText, sqlName } from "./fields.js";
import { columnButton } from "./filter_buttons.js";
import { collectKeys, forgetKeys, keysOf, SAMPLED_ROWS } from "./json_keys.js";
import { fetchTopValues } from "./top_values.js";

/**
 * @typedef {import("./fields.js").Field} Field
 * @typedef {{ field: Field, column: Field }} Entry The field is a key inside the column, or the column itself.
 */

/** More entries would slow down typing in the filter, which still reaches all. */
const SHOWN_MAX = 300;

const panel = find("#fields");
const list = find("#field-list");
const filter = /** @type {HTMLInputElement} */ (find("#field-filter"));

/** @type {{ stream: import("../api.js").Stream, shown: import("./rows.js").Shown } | null} */
let current = null;

/** The listed fields, by their paths. @type {Map<string, Entry>} */
let entries = new Map();

/** The queries for keys, and for the values of the open field. */
let [collecting, counting] = [new AbortController(), new AbortController()];

let keysProblem = "";

/**
 * Lists the fields of these rows. The list is hidden if there are none, or if they cannot be filtered.
 * @param {import("../api.js").Stream} stream
 * @param {import("./rows.js").Shown | null} shown
 */
export function drawFields(stream, shown) {
  current = shown?.search.matches ? { stream, shown } : null;
  find("#show-fields").hidden = current === null;
  drawEntries();
}

/** Counts the open field's values again, and adds the keys inside JSON. A live tail would repeat that too often. */
export async function refreshFields() {
  drawValues();

  collecting.abort();
  collecting = new AbortController();
  const { signal } = collecting;
  const failure = current && (await collectKeys(current.stream, current.shown, signal).catch((error) => error));
  if (!signal.aborted) {
    keysProblem = failure ? `The keys inside JSON are missing. ${explain(failure)}` : "";
    drawEntries();
  }
}

export function forgetFields() {
  collecting.abort();
  counting.abort();
  forgetKeys();
  filter.value = "";
  keysProblem = "";
}

/** @param {import("./rows.js").Shown} shown */
function allEntries({ search, columns }) {
  // The fields of a struct are columns of their own, and SQL has no name for a field that the page computes.
  const own = search.table
    ? search.fields.filter(({ kind, role }) => kind !== "struct" && (!role || role === "original"))
    : columns;
  return own.flatMap((column) => [column, ...keysOf(column)].map((field) => ({ field, column })));
}

/** Keeps the elements that stay in the list, so that none loses the focus or its values. */
function drawEntries() {
  const all = current ? allEntries(current.shown) : [];
  const wanted = filter.value.trim().toLowerCase();
  const found = new Set(all.filter(({ field }) => field.name.toLowerCase().includes(wanted)));
  const columns = new Set([...found].map(({ column }) => column));
  const listed = all.filter((entry) => found.has(entry) || columns.has(entry.field));
  entries = new Map(listed.slice(0, SHOWN_MAX).map((entry) => [pathText(entry.field.path), entry]));

  const old = new Map([...list.querySelectorAll("details")].map((item) => [item.dataset.path ?? "", item]));
  for (const [path, item] of old) {
    if (!entries.has(path)) {
      item.remove();
    }
  }
  for (const [at, [path, entry]] of [...entries].entries()) {
    const item = old.get(path) ?? itemOf(path, entry);
    if (list.children[at] !== item) {
      list.insertBefore(item, list.children[at] ?? null);
    }
  }
  setTabStop(list.querySelector("summary[tabindex='0']") ?? list.querySelector("summary"));

  const more =
    listed.length > SHOWN_MAX ? `Filter to see the other ${counted(listed.length - SHOWN_MAX, "field")}.` : "";
  write("#fields > p", listed.length ? `${more} ${keysProblem}`.trim() : "No field has this name.");
}

/**
 * @param {string} path
 * @param {Entry} entry
 */
function itemOf(path, { field, column }) {
  const isKey = field !== column;
  const name = oneLine(isKey ? field.name : sqlName(field));
  const text = isKey ? oneLine(labelOf(field.path.slice(column.path.length))) : name;
  // Speech input needs the visible text in the label, and a shortened name has lost its end.
  const label = name.endsWith("…") ? text : name;
  const summary = element("summary", { tabindex: -1, title: name, "aria-label": label }, element("bdi", {}, text));
  // Elements with the same `name` close each other, so at most one field is being counted.
  return element("details", { name: "field", class: isKey ? "key" : null, "data-path": path }, summary);
}

/** Loads the values of the open field, and drops those of any other. */
async function drawValues() {
  counting.abort();
  counting = new AbortController();
  const { signal } = counting;
  const item = list.querySelector("details[open]");
  const field = entries.get(item?.getAttribute("data-path") ?? "")?.field;
  if (item?.contains(document.activeElement)) {
    item.querySelector("summary")?.focus();
  }
  list.querySelector("details > div")?.remove();
  if (!current || !item || !field) {
    return;
  }

  const { search } = current.shown;
  const sql = element("code", { title: "In SQL" }, oneLine(field.sql));
  const title = element("div", { class: "actions" }, sql, ...columnButton(field, search));
  const values = element("ul", {});
  const status = element("p", { class: "soft", role: "status" }, "Counting…");
  const notes = notesOn(field, current.stream).map((note) => element("p", { class: "soft" }, note));
  item.append(element("div", {}, title, values, status, ...notes));
  if (!isComparable(field)) {
    status.textContent = "Values of this type are not counted.";
    return;
  }

  try {
    const { lines, summary } = await fetchTopValues(search, field, signal);
    values.replaceChildren(...lines);
    status.textContent = summary;
  } catch (error) {
    status.textContent = explain(error);
  }
}

/**
 * @param {Field} field
 * @param {import("../api.js").Stream} stream
 */
function notesOn({ name, kind }, stream) {
  if (kind === "json" && name !== "_exact") {
    return [`Its keys are those of the shown rows, and of the newest ${number(SAMPLED_ROWS)}.`];
  }
  const note = notesOnUnparsed(stream).get(name);
  return note ? [sentence(note)] : [];
}

/**
 * The list is one stop for the Tab key, and the arrow keys move within it.
 * @param {Element | null} summary
 */
function setTabStop(summary) {
  list.querySelector("summary[tabindex='0']")?.setAttribute("tabindex", "-1");
  summary?.setAttribute("tabindex", "0");
}

/** @param {KeyboardEvent} event */
function moveFocus(event) {
  const stops = [filter, ...list.querySelectorAll("summary")];
  const at = stops.indexOf(/** @type {HTMLElement} */ (event.target));
  // In the filter, Home and End move the cursor.
  const end = at > 0 ? { Home: 1, End: stops.length - 1 }[event.key] : undefined;
  const next = end ?? { ArrowDown: at + 1, ArrowUp: at - 1 }[event.key];
  if (at >= 0 && next !== undefined) {
    event.preventDefault();
    stops[next]?.focus();
  }
}

/** @param {boolean} isShown */
function unfold(isShown) {
  panel.hidden = !isShown;
  find("#show-fields").ariaExpanded = String(isShown);
}

filter.addEventListener("input", drawEntries);
panel.addEventListener("keydown", moveFocus);
list.addEventListener("focusin", ({ target }) => {
  if (target instanceof Element && target.matches("summary")) {
    setTabStop(target);
  }
});
// This event does not bubble.
list.addEventListener("toggle", drawValues, { capture: true });
find("#show-fields").addEventListener("click", () => unfold(Boolean(panel.hidden)));
unfold(matchMedia("(min-width: 56rem)").matches);
