// How severe a row is. Loggers disagree on the column and the spelling, so the first column that says so counts.

import { literal } from "../sql.js";

/**
 * @typedef {import("./fields.js").Field} Field
 * @typedef {"error" | "warning" | "info" | "debug" | "other"} Level
 */

const LEVEL_NAME = /(^|\.)(severity(_?text)?|(log_?)?level(_?name)?|lvl)$/i;
const HTTP_STATUS = /(^|\.)(http_?)?(status(_?code)?|response_?code)$/i;

/** Each column is a key of the histogram's query. */
const SEVERITIES_MAX = 6;

/** The numbers are pino's, in a column that also has names. @type {[Level, string][]} */
const NAMES = [
  ["error", "^(err|fatal|ftl|crit|alert|emerg|d?panic|severe|[ef]$|[56]0$)"],
  ["warning", "^(warn|wrn|w$|40$)"],
  ["info", "^(inf|notice|i$|30$)"],
  ["debug", "^(debug|dbg|trace|verbose|vrb|fine|[dv]$|[12]0$)"],
];

/** The lowest number of each level, from the highest down. @type {Record<string, Partial<Record<Level, number>>>} */
const SCALES = {
  openTelemetry: { error: 17, warning: 13, info: 9, debug: 1 },
  pino: { error: 50, warning: 40, info: 30, debug: 10 },
  syslog: { debug: 7, info: 5, warning: 4, error: 0 },
  http: { other: 600, error: 500, warning: 400, info: 100 },
};

/** A level in capitals, in brackets or after its key. A colour's escape ends with `m`. */
const LEVEL_IN_TEXT = String.raw`(?:\b|\dm)(?:FATAL|CRITICAL|SEVERE|ERROR|WARNING|WARN|INFO|DEBUG|TRACE)\b|(?:level"?[=:] ?"?|\[)(?:fatal|crit|error|warning|warn|notice|info|debug|trace)\b`;

/** @param {Pick<Field, "name" | "key" | "kind">} field */
export function isLevelName({ name, key, kind }) {
  return kind === "text" && (LEVEL_NAME.test(name) || key === "@l");
}

/** @param {Field} field */
export function isHttpStatus({ name, kind }) {
  return kind === "number" && HTTP_STATUS.test(name);
}

/** @param {Field} field */
function scaleOf(field) {
  if (field.name === "PRIORITY") {
    return SCALES.syslog;
  }
  if (field.kind !== "number") {
    return null;
  }
  return isHttpStatus(field) ? SCALES.http : field.name === "severity_number" ? SCALES.openTelemetry : SCALES.pino;
}

/**
 * Returns the columns that say how severe an event is, with the most reliable first.
 * @param {Field[]} fields
 */
export function severityFields(fields) {
  const names = new Set(fields.map(({ name }) => name));
  /** @param {Field} field */
  const isNumbered = ({ name, kind }) =>
    name === "PRIORITY" ||
    (kind === "number" &&
      (name === "severity_number" || (/(^|\.)level$/.test(name) && names.has(name.replace(/level$/, "msg")))));
  const columns = [
    ...fields.filter((field) => isLevelName(field) || (field.kind === "text" && field.name === "status_code")),
    ...fields.filter(isNumbered),
  ].sort((one, other) => one.path.length - other.path.length);
  const hints = [...fields.filter(isHttpStatus), ...fields.filter(({ role }) => role === "level_in_message")];
  return [...columns, ...hints].slice(0, SEVERITIES_MAX);
}

/**
 * Returns the SQL for the level that the start of a message names.
 * @param {string} message
 */
export function levelInText(message) {
  return `nullif(regexp_extract(regexp_extract(left(${message}, 200), ${literal(LEVEL_IN_TEXT)}), '[A-Z]+$|[a-z]+$'), '')`;
}

/**
 * @param {string} name
 * @returns {Level}
 */
export function levelNamed(name) {
  return NAMES.find(([, pattern]) => name.toLowerCase().match(pattern))?.[0] ?? "other";
}

/**
 * @param {Field[]} severities
 * @param {(string | null)[]} values One for each of them.
 * @returns {Level}
 */
export function levelOf(severities, values) {
  const levels = severities.map((field, at) => {
    const [scale, value] = [scaleOf(field), values[at] ?? ""];
    const named = scale ? Object.entries(scale).find(([, lowest]) => value && Number(value) >= lowest)?.[0] : value;
    return levelNamed(named ?? "");
  });
  return levels.find((level) => level !== "other") ?? "other";
}

/**
 * Returns the SQL for `levelOf`.
 * @param {Field[]} severities
 */
export function levelSql(severities) {
  const cases = severities.map((field) => {
    const scale = scaleOf(field);
    const branches = scale
      ? Object.entries(scale).map(
          ([level, lowest]) =>
            `WHEN TRY_CAST(${field.sql} AS DOUBLE) >= ${lowest} THEN ${level === "other" ? "NULL" : `'${level}'`}`,
        )
      : NAMES.map(([level, pattern]) => `WHEN regexp_matches(lower(${field.sql}), '${pattern}') THEN '${level}'`);
    return `CASE ${branches.join(" ")} END`;
  });
  return `coalesce(${cases.join(", ")}, 'other')`;
}
