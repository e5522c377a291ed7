// What the fields of logs and traces mean, judging by their names: event time, severity, message and trace id.

import { isTemporal } from "./fields.js";

/** @typedef {import("./fields.js").Field} Field */

/** @typedef {"error" | "warning" | "info" | "debug" | "other"} Level */

const TIME = /^_?(time|timestamp|ts|event_?time|datetime)$/i;
const MESSAGE = /^(body|message|_?msg|log|line|_text)$/i;
const SEVERITY = /^(severity(_?text)?|(log[._]?)?level(_?name)?|lvl|status_code)$/i;
const TRACE_ID = /(^|\.)trace[._]?id$/i;

/** A search shows at most this many columns, unless the user adds some. */
const COLUMNS_MAX = 60;

/** The first columns of OpenTelemetry's tables. The others are mostly empty, or too long for a line. */
const LOG_COLUMNS = ["time", "severity_text", "service_name", "body", "trace_id"];
const SPAN_COLUMNS = ["time", "status_code", "service_name", "name", "duration_ns", "trace_id"];

/** @type {[Level, RegExp][]} */
const LEVELS = [
  ["error", /^(err|fatal|crit|alert|emerg|d?panic|severe)/i],
  ["warning", /^warn/i],
  ["info", /^(info|notice)/i],
  ["debug", /^(debug|trace|verbose|fine)/i],
];

/**
 * Returns the column with the events' own time, or else their arrival.
 * @param {Field[]} fields
 */
export function timeField(fields) {
  const times = fields.filter(({ kind }) => isTemporal(kind) && kind !== "date");
  return times.find(({ path }) => TIME.test(String(path.at(-1)))) ?? times[0];
}

/** @param {Field[]} fields */
export function messageField(fields) {
  return fields.find(({ name, kind }) => kind === "text" && MESSAGE.test(name));
}

/** @param {string} name */
export function isTraceId(name) {
  return TRACE_ID.test(name);
}

/** @param {Field[]} fields */
export function hasSpans(fields) {
  return ["time", "span_id", "name", "duration_ns"].every((name) => fields.some((field) => field.name === name));
}

/**
 * Returns the columns that say how severe an event is. OpenTelemetry's records may have a name, a number or both.
 * @param {Field[]} fields
 */
export function severityFields(fields) {
  const isPino = fields.some(({ name }) => name === "msg");
  return [
    fields.find(({ name, kind }) => kind === "text" && SEVERITY.test(name)),
    fields.find(({ name, kind }) => kind === "number" && (name === "severity_number" || (isPino && name === "level"))),
  ].filter((field) => field !== undefined);
}

/**
 * @param {string} name
 * @returns {Level}
 */
export function levelNamed(name) {
  return LEVELS.find(([, pattern]) => pattern.test(name))?.[0] ?? "other";
}

/**
 * @param {Field[]} severities
 * @param {(string | null)[]} values One for each of them.
 * @returns {Level}
 */
export function levelOf(severities, values) {
  const levels = severities.map((field, at) =>
    field.kind === "number" ? levelNumbered(field, values[at]) : levelNamed(values[at] ?? ""),
  );
  return levels.find((level) => level !== "other") ?? "other";
}

/**
 * @param {Field} field
 * @param {string | null} value
 * @returns {Level}
 */
function levelNumbered(field, value) {
  // The lowest number of each level in OpenTelemetry, and in Pino and Bunyan.
  const lowest = field.name === "severity_number" ? [17, 13, 9, 1] : [50, 40, 30, 10];
  return LEVELS.find((_, at) => Number(value) >= lowest[at])?.[0] ?? "other";
}

/**
 * Returns the columns that a search shows at first. Each field of a struct is a column of its own.
 * @param {import("../api.js").Stream} stream
 * @param {Field[]} fields
 * @param {Field} time
 */
export function defaultColumns(stream, fields, time) {
  /** @param {string[]} names */
  const named = (names) => names.flatMap((name) => fields.filter((field) => field.name === name));
  const [[severity], message] = [severityFields(fields), messageField(fields)];
  const isOpenTelemetry = named(["time", "nanos", "service_name"]).length === 3;
  const own = stream.columns.map(({ name, type }) => (type === "struct" ? "" : name));
  const usual = isOpenTelemetry && hasSpans(fields) ? SPAN_COLUMNS : isOpenTelemetry && message ? LOG_COLUMNS : null;
  const columns = usual
    ? [time, severity, ...named(usual)]
    : [
        time,
        severity,
        ...named(["_key"]),
        message,
        ...named(own).slice(0, COLUMNS_MAX),
        ...named(["_tombstone"]),
        ...named(stream.misfits ? ["_rest", "_raw"] : []),
      ];
  return [...new Set(columns)].filter((field) => field !== undefined);
}
