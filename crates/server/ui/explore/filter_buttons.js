// The buttons that keep or exclude the rows with a value, and show or hide a column.

import { addressOf, asOfInAddress, navigate, optionsInAddress } from "../address.js";
import { button } from "../elements.js";
import { isComparable, pathText } from "./fields.js";
import { termFor, withTerm } from "./tokens.js";

/** A longer value would not fit into an address or a query. */
const VALUE_LENGTH_MAX = 20_000;

/**
 * @param {import("./fields.js").Field} field
 * @param {string | null} value
 * @param {string} subject What a screen reader calls the value.
 * @param {string | null} stream The stream to search anew, or null to narrow the current search.
 */
export function filterButtons(field, value, subject, stream = null) {
  // A key with a line break cannot be written in the search field.
  if (/[\n\r]/.test(field.name)) {
    return [];
  }
  if (value !== null && (!isComparable(field) || value.length > VALUE_LENGTH_MAX)) {
    return [];
  }
  /** @param {"keep" | "exclude"} action */
  const filter = (action) => () => {
    const term = termFor(field, value, action);
    if (stream === null) {
      // Closing the record lets the live tail go on.
      navigate({ q: withTerm(optionsInAddress().get("q") ?? "", term), row: null });
    } else {
      location.assign(addressOf(stream, { q: term, at: asOfInAddress() }));
    }
  };
  return [
    button("=", filter("keep"), { "aria-label": `Keep ${subject}`, title: "Keep the rows with this value" }),
    button("≠", filter("exclude"), { "aria-label": `Exclude ${subject}`, title: "Exclude the rows with this value" }),
  ];
}

/**
 * Returns the button that shows or hides a field as a column, unless a typed query has chosen the columns.
 * @param {import("./fields.js").Field} field
 * @param {import("./search.js").Search} search
 */
export function columnButton(field, { table }) {
  if (!table) {
    return [];
  }
  const others = table.shown.filter(({ name }) => name !== field.name);
  const isShown = others.length < table.shown.length;
  const column = (isShown ? others : [...others, field]).map(({ path }) => pathText(path));
  const label = `Show ${field.name} as a column`;
  const toggle = { "aria-label": label, title: "Show as a column", "aria-pressed": String(isShown) };
  return [button("▥", () => navigate({ column }), toggle)];
}
