// The address of a dashboard: `#/dashboard?view=A&view=B&range=1h`. Nothing else stores a dashboard.

import { addressOf, optionsInAddress } from "../address.js";
import { rangeOf } from "../explore/range.js";
import { HOUR, MINUTE, parseClockText, SECOND } from "../explore/times.js";

/**
 * @typedef {object} Period Which rows the panels read.
 * @property {number} fromMs Negative infinity for all time.
 * @property {number} toMs Infinity for an open end.
 * @property {number} atMs Rows that were appended later are hidden, so all panels show the same moment.
 * @property {boolean} isLive
 */

const PATH = "#/dashboard";

export const DEFAULT_RANGE = "24h";

/** A relative range moves in the longest of these steps that is at most 1% of the range. */
const STEPS_MS = [HOUR, 10 * MINUTE, MINUTE, 10 * SECOND];

/** A relative range includes the events of a sender whose clock is ahead by this much. */
const CLOCK_SKEW_MS = MINUTE;

export function isDashboardInAddress() {
  return location.hash.split("?")[0] === PATH;
}

export function viewsInAddress() {
  return [...new Set(optionsInAddress().getAll("view"))].filter(Boolean);
}

/** @param {import("../address.js").Changes} changes */
export function dashboardWith(changes) {
  return addressOf("", changes, optionsInAddress()).replace(/^[^?]*/, PATH);
}

/**
 * @param {URLSearchParams} options
 * @param {number} nowMs The server's time.
 * @returns {Period}
 */
export function periodOf(options, nowMs) {
  const atMs = timeOption(options, "at") ?? nowMs;
  const isLive = !["from", "to", "at"].some((name) => options.has(name));
  if (options.has("from") && !options.has("to")) {
    return { fromMs: timeOption(options, "from") ?? 0, toMs: Infinity, atMs, isLive };
  }

  const range = rangeOf(options, DEFAULT_RANGE);
  if (range.type === "fixed") {
    return { fromMs: range.fromMs, toMs: range.toMs, atMs, isLive };
  }
  if (range.type === "all") {
    return { fromMs: -Infinity, toMs: Infinity, atMs, isLive };
  }

  // While the condition stays the same, the server reuses its partial aggregates even for the file that the start cuts.
  const step = STEPS_MS.find((ms) => ms <= range.lengthMs / 100) ?? SECOND;
  const fromMs = Math.floor((atMs - range.lengthMs) / step) * step;
  return { fromMs, toMs: Math.ceil((atMs + CLOCK_SKEW_MS) / step) * step, atMs, isLive };
}

/**
 * Returns the changes to the address that select exactly this period, whenever it is opened.
 * @param {Period} period
 */
export function absolute({ fromMs, toMs, atMs }) {
  // An infinite bound becomes null.
  const [from, to, at] = [fromMs, toMs, atMs].map((ms) => new Date(ms).toJSON());
  return { from, to, at };
}

/**
 * @param {URLSearchParams} options
 * @param {string} name
 */
function timeOption(options, name) {
  const text = options.get(name);
  const ms = text === null ? null : parseClockText(text, false);
  if (Number.isNaN(ms)) {
    throw new Error(`the option ${name} needs a timestamp, as in 2026-03-01T09:30:00Z`);
  }
  return ms;
}
