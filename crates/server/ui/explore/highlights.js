// Marks the searched words in a value.

import { element } from "../elements.js";

/** A line shows a later match in place of the text before it, because it would be cut off. */
const [VISIBLE_LENGTH, HEAD_LENGTH, LEAD_LENGTH] = [100, 40, 20];

/** A word of one letter would otherwise make an element of each letter of a stack trace. */
const MARKS_MAX = 200;

/**
 * Returns the expression that finds these words in a field, or null if none applies to it.
 * @param {import("./terms.js").Word[]} words
 * @param {string[]} names The names by which a term can mean the field.
 */
export function matcherOf(words, names) {
  const parts = words.flatMap(({ parts, field }) =>
    field === null || names.includes(field) ? parts.filter(Boolean) : [],
  );
  const escaped = parts
    .sort((one, other) => other.length - one.length)
    .map((part) => part.replaceAll(/[\\^$.*+?()[\]{}|/]/g, "\\$&"));
  return parts.length ? new RegExp(escaped.join("|"), "giu") : null;
}

/**
 * Shortens a text so that its first match is near its start.
 * @param {string} text
 * @param {RegExp | null} matcher
 */
export function excerpt(text, matcher) {
  const at = matcher ? text.search(matcher) : -1;
  return at > VISIBLE_LENGTH ? `${text.slice(0, HEAD_LENGTH)} … ${text.slice(at - LEAD_LENGTH)}` : text;
}

/**
 * @param {string} text
 * @param {RegExp | null} matcher
 */
export function highlighted(text, matcher) {
  /** @type {(Node | string)[]} */
  const nodes = [];
  let end = 0;
  for (const { 0: match, index } of matcher ? text.matchAll(matcher) : []) {
    nodes.push(text.slice(end, index), element("mark", {}, match));
    end = index + match.length;
    if (nodes.length >= 2 * MARKS_MAX) {
      break;
    }
  }
  return [...nodes, text.slice(end)];
}
