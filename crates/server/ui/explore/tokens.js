// Splits the text of the search field into terms, and reads and writes their quotes.

import { escapeLineBreaks } from "../sql.js";
import { pathText } from "./fields.js";

/** Single and typographic quotes count only around a whole word or value, so that `O'Hara` stays a word. */
const OTHER_QUOTES = String.raw`'(?:[^']|(?<=\w)'(?=\w))*'|‘[^’]*’|[“„][^”“]*[”“]`;

/** Terms are separated by spaces, except inside quotes and between a compared date and its time of day. */
const TERM = new RegExp(
  String.raw`(?:"[^"]*"?|(?<=^|[\s(=:<>!-])(?:${OTHER_QUOTES})(?=$|[\s)])|[^\s"]|(?<=[=<>]\d{4}-\d\d-\d\d) (?=\d\d:\d\d))+`,
  "g",
);

/** As in SQL, a quote is doubled inside quotes, and a backslash escapes only after the prefix `e`. */
const DOUBLE_QUOTED = /^(e?)"((?:[^"]|"")*)"?$/;

const OTHERWISE_QUOTED = new RegExp(`^(?:${OTHER_QUOTES})$`);

/**
 * @param {string} search
 * @returns {string[]}
 */
export function termsOf(search) {
  return search.match(TERM) ?? [];
}

/** @param {string} word */
export function isQuoted(word) {
  return DOUBLE_QUOTED.test(word) || OTHERWISE_QUOTED.test(word);
}

/** @param {string} word */
export function unquoted(word) {
  if (OTHERWISE_QUOTED.test(word)) {
    return word.slice(1, -1);
  }
  const [, hasEscapes, inner] = word.match(DOUBLE_QUOTED) ?? [];
  const text = inner?.replaceAll('""', '"') ?? word;
  return hasEscapes ? text.replaceAll(/\\([nr\\])/g, (_, code) => JSON.parse(`"\\${code}"`)) : text;
}

/**
 * Returns the texts between the wildcards of a word. Inside quotes it has none.
 * @param {string} word
 */
export function partsOf(word) {
  return isQuoted(word) ? [unquoted(word)] : word.split("*");
}

/**
 * Returns the words of `502|504`, or else the word itself.
 * @param {string} word
 */
export function alternativesOf(word) {
  const words = word.match(/"[^"]*"|[^|"]+/g) ?? [];
  return words.length > 1 && words.join("|") === word && !isQuoted(word) ? words : [word];
}

/**
 * Returns the term that keeps or excludes the rows in which a field has a value.
 * @param {import("./fields.js").Field} field
 * @param {string | null} value
 * @param {"keep" | "exclude"} action
 */
export function termFor(field, value, action) {
  const path = pathText(field.path);
  if (value === null) {
    return `${action === "keep" ? "-" : ""}${path}:*`;
  }
  const doubled = value.replaceAll('"', '""');
  const inQuotes = /[\n\r]/.test(value) ? `e"${escapeLineBreaks(doubled)}"` : `"${doubled}"`;
  return `${path}${action === "keep" ? "=" : "!="}${/^[\p{L}\p{N}_./:@+-]+$/u.test(value) ? value : inQuotes}`;
}

/**
 * Returns a search with one more term.
 * @param {string} search
 * @param {string} term
 */
export function withTerm(search, term) {
  // An open quote would swallow the new term.
  const closed = termsOf(`${search} x`).at(-1) === "x" ? search : `${search}"`;
  // A word at the end would become an operator.
  return [...termsOf(closed.replace(/(?<=^|\s)(or|and|not)\s*$/i, '"$1"')), term].join(" ");
}
