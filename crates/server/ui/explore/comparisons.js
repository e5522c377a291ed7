// The SQL for a term that names a field, such as `status>=500`.

import { literal } from "../sql.js";
import { isComparable, pathText } from "./fields.js";
import { isLevelName, levelNamed } from "./levels.js";
import { anyOf, contains, isJson, likePattern, textOf } from "./text_search.js";
import { isConverted, UNITS_MS, unitOf } from "./times.js";
import { alternativesOf, partsOf, unquoted } from "./tokens.js";

/**
 * @typedef {import("./fields.js").Field} Field
 * @typedef {import("./terms.js").Note} Note
 */

const NUMBER = /^-?(\d+\.?\d*|\.\d+)(e[-+]?\d+)?$/i;

const DURATION = `^(\\d+(?:\\.\\d+)?) ?(${Object.keys(UNITS_MS).join("|")})$`;

/**
 * @param {Field} field
 * @param {string} operator Any but `!=`, which is a negated `=`.
 * @param {string} value
 * @param {Note[]} notes
 */
export function comparison(field, operator, value, notes) {
  const term = `${pathText(field.path)}${operator}${value}`;
  if (operator === "=~") {
    throw new Error(`a search has no regular expressions. Use ${field.name}:a*b, or regexp_matches in the SQL`);
  }
  if (field.note) {
    notes.push({ text: field.note });
  }
  if (operator === ":" && value === "*") {
    return `${field.sql} IS NOT NULL`;
  }
  if (isConverted(field.kind) && !/(Z|[-+]\d\d:\d\d)"?$/.test(value)) {
    notes.push({ text: `The time in ${term} is read as UTC.` });
  }
  if (field.role === "level" && !/^[<>]/.test(operator)) {
    return anyOf(alternativesOf(value).map((word) => hasLevel(field, unquoted(word), notes)));
  }
  const isText = ["text", "json_value"].includes(field.kind) || field.name === "_raw";
  if (operator === ":" && (isText || isJson(field))) {
    return anyOf(alternativesOf(value).map((word) => contains(textOf(field), word, isJson(field))));
  }
  if (!isComparable(field)) {
    throw new Error(`${field.name} cannot be compared with a value. Name a field inside it, or use ${field.name}:TEXT`);
  }
  if (/^[<>]/.test(operator)) {
    return inequality(field, operator, unquoted(value), notes);
  }
  if (isText && field.role === undefined) {
    const part = `${pathText(field.path)}:${value}`;
    const text = `${term} compares the whole value. ${part} finds a part in any case, also in a list, and quotes around the term find it as text.`;
    notes.push({ text, isForEmptyResult: true });
  }
  return anyOf(alternativesOf(value).map((word) => equality(field, word)));
}

/**
 * @param {Field} field
 * @param {string} name
 * @param {Note[]} notes
 */
function hasLevel(field, name, notes) {
  const level = levelNamed(name);
  if (level === "other" && name !== level) {
    throw new Error(`there is no level ${name}. The levels are error, warning, info, debug and other`);
  }
  if (name.toLowerCase() !== level) {
    notes.push({ text: `${name} is read as the level ${level}.` });
  }
  return `${field.sql} = '${level}'`;
}

/**
 * @param {Field} field
 * @param {string} word
 */
function equality(field, word) {
  const [parts, value] = [partsOf(word), unquoted(word)];
  if (field.items) {
    return parts.length > 1
      ? contains(textOf(field), word, true)
      : `list_contains(${field.sql}, ${constant(field, value)})`;
  }
  if (parts.length > 1) {
    return `${textOf(field)} ${isLevelName(field) ? "ILIKE" : "LIKE"} ${likePattern(parts)}`;
  }
  if (isLevelName(field)) {
    return `lower(${field.sql}) = lower(${literal(value)})`;
  }
  return `${field.sql} = ${constant(field, value)}`;
}

/**
 * @param {Field} field
 * @param {string} operator
 * @param {string} value
 * @param {Note[]} notes
 */
function inequality(field, operator, value, notes) {
  const { name, sql } = field;
  if (field.items) {
    throw new Error(`${name} is a list, so it cannot be compared with ${operator}`);
  }
  if (field.role === "level" || (isLevelName(field) && !NUMBER.test(value))) {
    throw new Error("levels are names, so they have no order. Write _level=error|warning");
  }
  if (!["text", "json_value"].includes(field.kind)) {
    return `${sql} ${operator} ${constant(field, value)}`;
  }
  const version = value.match(/^v?(\d{1,9}(\.\d{1,9})*)$/)?.[1].split(".");
  if (version && (version.length > 2 || /version$/i.test(name))) {
    const numbers = `string_split(nullif(regexp_extract(${sql}, '\\d+(\\.\\d+)*'), ''), '.')`;
    return `TRY_CAST(${numbers} AS BIGINT[]) ${operator} [${version.map(Number).join(", ")}]`;
  }
  const [, count, unit] = value.match(DURATION) ?? [];
  if (unit && !unitOf(name)) {
    notes.push({
      text: `${name}${operator}${value} compares the values that have a unit of time, such as 80ms or 1.5s.`,
    });
    const units = Object.entries(UNITS_MS).map(([known, ms]) => `WHEN '${known}' THEN ${ms}::DOUBLE`);
    const [ownCount, ownUnit] = [1, 2].map((group) => `regexp_extract(${sql}, '${DURATION}', ${group})`);
    return `TRY_CAST(${ownCount} AS DOUBLE) * CASE ${ownUnit} ${units.join(" ")} END ${operator} ${count}::DOUBLE * ${UNITS_MS[unit]}`;
  }
  // As strings, "9" would be greater than "10". As doubles, long integers would lose digits.
  if (unit || NUMBER.test(value)) {
    const type = /^-?\d{16,38}$/.test(value) ? "DECIMAL(38, 0)" : "DOUBLE";
    notes.push({
      text: `${name}${operator}${value} compares only the values that are plain numbers.`,
      isForEmptyResult: true,
    });
    return `TRY_CAST(${sql} AS ${type}) ${operator} ${constant({ ...field, kind: "number" }, value)}`;
  }
  notes.push({ text: `${name}${operator}${value} compares text, letter by letter.` });
  return `${sql} ${operator} ${literal(value)}`;
}

/**
 * A duration is converted if the name of its field ends with a unit, as in `duration_ns>1s`.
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
  const [[, count, unit], ownUnit] = [value.match(DURATION) ?? [], unitOf(name)];
  if (unit && ownUnit) {
    return String(Number(((Number(count) * UNITS_MS[unit]) / UNITS_MS[ownUnit]).toPrecision(15)));
  }
  if (!NUMBER.test(value)) {
    const advice = unit ? "Its name does not say its unit, so write a plain number." : (note ?? "");
    throw new Error(`cannot compare ${name} (number) with ${value}. ${advice}`.trim());
  }
  return value;
}
