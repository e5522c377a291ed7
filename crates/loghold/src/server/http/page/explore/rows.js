// The table of rows. Each takes one line, and the record panel has the whole values.

import { addressWith, navigate } from "../address.js";
import { element, find, put } from "../elements.js";
import { oneLine } from "../words.js";
import { isComparable, pathText } from "./fields.js";
import { isTraceId, levelOf, messageField, severityFields } from "./roles.js";
import { clockText, isConverted, millisecondsOf } from "./times.js";
import { showTopValues } from "./top_values.js";

/**
 * @typedef {import("./fields.js").Field} Field
 * @typedef {object} Shown
 * @property {import("./search.js").Search} search
 * @property {Field[]} columns The field of each value in a row.
 * @property {(string | null)[][]} rows
 */

const table = find("#rows table");

/** What the table shows. @type {Shown | null} */
let shown = null;

/** @param {Shown | null} latest */
export function drawRows(latest) {
  shown = latest;
  if (latest?.columns[0]?.name !== table.querySelector("td")?.dataset.heading) {
    find("#rows").scrollLeft = 0;
  }
  find("#rows").hidden = !latest;
  if (!latest) {
    table.replaceChildren();
    return;
  }
  const { search, columns, rows } = latest;
  const visible = columns.slice(0, search.table?.shown.length);
  const [severities, message] = [severityFields(columns), messageField(visible)];
  const kinds = visible.map((field) =>
    field === message ? "message" : field === severities[0] ? "severity" : field.kind,
  );
  const texts = visible.map((field, at) =>
    formatter(
      field,
      rows.map((row) => row[at]),
    ),
  );
  const lines = rows.map((row) => {
    const cells = visible.map((field, at) =>
      element("td", { class: kinds[at], "data-heading": field.name }, content(field, row[at], texts[at])),
    );
    const values = severities.map((field) => row[columns.indexOf(field)]);
    return element("tr", { "data-level": levelOf(severities, values) }, ...cells);
  });
  const headings = visible.map((field, at) => heading(field, kinds[at], search));
  table.classList.toggle("logs", Boolean(message));
  // The body is replaced, but a heading that has the focus stays.
  table.querySelector("tbody")?.remove();
  put(table, [element("thead", {}, element("tr", {}, ...headings)), element("tbody", {}, ...lines)]);
}

/**
 * Marks at most one row with a class, and returns it.
 * @param {"open" | "anchor"} mark
 * @param {number} index
 */
export function markRow(mark, index) {
  table.querySelector(`tr.${mark}`)?.classList.remove(mark);
  const row = table.querySelector("tbody")?.children[index];
  row?.classList.add(mark);
  return row;
}

/**
 * Returns the link to the trace with this id.
 * @param {string} id
 * @param {string} text
 */
export function traceLink(id, text) {
  return element("a", { href: addressWith({ trace: id, row: null, of: null }) }, text);
}

/**
 * Returns the function that writes the values of a column. All timestamps of a column have the same length.
 * @param {Field} field
 * @param {(string | null)[]} values
 * @returns {(value: string) => string}
 */
function formatter({ kind }, values) {
  if (kind !== "time" && kind !== "local_time") {
    return oneLine;
  }
  const isLocal = isConverted(kind);
  const end = values.some((value) => value?.includes(".")) ? undefined : -4;
  return (value) =>
    Number.isNaN(millisecondsOf(value)) ? value : clockText(millisecondsOf(value), isLocal).slice(0, end);
}

/**
 * @param {Field} field
 * @param {string | null} value
 * @param {(value: string) => string} text
 */
function content(field, value, text) {
  if (value === null) {
    return element("span", { class: "null" }, "null");
  }
  if (!value || !isTraceId(field.name)) {
    return text(value);
  }
  const link = traceLink(value, text(value));
  // The keyboard reaches the trace through the record panel, and need not pass a link in every row.
  link.tabIndex = -1;
  return link;
}

/**
 * @param {Field} field
 * @param {string} kind
 * @param {import("./search.js").Search} search
 */
function heading(field, kind, { matches, sort, table: view }) {
  const direction = sort?.field.name === field.name ? (sort.isDescending ? "descending" : "ascending") : null;
  const canSort = matches !== null && view?.range !== null;
  const name = canSort
    ? element("button", { type: "button", "data-action": "sort", title: "Sort" }, field.name)
    : field.name;
  const label = `Most frequent values of ${field.name}`;
  const values = { type: "button", "data-action": "values", "aria-label": label, title: "Most frequent values" };
  const more = matches !== null && isComparable(field) ? [element("button", values, "≡")] : [];
  return element("th", { scope: "col", class: kind, "aria-sort": direction }, name, ...more);
}

table.addEventListener("click", ({ target }) => {
  const cell = target instanceof HTMLButtonElement ? target.closest("th") : null;
  if (!shown || !cell || !(target instanceof HTMLButtonElement)) {
    return;
  }
  const field = shown.columns[cell.cellIndex];
  if (target.dataset.action === "values") {
    showTopValues(shown.search, field);
    return;
  }
  // Text starts from A, and everything else from its highest value.
  const isAscending = cell.ariaSort ? cell.ariaSort === "descending" : field.kind === "text";
  navigate({ sort: pathText(field.path), order: isAscending ? "asc" : null, row: null });
});
