// The table of rows. Each takes one line, and the record panel has the whole values.

import { addressWith, navigate } from "../address.js";
import { element, find, put } from "../elements.js";
import { decoded, oneLine } from "../words.js";
import { isComparable, pathText, sqlName } from "./fields.js";
import { excerpt, highlighted, matcherOf } from "./highlights.js";
import { isHttpStatus, levelOf, severityFields } from "./levels.js";
import { firstValue, isTraceId, messageFields } from "./roles.js";
import { clockText, durationText, isConverted, millisecondsOf, UNITS_MS, unitOf } from "./times.js";
import { showPatterns, showTopValues } from "./top_values.js";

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
  find("#patterns").hidden = !latest?.search.matches || messageFields(latest.columns).length === 0;
  if (!latest) {
    table.replaceChildren();
    return;
  }
  const { search, columns, rows } = latest;
  const visible = columns.slice(0, search.table?.shown.length);
  const [severities, messages] = [severityFields(columns), messageFields(columns)];
  const message = messages.find((field) => visible.includes(field));
  const kinds = visible.map((field) =>
    field === message ? "message" : field === severities[0] && !isHttpStatus(field) ? "severity" : field.kind,
  );
  // The result of a typed query shows exactly its values.
  const roles = search.table
    ? [search.table.time.sources, messages, severities.filter((one) => !isHttpStatus(one))]
    : [];
  const sources = visible.map((field) => roles.find(([first]) => first === field) ?? [field]);
  const writers = sources.map((some, at) => cellWriter(latest, some, kinds[at]));
  const lines = rows.map((row) => {
    const values = severities.map((field) => row[columns.indexOf(field)]);
    return element("tr", { "data-level": levelOf(severities, values) }, ...writers.map((write) => write(row)));
  });
  const headings = sources.map((some, at) => heading(latest, some, kinds[at]));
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
 * Returns the function that makes a column's cell of a row. It shows the first of the `sources` that has a value.
 * @param {Shown} shown
 * @param {Field[]} sources The first is the column's own field.
 * @param {string} kind
 * @returns {(row: (string | null)[]) => HTMLElement}
 */
function cellWriter({ search, columns, rows }, sources, kind) {
  const [field] = sources;
  const indexes = sources.map((source) => columns.indexOf(source));
  const matcher = matcherOf(search.words, [field.name, kind === "message" ? "_message" : ""]);
  // All timestamps of a column have the same length.
  const hasFractions = rows.some((row) =>
    indexes
      .map((at) => row[at])
      .find(Boolean)
      ?.includes("."),
  );
  return (row) => {
    const attributes = { class: kind, "data-heading": field.name };
    const at = shownIndex(row, indexes) ?? indexes[0];
    const [source, value] = [columns[at], row[at]];
    if (value === null) {
      return element("td", attributes, element("span", { class: "null" }, "null"));
    }
    const isOwn = source === field;
    const whole =
      isOwn || kind !== "severity"
        ? readable(source, value, hasFractions, Boolean(search.table))
        : levelOf([source], [value]);
    const text = oneLine(excerpt(whole, matcher));
    if (value && isTraceId(field.name)) {
      const link = traceLink(value, text);
      // The keyboard reaches the trace through the record panel, and need not pass a link in every row.
      link.tabIndex = -1;
      return element("td", attributes, link);
    }
    const from = source.role === "level_in_message" ? "the message" : sqlName(source);
    /** @type {import("../elements.js").Attributes} */
    const origin = isOwn
      ? {}
      : { "data-source": source.name, title: `This row has no ${field.name}. This is from ${from}.` };
    return element("td", { ...attributes, ...origin }, ...highlighted(text, matcher));
  };
}

/**
 * Returns which of a row's values a cell shows, unless all are NULL. An empty string gives way to the next.
 * @param {(string | null)[]} row
 * @param {number[]} indexes
 */
function shownIndex(row, indexes) {
  return indexes.find((index) => row[index]) ?? indexes.find((index) => row[index] !== null);
}

/**
 * @param {Field} field
 * @param {string} value
 * @param {boolean} hasFractions
 * @param {boolean} roundsDurations
 */
function readable({ name, kind }, value, hasFractions, roundsDurations) {
  if ((kind === "time" || kind === "local_time") && !Number.isNaN(millisecondsOf(value))) {
    return clockText(millisecondsOf(value), isConverted(kind)).slice(0, hasFractions ? undefined : -4);
  }
  const unit = unitOf(name) ?? "";
  if (roundsDurations && kind === "number" && /duration|latency|elapsed/i.test(name) && ["ns", "us"].includes(unit)) {
    return durationText(Number(value) * UNITS_MS[unit]);
  }
  return decoded(name, value);
}

/**
 * Names a column after the sources that its cells show, so that the name selects the same values in SQL. The columns of
 * the time and the level are too narrow for several names, so their cells from other sources are marked instead.
 * @param {Shown} shown
 * @param {Field[]} sources
 * @param {string} kind
 */
function columnLabel({ columns, rows }, sources, kind) {
  const indexes = sources.map((source) => columns.indexOf(source));
  const usedIndexes = new Set(rows.map((row) => shownIndex(row, indexes)));
  const used = sources.filter((_, at) => usedIndexes.has(indexes[at]));
  if (kind !== "message" || used.length === 0) {
    return sqlName(sources[0]);
  }
  return used.length === 1 ? sqlName(used[0]) : `coalesce(${used.map(sqlName).join(", ")})`;
}

/**
 * @param {Shown} shown
 * @param {Field[]} sources The first is the column's own field.
 * @param {string} kind
 */
function heading(shown, sources, kind) {
  const [field] = sources;
  const { matches, sort, table: view } = shown.search;
  const label = oneLine(columnLabel(shown, sources, kind));
  const inSql = `In SQL: ${kind === "severity" ? field.sql : firstValue(sources)}`;

  const direction = sort?.field.name === field.name ? (sort.isDescending ? "descending" : "ascending") : null;
  const canSort = matches !== null && view?.range !== null;
  const name = canSort
    ? element("button", { type: "button", "data-action": "sort", title: `Sort. ${inSql}` }, label)
    : label;
  const [action, title] =
    kind === "message" ? ["patterns", "Most frequent patterns"] : ["values", "Most frequent values"];
  const values = { type: "button", "data-action": action, "aria-label": `${title} of ${label}`, title };
  const more = matches !== null && isComparable(field) ? [element("button", values, "≡")] : [];
  return element("th", { scope: "col", class: kind, "aria-sort": direction }, name, ...more);
}

table.addEventListener("click", ({ target }) => {
  const cell = target instanceof HTMLButtonElement ? target.closest("th") : null;
  if (!shown || !cell || !(target instanceof HTMLButtonElement)) {
    return;
  }
  const field = shown.columns[cell.cellIndex];
  if (target.dataset.action === "patterns") {
    showPatterns(shown);
    return;
  }
  if (target.dataset.action === "values") {
    showTopValues(shown.search, field);
    return;
  }
  // Text starts from A, and everything else from its highest value.
  const isAscending = cell.ariaSort ? cell.ariaSort === "descending" : field.kind === "text";
  navigate({ sort: pathText(field.path), order: isAscending ? "asc" : null, row: null });
});
