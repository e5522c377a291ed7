// The buttons that keep or exclude the rows with a value.

import { addressOf, asOfInAddress, navigate, optionsInAddress } from "../address.js";
import { button } from "../elements.js";
import { isComparable } from "./fields.js";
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
