// The language of the search field, and its translation into SQL conditions.

import { escapeLineBreaks, literal } from "../sql.js";
import { fieldAt, isComparable, labelOf, parsePath, pathText } from "./fields.js";
import { isConverted } from "./times.js";

/** @typedef {import("./fields.js").Field} Field */

/** @typedef {{ text: string, isForEmptyResult?: boolean }} Note */

/** Terms are separated by spaces, except inside quotes and between a compared date and its time of day. */
const TERM = /(?:"[^"]*"?|[^\s"]|(?<=[=<>]\d{4}-\d\d-\d\d) (?=\d\d:\d\d))+/g;

/** As in SQL, a quote is doubled inside quotes, and a backslash escapes only after the prefix `e`. */
const QUOTED = /^(e?)"((?:[^"]|"")*)"?$/;

const NUMBER = /^-?(\d+\.?\d*|\.\d+)(e[-+]?\d+)?$/i;

/** With more columns than this, one condition searches all of them, because the depth of an expression is limited. */
const SEPARATE_COLUMNS_MAX = 20;

/**
 * Translates a search. All conditions have to hold. The notes say how doubtful terms were read.
 * @param {string} search
 * @param {Field[]} fields
 * @param {Field[]} searched The fields in which a word is searched.
 * @returns {{ conditions: string[], notes: Note[] }}
 */
export function translate(search, fields, searched) {
  /** @type {string[]} */
  const terms = search.match(TERM) ?? [];
  if (terms.some((term) => /^(OR|AND|NOT)$/.test(term)) && terms.some((term) => /^-?\(/.test(term))) {
    throw new Error("a search has no parentheses: a b OR c means a AND (b OR c). For more, edit the SQL");
  }
  /** @type {string[][]} */
  const groups = [];
  /** @type {Note[]} */
  const notes = [];
  let [isAlternative, isNegated] = [false, false];
  for (const [at, term] of terms.entries()) {
    const isBetween = at > 0 && at < terms.length - 1;
    if (isBetween && (term === "OR" || term === "AND")) {
      isAlternative = term === "OR";
    } else if (term === "NOT" && at < terms.length - 1) {
      isNegated = !isNegated;
    } else {
      const hasMinus = /^-[^-]/.test(term);
      const condition = conditionOf(term.slice(Number(hasMinus)), isNegated !== hasMinus, { fields, searched, notes });
      groups.push([...((isAlternative && groups.pop()) || []), condition]);
      [isAlternative, isNegated] = [false, false];
    }
  }
  return { conditions: groups.map(anyOf), notes };
}

/**
 * Returns the term that keeps or excludes the rows in which a field has a value.
 * @param {Field} field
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
  return `${path}${action === "keep" ? "=" : "!="}${/^[^\s"=~][^\s"]*$/.test(value) ? value : inQuotes}`;
}

/**
 * Returns a search with one more term.
 * @param {string} search
 * @param {string} term
 */
export function withTerm(search, term) {
  // An open quote would swallow the new term.
  const closed = search.split('"').length % 2 ? search : `${search}"`;
  return [...(closed.match(TERM) ?? []), term].join(" ");
}

/**
 * @param {string} term
 * @param {boolean} isNegated
 * @param {{ fields: Field[], searched: Field[], notes: Note[] }} context
 */
function conditionOf(term, isNegated, { fields, searched, notes }) {
  const { path, rest } = parsePath(term);
  const [, operator, value] = (path.length > 0 && rest.match(/^(!=|>=|<=|==|=~|[=<>:])(.+)$/s)) || [];
  const field = operator ? fieldAt(fields, path) : null;
  if (!field) {
    notes.push(...notesOnText(term, fields));
    return negated(inAnyField(searched, term), isNegated);
  }
  if (operator === "=~") {
    throw new Error(`a search has no regular expressions. Use ${field.name}:a*b, or regexp_matches in the SQL`);
  }
  if (field.note) {
    notes.push({ text: field.note });
  }
  if (isConverted(field.kind) && !/(Z|[-+]\d\d:\d\d|\*)"?$/.test(value)) {
    notes.push({ text: `The time in ${term} is read as UTC.` });
  }
  if (field.kind === "json_value" && operator === "=") {
    const text = `Inside JSON, = compares the whole text of a value. ${pathText(field.path)}:${value} also looks into lists.`;
    notes.push({ text, isForEmptyResult: true });
  }
  if (operator === ":" && value === "*") {
    return `${field.sql} ${isNegated ? "IS NULL" : "IS NOT NULL"}`;
  }
  if (operator === ":" && textOf(field)) {
    return negated(contains(textOf(field) ?? "", value, isJson(field)), isNegated);
  }
  if (!isComparable(field)) {
    throw new Error(`${field.name} cannot be compared with a value. Name a field inside it, or use ${field.name}:TEXT`);
  }
  return /^[<>]/.test(operator)
    ? negated(inequality(field, operator, unquoted(value)), isNegated)
    : equality(field, unquoted(value), isNegated !== (operator === "!="));
}

/**
 * Returns the notes on a term that is searched as text, although it looks like a comparison.
 * @param {string} term
 * @param {Field[]} fields
 * @returns {Note[]}
 */
function notesOnText(term, fields) {
  const { path, rest } = parsePath(term);
  if (/^(!=|>=|<=|[=<>])$/.test(term) || (/^(!=|>=|<=|[=<>:])$/.test(rest) && fieldAt(fields, path))) {
    return [{ text: `${term} is searched as text. To compare a field, write no spaces, as in status>=500.` }];
  }
  if (!/^(!=|[=<>]|:(?!\/\/))./.test(rest) || !/^[\p{L}_"]/u.test(term)) {
    return [];
  }
  const list = path.map((_, length) => fieldAt(fields, path.slice(0, length))).find((field) => field?.kind === "list");
  if (list) {
    const first = pathText([...list.path, 0, ...path.slice(list.path.length)]);
    throw new Error(
      `${list.name} is a list. Name a position, as in ${first}, or search all items with ${list.name}:TEXT`,
    );
  }
  const json = fields.find(({ name, kind }) => kind === "json" && !name.startsWith("_"));
  return [
    { text: `There is no field ${labelOf(path)}, so ${term} is searched as text.` },
    ...(json
      ? [{ text: `A key inside JSON starts with its column, as in ${json.name}.${term}.`, isForEmptyResult: true }]
      : []),
  ];
}

/**
 * An excluding term keeps the rows in which the field is NULL.
 * @param {string} condition
 * @param {boolean} isNegated
 */
function negated(condition, isNegated) {
  return isNegated ? `(${condition}) IS NOT TRUE` : condition;
}

/** @param {string[]} conditions */
function anyOf(conditions) {
  return conditions.length > 1 ? `(${conditions.join(" OR ")})` : (conditions[0] ?? "false");
}

/**
 * @param {Field} field
 * @param {string} value
 * @param {boolean} isNegated
 */
function equality(field, value, isNegated) {
  if (field.items) {
    return negated(`list_contains(${field.sql}, ${constant(field, value)})`, isNegated);
  }
  const compared = constant(field, value);
  return isNegated ? `(${field.sql} IS DISTINCT FROM ${compared})` : `${field.sql} = ${compared}`;
}

/**
 * @param {Field} field
 * @param {string} operator
 * @param {string} value
 */
function inequality(field, operator, value) {
  if (field.items) {
    throw new Error(`${field.name} is a list, so it cannot be compared with ${operator}`);
  }
  // As strings, "9" would be greater than "10". As doubles, long integers would lose digits.
  if (["text", "json_value"].includes(field.kind) && NUMBER.test(value)) {
    const type = /^-?\d{16,38}$/.test(value) ? "DECIMAL(38, 0)" : "DOUBLE";
    return `TRY_CAST(${field.sql} AS ${type}) ${operator} ${value}`;
  }
  return `${field.sql} ${operator} ${constant(field, value)}`;
}

/**
 * @param {Field} field
 * @param {string} value
 */
function constant({ name, kind, items, note }, value) {
  if ((items ?? kind) !== "number") {
    return literal(value);
  }
  if (/^(NaN|-?Infinity)$/.test(value)) {
    return `${literal(value)}::DOUBLE`;
  }
  if (!NUMBER.test(value)) {
    throw new Error(`cannot compare ${name} (number) with ${value}. ${note ?? ""}`.trim());
  }
  return value;
}

/**
 * @param {Field[]} fields
 * @param {string} word
 */
function inAnyField(fields, word) {
  const strings = fields.filter(textOf);
  const conditions = [false, true].flatMap((wantsJson) => {
    const texts = strings.filter((field) => isJson(field) === wantsJson).map((field) => textOf(field) ?? "");
    const joined = texts.length > SEPARATE_COLUMNS_MAX ? [`concat_ws(chr(10), ${texts.join(", ")})`] : texts;
    return joined.map((text) => contains(text, word, wantsJson));
  });
  const isNumber = /^(0|[1-9]\d{0,37})(\.\d+)?$/.test(word);
  const equal = fields.filter(({ kind }) => isNumber && kind === "number").map(({ sql }) => `${sql} = ${word}`);
  conditions.push(...(equal.length > SEPARATE_COLUMNS_MAX ? [`list_contains([${equal.join(", ")}], true)`] : equal));
  return anyOf(conditions);
}

/**
 * Returns the SQL for a field as a string, or null if text is not searched in it.
 * @param {Field} field
 */
function textOf({ name, sql, kind }) {
  if (name === "_raw") {
    return `TRY_CAST(${sql} AS VARCHAR)`;
  }
  if (kind === "list" || kind === "struct") {
    return `to_json(${sql})`;
  }
  return ["text", "json", "json_value"].includes(kind) ? sql : null;
}

/** @param {Field} field */
function isJson({ kind }) {
  return ["json", "list", "struct"].includes(kind);
}

/**
 * Outside quotes, `*` stands for any text.
 * @param {string} sql
 * @param {string} word
 * @param {boolean} isInJson JSON escapes quotes, backslashes and line breaks.
 */
function contains(sql, word, isInJson) {
  const parts = QUOTED.test(word) ? [unquoted(word)] : word.split("*");
  // A word with a quote inside it, as in "id":7, is a piece of JSON already.
  const needsEscapes = isInJson && (QUOTED.test(word) || !word.includes('"'));
  const texts = parts.map((part) => (needsEscapes ? JSON.stringify(part).slice(1, -1) : part));
  const hasWildcards = texts.some((text) => /[%_]/.test(text));
  const pattern = texts.map((text) => (hasWildcards ? text.replaceAll(/[%_\\]/g, "\\$&") : text)).join("%");
  return `${sql} ILIKE ${literal(`%${pattern}%`)}${hasWildcards ? " ESCAPE '\\'" : ""}`;
}

/** @param {string} word */
function unquoted(word) {
  const [, hasEscapes, inner] = word.match(QUOTED) ?? [];
  const text = inner?.replaceAll('""', '"') ?? word;
  return hasEscapes ? text.replaceAll(/\\([nr\\])/g, (_, code) => JSON.parse(`"\\${code}"`)) : text;
}
