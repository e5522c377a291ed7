// The SQL that finds a word in what was sent, whichever columns the table has made of that.

import { literal } from "../sql.js";
import { exactOf, originalsOf } from "./fields.js";
import { isQuoted, partsOf } from "./tokens.js";

/**
 * @typedef {import("./fields.js").Field} Field
 * @typedef {object} Scope Where a word is searched.
 * @property {Field[]} fields
 * @property {Scope[]} inner The strings that a pin splits.
 * @property {Field} [original] The string of which the fields are parts. A word may span several of them.
 */

/** With more columns than this, one condition searches all of them, because the depth of an expression is limited. */
const SEPARATE_COLUMNS_MAX = 20;

const NAMES_IN_DATES =
  "january february march april may june july august september october november december " +
  "monday tuesday wednesday thursday friday saturday sunday am pm";

/**
 * @param {import("../api.js").Stream} stream
 * @param {Field[]} fields
 * @returns {Scope}
 */
export function scopeOf(stream, fields) {
  const names = new Set(stream.columns.map(({ name }) => name));
  let rest = fields.filter(({ name, kind }) => names.has(name) && kind !== "struct");
  /** @type {Scope[]} */
  const inner = [];
  const originals = originalsOf(stream, fields);
  const line = originals.find(({ parent }) => parent === "")?.original;
  for (const { parent, original } of originals.filter(({ parent }) => parent !== "")) {
    inner.push({ original, fields: rest.filter(({ name }) => name.startsWith(`${parent}.`)), inner: [] });
    rest = rest.filter(({ name }) => !name.startsWith(`${parent}.`));
  }
  // A cell that shows another spelling than the record had leaves that in `_exact`.
  const converted = stream.columns.filter(({ type, conversions }) => conversions && type !== "text");
  const spelt = rest.flatMap((field) => {
    const column = converted.find(({ name }) => name === field.name);
    const exact = column && exactOf(fields, column.path);
    return exact ? [{ ...field, exact }, exact] : [field];
  });
  /** @param {string[]} wanted */
  const named = (wanted) => fields.filter(({ name }) => wanted.includes(name));
  // `_rest` and `_raw` are mostly empty, and would only lengthen the SQL.
  const misfits = stream.misfits ? named(line ? ["_rest"] : ["_rest", "_raw"]) : [];
  const record = { original: line, fields: [...spelt, ...misfits], inner };
  return { fields: named(["_key", "_headers"]), inner: [record] };
}

/**
 * @param {Scope} scope
 * @returns {Field[]}
 */
export function fieldsIn({ fields, inner }) {
  return [...fields, ...inner.flatMap(fieldsIn)];
}

/**
 * @param {Scope} scope
 * @param {string} word
 * @returns {string}
 */
export function containsAnywhere({ fields, inner, original }, word) {
  const conditions = [...inFields(fields, word), ...inner.map((scope) => containsAnywhere(scope, word))];
  const inParts = anyOf(conditions.filter((condition) => condition !== "false"));
  if (!original) {
    return inParts;
  }
  // Other rows have no such string, or have JSON in its place, whose escapes only the parts are without.
  return `(${contains(original.sql, word, false)} OR (coalesce(${original.sql}, '{"') LIKE '%{%"%' AND ${inParts}))`;
}

/**
 * @param {Field[]} fields
 * @param {string} word
 */
function inFields(fields, word) {
  const text = partsOf(word).join("");
  const searched = fields.filter((field) => mayContain(field, text));
  const conditions = [false, true].flatMap((wantsJson) => {
    const texts = searched.filter((field) => isJson(field) === wantsJson).map(textOf);
    const joined = texts.length > SEPARATE_COLUMNS_MAX ? [`concat_ws(chr(10), ${texts.join(", ")})`] : texts;
    return joined.map((sql) => contains(sql, word, wantsJson));
  });
  // A number does not keep the zeros at the end of its fraction.
  const numbers = /^-?\d{1,20}\.\d{0,17}0$/.test(text) ? fields.filter(({ kind }) => kind === "number") : [];
  const equal = numbers.map(({ sql }) => `${sql} = ${text}`);
  return equal.length ? [...conditions, `list_contains([${equal.join(", ")}], true)`] : conditions;
}

/**
 * Returns false if no value of a field's type has this text, so that most words cost no conversion. The server also skips
 * rows only if a search is limited to strings.
 * @param {Field} field
 * @param {string} text
 */
function mayContain({ name, kind, sentAs }, text) {
  if (sentAs) {
    const { format } = sentAs;
    // An IP address has more dots than most formats.
    if (text.split(".").length > format.split(".").length + 1) {
      return false;
    }
    const words = `${format.replaceAll(/%[-:#.\d]*[a-z]/gi, " ")} ${/%[-]?[aAbBhp]/.test(format) ? NAMES_IN_DATES : ""}`;
    return (text.toLowerCase().match(/[^\d\s:./,+[\]-]+/g) ?? []).every((word) => words.toLowerCase().includes(word));
  }
  if (kind === "number") {
    return /^-?\d*\.?\d*$/.test(text);
  }
  if (kind === "boolean") {
    return "true false".includes(text.toLowerCase());
  }
  return name === "_raw" || ["text", "json_value", "json", "list", "struct"].includes(kind);
}

/**
 * Returns the SQL for a field as a string, written as it was sent if that is known.
 * @param {Field} field
 */
export function textOf(field) {
  const { name, sql, kind, sentAs, exact } = field;
  if (name === "_raw") {
    return `decode_lossy(${sql})`;
  }
  if (sentAs && exact) {
    // Of a time with nanoseconds, `_exact` has only the last digits.
    const format = sentAs.format
      .replace(/%T(\.%\df)?/, "%T.%6f§")
      .replace("%s%.f", "%s.%6f§")
      .replace("%s%9f", "%s%6f§");
    const finer = `replace(${timeText(field, format)}, '§', ${exact.sql})`;
    return `CASE WHEN ${exact.sql} IS NULL THEN ${timeText(field, sentAs.format)} WHEN length(${exact.sql}) <= 3 THEN ${finer} END`;
  }
  if (sentAs) {
    return timeText(field, sentAs.format);
  }
  if (kind === "list" || kind === "struct") {
    return `to_json(${sql})`;
  }
  return ["text", "json", "json_value"].includes(kind) ? sql : `${sql}::VARCHAR`;
}

/**
 * @param {Field} field
 * @param {string} format
 */
function timeText({ sql, sentAs }, format) {
  const minutes = sentAs?.offset_minutes ?? 0;
  const clock = new Date(Math.abs(minutes) * 60_000).toISOString().slice(11, 16);
  const offset = `${minutes < 0 ? "-" : "+"}${clock}`;
  const local = format.replace("%:z", offset).replace(/%#?z/, offset.replace(":", "")).replace(".%f", "%.f");
  // Without the cast, `strftime` converts to nanoseconds, and fails for a year such as 1 or 9999.
  return `strftime(${sql}::TIMESTAMP(6)${minutes ? ` + INTERVAL '${minutes} minutes'` : ""}, ${literal(local)})`;
}

/** @param {Field} field */
export function isJson({ kind }) {
  return ["json", "list", "struct"].includes(kind);
}

/**
 * Outside quotes, `*` stands for any text.
 * @param {string} sql
 * @param {string} word
 * @param {boolean} isInJson JSON escapes quotes, backslashes and line breaks.
 */
export function contains(sql, word, isInJson) {
  // A word with a quote inside it, as in "id":7, is a piece of JSON already.
  const needsEscapes = isInJson && (isQuoted(word) || !word.includes('"'));
  const texts = partsOf(word).map((part) => (needsEscapes ? JSON.stringify(part).slice(1, -1) : part));
  return `${sql} ILIKE ${likePattern(["", ...texts, ""])}`;
}

/**
 * Returns the pattern for these texts with any others between them.
 * @param {string[]} texts
 */
export function likePattern(texts) {
  const hasWildcards = texts.some((text) => /[%_]/.test(text));
  const pattern = texts.map((text) => (hasWildcards ? text.replaceAll(/[%_\\]/g, "\\$&") : text)).join("%");
  return `${literal(pattern)}${hasWildcards ? " ESCAPE '\\'" : ""}`;
}

/** @param {string[]} conditions */
export function anyOf(conditions) {
  return conditions.length > 1 ? `(${conditions.join(" OR ")})` : (conditions[0] ?? "false");
}
