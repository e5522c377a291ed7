// What the fields of logs and traces mean, judging by their names: event time, message and trace id. Several loggers may
// share a stream, so a role has a list of columns, and each row uses the first that has a value.

import { literal } from "../sql.js";
import { isTemporal, originalsOf } from "./fields.js";
import { isHttpStatus, levelInText, levelSql, severityFields } from "./levels.js";

/**
 * @typedef {import("./fields.js").Field} Field
 * @typedef {Field & { sources: Field[] }} EventTime It has the name of its first source.
 */

const TIME = /(^|\.)_*(time|timestamp|ts?|event_?time|datetime|asctime|realtime_timestamp)(_\d)?$/i;
const MESSAGE = /(^|\.)(body|message|_?msg|log|line|_text)$/i;
const TRACE_ID = /(^|\.)trace[._]?id$/i;

const ARRIVAL = "_appended_at";

/** Each source lengthens every query. */
const SOURCES_MAX = 5;

/** A search shows at most this many columns, unless the user adds some. */
const COLUMNS_MAX = 60;

/** The first columns of OpenTelemetry's tables. The others are mostly empty, or too long for a line. */
const LOG_COLUMNS = ["time", "severity_text", "service_name", "body", "trace_id"];
const SPAN_COLUMNS = ["time", "status_code", "service_name", "name", "duration_ns", "trace_id"];

/**
 * Returns each row's own time, or else its arrival. A nested timestamp is often that of something which the event only
 * mentions, so it counts only in a table without another.
 * @param {Field[]} fields
 * @param {Field | null} chosen The column that the user wants in place of the guess.
 * @returns {EventTime}
 */
export function eventTime(fields, chosen = null) {
  const times = fields.filter(({ name, kind }) => isTemporal(kind) && kind !== "date" && name !== ARRIVAL);
  const top = times.filter(({ path, name }) => path.length === 1 && name !== "_sent_at");
  const guesses = [
    top.filter(({ name }) => TIME.test(name)),
    top.slice(0, 1),
    times.filter(({ name }) => TIME.test(name)),
  ];
  const own = chosen ? [chosen] : (guesses.find(({ length }) => length) ?? []).slice(0, SOURCES_MAX);
  const sources = [...own.filter(({ name }) => name !== ARRIVAL), ...fields.filter(({ name }) => name === ARRIVAL)];
  return { ...sources[0], sql: firstValue(sources), sources };
}

/**
 * Returns the fields that may have a row's message. Unmatched and original strings come last.
 * @param {Field[]} fields
 */
export function messageFields(fields) {
  // Serilog and structlog have names of their own. Without a level, an `event` is hardly a message.
  const keys = ["@m", "@mt", ...(fields.some(({ name }) => name === "level") ? ["event"] : [])];
  const columns = fields.filter(
    ({ name, key = name, kind }) => kind === "text" && (MESSAGE.test(name) || keys.includes(key)),
  );
  const named = columns.filter(({ name }) => !isUnparsed(name));
  /** @param {Field} field */
  const rank = ({ name, path }) => 2 * path.length + Number(/(log|line|event|mt)$/i.test(name));
  return [
    ...named.sort((one, other) => rank(one) - rank(other)).slice(0, SOURCES_MAX),
    ...columns.filter(({ name }) => isUnparsed(name)).slice(0, SOURCES_MAX),
    ...fields.filter(({ role }) => role === "original").slice(0, SOURCES_MAX),
  ];
}

/**
 * Returns whether a column has the strings that no pin has parsed. It is NULL in the other rows.
 * @param {string} name
 */
export function isUnparsed(name) {
  return /(^|\.)_text$/.test(name);
}

/**
 * An empty string gives way to the next field.
 * @param {Field[]} fields
 */
export function firstValue(fields) {
  const values = fields.map(({ sql, kind }, at) =>
    kind === "text" && at < fields.length - 1 ? `nullif(${sql}, '')` : sql,
  );
  return fields.length === 1 ? values[0] : `coalesce(${values.join(", ")})`;
}

/**
 * Returns the SQL for the first line of a message, with `*` for each word that has a digit.
 * @param {string} message
 */
export function patternSql(message) {
  const plain = `regexp_replace(split_part(left(${message}, 500), chr(10), 1), '\\x1b\\[[0-9;]*m', '', 'g')`;
  return `regexp_replace(${plain}, ${literal(String.raw`[\w.:-]*\d[\w.:-]*`)}, '*', 'g')`;
}

/**
 * Adds the fields that the page computes for each row: `_message`, `_pattern` and `_level`, and what those need.
 * @param {Field[]} columns
 * @param {import("../api.js").Stream | null} stream Null for the result of a typed query.
 */
export function withComputed(columns, stream) {
  const fields = [...columns, ...(stream ? originalsOf(stream, columns).map(({ original }) => original) : [])];
  /** @param {NonNullable<Field["role"]>} role @param {string} sql @param {Field[]} sources */
  const add = (role, sql, sources) => {
    let name = `_${role}`;
    while (fields.some((field) => field.name.toLowerCase() === name)) {
      name = `_${name}`;
    }
    fields.push({ name, sql, kind: "text", path: [name], role, sources });
  };
  const messages = messageFields(fields);
  if (stream && messages.length) {
    // The regular expression runs only on the rows that need it.
    const lacking = severityFields(fields).flatMap((field) => (isHttpStatus(field) ? [] : `${field.sql} IS NULL`));
    const level = levelInText(firstValue(messages));
    add("level_in_message", lacking.length ? `CASE WHEN ${lacking.join(" AND ")} THEN ${level} END` : level, messages);
  }
  if (messages.length) {
    add("message", firstValue(messages), messages);
    add("pattern", patternSql(firstValue(messages)), messages);
  }
  const severities = severityFields(fields);
  if (severities.length) {
    add("level", levelSql(severities), severities);
  }
  return fields;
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
 * Returns the columns that a search shows at first. Each field of a struct is a column of its own.
 * @param {import("../api.js").Stream} stream
 * @param {Field[]} fields
 * @param {EventTime} eventTime
 */
export function defaultColumns(stream, fields, { sources: [time] }) {
  /** @param {string[]} names */
  const named = (names) => names.flatMap((name) => fields.filter((field) => field.name === name));
  const [severity, message] = [severityFields(fields), messageFields(fields)].map((all) =>
    all.find(({ role }) => !role),
  );
  const isOpenTelemetry = named(["time", "nanos", "service_name"]).length === 3;
  // The column of the message shows the strings that a pin has not matched.
  const own = stream.columns.map(({ name, type }) => (type === "struct" || isUnparsed(name) ? "" : name));
  const usual = isOpenTelemetry && hasSpans(fields) ? SPAN_COLUMNS : isOpenTelemetry && message ? LOG_COLUMNS : null;
  const columns = usual
    ? [time, severity, ...named(usual)]
    : [
        time,
        message || !severity || !isHttpStatus(severity) ? severity : undefined,
        ...named(["_key"]),
        message,
        ...named(own).slice(0, COLUMNS_MAX),
        ...named(["_tombstone"]),
        ...named(stream.misfits ? ["_rest", "_raw"] : []),
      ];
  return [...new Set(columns)].filter((field) => field !== undefined);
}
