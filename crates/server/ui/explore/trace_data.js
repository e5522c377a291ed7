// Finds the spans and log lines of a trace, in the streams that may have them.

import { firstRows, get } from "../api.js";
import { literal, tableOf } from "../sql.js";
import { oneLine } from "../words.js";
import { fieldsOfStream } from "./fields.js";
import { levelOf, severityFields } from "./levels.js";
import { eventTime, hasSpans, isTraceId, withComputed } from "./roles.js";
import { millisecondsOf } from "./times.js";

/**
 * @typedef {import("../api.js").Stream} Stream
 * @typedef {import("./fields.js").Field} Field
 * @typedef {{ stream: string, record: string, startUs: number, service: string }} Item
 * @typedef {Item & { id: string, parent: string | null, name: string, durationUs: number, isError: boolean }} Span
 * @typedef {Item & { span: string | null, text: string, level: import("./levels.js").Level, isEvent?: boolean }} LogLine
 * @typedef {{ spans: Span[], logs: LogLine[], streams: Stream[], notes: string[] }} Trace
 */

/** From each stream. */
const ROWS_MAX = 5000;

const STREAMS_MAX = 12;

/** Of each span. The record panel has all of them. */
const EVENTS_MAX = 128;

/** The streams that are searched besides the one that the trace was opened from. */
const TELEMETRY_NAME = /(trace|span|log)s?([._-]|$)/i;

/**
 * @param {string} id
 * @param {Stream} origin
 * @param {import("../api.js").Listing} listing
 * @param {AbortSignal} signal
 * @returns {Promise<Trace>}
 */
export async function fetchTrace(id, origin, listing, signal) {
  const names = listing.streams
    .map(({ name }) => name)
    .filter((name) => name !== origin.name && TELEMETRY_NAME.test(name));
  const prefix = origin.name.split(TELEMETRY_NAME)[0];
  /** @param {string} name */
  const rank = (name) =>
    name.startsWith("otel_") ? 0 : prefix && name.startsWith(prefix) ? 1 : /trace|span/i.test(name) ? 2 : 3;
  const chosen = names.toSorted((one, other) => rank(one) - rank(other)).slice(0, STREAMS_MAX);
  /** @type {Trace} */
  const trace = { spans: [], logs: [], streams: [], notes: [] };
  if (chosen.length < names.length) {
    trace.notes.push(`Only ${STREAMS_MAX} of ${names.length} streams with logs or traces were searched.`);
  }
  const others = chosen.map(async (name) => {
    try {
      await addRows(trace, await get(`v1/streams/${encodeURIComponent(name)}`), id, signal);
    } catch (error) {
      trace.notes.push(`${name} could not be searched: ${error instanceof Error ? error.message : error}.`);
    }
  });
  await Promise.all([addRows(trace, origin, id, signal), ...others]);
  signal.throwIfAborted();
  return trace;
}

/**
 * @param {Trace} trace
 * @param {Stream} stream
 * @param {string} id
 * @param {AbortSignal} signal
 */
async function addRows(trace, stream, id, signal) {
  const fields = withComputed(fieldsOfStream(stream), stream);
  /** @param {RegExp} pattern */
  const named = (pattern) => fields.find(({ name, kind }) => kind !== "struct" && pattern.test(name))?.sql ?? "NULL";
  const traceId = fields.find(({ name, kind }) => kind === "text" && isTraceId(name));
  if (!traceId) {
    return;
  }
  const severities = severityFields(fields);
  const isSpans = hasSpans(fields);
  const columns = [
    "_record",
    `${eventTime(fields).sql}::BIGINT`,
    named(/^service([._]?name)?$/i),
    named(/^span[._]?id$/i),

    ...(isSpans
      ? [
          `concat_ws(': ', name, ${named(/^status_message$/)})`,
          named(/^parent_span_id$/),
          "duration_ns",
          named(/^events$/),
        ]
      : [`left(${fields.find(({ role }) => role === "message")?.sql ?? "''"}, 500)`, "NULL", "NULL", "NULL"]),
    ...severities.map(({ sql }) => sql),
  ];
  // OpenTelemetry's ids are stored in lower case.
  const ids = [...new Set([id, id.toLowerCase()])].map(literal).join(", ");
  const list = columns.map((sql, at) => `${sql} AS _${at}`).join(", ");
  const sql = `SELECT ${list} FROM ${tableOf(stream)} WHERE ${traceId.sql} IN (${ids}) ORDER BY _1, _0 LIMIT ${ROWS_MAX + 1}`;
  const { rows, hasMore } = await firstRows(sql, ROWS_MAX, signal);
  trace.streams.push(stream);
  if (hasMore) {
    trace.notes.push(
      `The trace is truncated: it shows only the first ${ROWS_MAX.toLocaleString("en-US")} rows of ${stream.name}.`,
    );
  }
  for (const [record, start, service, span, text, parent, nanoseconds, events, ...levels] of rows) {
    const item = {
      stream: stream.name,
      record: record ?? "",
      startUs: Number(start ?? Number.NaN),
      service: oneLine(service ?? ""),
    };
    const level = levelOf(severities, levels);
    if (isSpans && span !== null && start !== null) {
      const durationUs = Math.max(Number(nanoseconds) / 1000, 0);
      trace.spans.push({
        ...item,
        id: span,
        parent,
        name: oneLine(text ?? ""),
        durationUs,
        isError: level === "error",
      });
      trace.logs.push(...eventLines(item, span, events));
    } else {
      trace.logs.push({
        ...item,
        span: span?.toLowerCase() ?? null,
        text: oneLine(text ?? "") || `Record ${record}`,
        level,
      });
    }
  }
}

/**
 * Returns the events of a span as lines below it. Another sender may have any value in that column.
 * @param {Item} item
 * @param {string} span
 * @param {string | null} json
 * @returns {LogLine[]}
 */
function eventLines(item, span, json) {
  /** @type {({ name?: string, time?: string, attributes?: Record<string, unknown> } | null)[]} */
  let events;
  try {
    events = JSON.parse(json ?? "[]")
      .slice(0, EVENTS_MAX)
      .filter(Boolean);
  } catch {
    return [];
  }
  return events.map((event) => {
    const details = ["exception.type", "exception.message"].map((key) => event?.attributes?.[key]);
    const text = oneLine([event?.name ?? "event", ...details].filter(Boolean).join(": "));
    const micros = String(event?.time).match(/\.\d{3}(\d{3})/)?.[1] ?? 0;
    const startUs = millisecondsOf(String(event?.time)) * 1000 + Number(micros) || item.startUs;
    return { ...item, startUs, span, text, level: event?.name === "exception" ? "error" : "other", isEvent: true };
  });
}
