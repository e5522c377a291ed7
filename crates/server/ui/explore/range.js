// The time range of a search, and its SQL.

import { literal } from "../sql.js";
import { DAY, HOUR, MINUTE, SECOND } from "./times.js";

/**
 * @typedef {import("./fields.js").Field} Field
 * @typedef {{ type: "all" } | { type: "recent", name: string, lengthMs: number, interval: string }
 *   | { type: "fixed", fromMs: number, toMs: number }} Range
 */

/** The ranges that end now, by their names in the address. @type {[string, number, string][]} */
const RECENT = [
  ["5m", 5 * MINUTE, "5 MINUTES"],
  ["15m", 15 * MINUTE, "15 MINUTES"],
  ["1h", HOUR, "1 HOUR"],
  ["6h", 6 * HOUR, "6 HOURS"],
  ["24h", DAY, "24 HOURS"],
  ["7d", 7 * DAY, "7 DAYS"],
  ["30d", 30 * DAY, "30 DAYS"],
];

/** The timestamps that a table can have. */
const [EARLIEST_MS, LATEST_MS] = ["0001-01-01T00:00:00Z", "9999-12-31T23:59:59.999Z"].map(Date.parse);

/**
 * @param {URLSearchParams} options
 * @param {string} fallback The name of the range if the address has none.
 * @returns {Range}
 */
export function rangeOf(options, fallback) {
  if (options.has("from") || options.has("to")) {
    const [fromMs, toMs] = ["from", "to"].map((name) => Date.parse(options.get(name) ?? ""));
    if (!(fromMs < toMs)) {
      throw new Error("the time range needs a start before its end, both as in 2026-03-01T09:30:00Z");
    }
    return { type: "fixed", fromMs, toMs };
  }
  const wanted = options.get("range") ?? fallback;
  if (wanted === "all") {
    return { type: "all" };
  }
  const found = RECENT.find(([name]) => name === wanted);
  if (!found) {
    throw new Error(`there is no time range ${wanted}. Choose one from the list`);
  }
  const [name, lengthMs, interval] = found;
  return { type: "recent", name, lengthMs, interval };
}

/**
 * Returns the changes to the address that select a fixed range.
 * @param {number} fromMs
 * @param {number} toMs
 */
export function fixedRange(fromMs, toMs) {
  const [from, to] = [fromMs, toMs].map((ms) => new Date(Math.min(Math.max(ms, EARLIEST_MS), LATEST_MS)).toISOString());
  return { from, to, range: null, around: null, row: null };
}

/**
 * Returns the changes to the address that select a range of the list.
 * @param {string | null} range
 */
export function namedRange(range) {
  return { from: null, to: null, range, around: null, row: null };
}

/**
 * Returns the condition that a row's event time is in a range. Each source is compared by itself, because files are
 * skipped only by the bounds of a column.
 * @param {Range} range
 * @param {import("./roles.js").EventTime} time
 */
export function rangeConditions(range, { sources }) {
  if (range.type === "all") {
    return [];
  }
  const [last, ...others] = sources.toReversed();
  const inRange = (/** @type {string} */ later, /** @type {Field} */ source) =>
    `(${within(range, source, 0)} OR ${source.sql} IS NULL AND ${later})`;
  return [others.reduce(inRange, within(range, last, 0))];
}

/**
 * Returns the conditions that a row has arrived in a range, but is dated outside it by more than a usual delay.
 * @param {Range} range
 * @param {import("./roles.js").EventTime} time
 */
export function misdatedConditions(range, time) {
  const [arrival, ...own] = time.sources.toReversed();
  return range.type === "all" || own.length === 0
    ? null
    : [within(range, arrival, 0), `NOT (${within(range, time, MINUTE)})`];
}

/**
 * A recent range has no end, so that it includes the events of a sender whose clock is ahead.
 * @param {Exclude<Range, { type: "all" }>} range
 * @param {Field} time
 * @param {number} marginMs
 */
function within(range, { sql, kind }, marginMs) {
  if (range.type === "recent") {
    return `${sql} >= now() - INTERVAL ${marginMs ? `${(range.lengthMs + marginMs) / SECOND} SECONDS` : range.interval}`;
  }
  // A string would be cast to the column's type, and a date would lose the time of day.
  const cast = kind === "date" ? "::TIMESTAMP(6)" : "";
  const { from, to } = fixedRange(range.fromMs - marginMs, range.toMs + marginMs);
  const [start, end] = [from, to].map((text) => literal(text.replace(".000", "")) + cast);
  return Number.isFinite(range.toMs) ? `${sql} >= ${start} AND ${sql} < ${end}` : `${sql} >= ${start}`;
}
