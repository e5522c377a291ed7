// Timestamps as the page shows and reads them, in UTC or in the browser's time zone.

import { navigate, optionsInAddress } from "../address.js";
import { store, stored } from "../storage.js";

export const [SECOND, MINUTE, HOUR, DAY] = [1000, 60_000, 3_600_000, 86_400_000];

/** The milliseconds of each unit of a duration. @type {Record<string, number>} */
export const UNITS_MS = {
  ns: 0.000001,
  us: 0.001,
  µs: 0.001,
  ms: 1,
  s: SECOND,
  min: MINUTE,
  m: MINUTE,
  h: HOUR,
  d: DAY,
};

const ZONE = "zone";

/** The address decides, and else the last choice in this browser. */
export function showsLocalTime() {
  return (optionsInAddress().get(ZONE) ?? stored("localStorage", ZONE)) === "local";
}

/** @param {string} zone `local` or `utc` */
export function chooseZone(zone) {
  store("localStorage", ZONE, zone);
  navigate({ [ZONE]: zone }, "replace");
}

/**
 * Returns whether values of this kind are converted. A date or a timestamp without a zone never is.
 * @param {import("./fields.js").Kind} kind
 */
export function isConverted(kind) {
  return kind === "time" && showsLocalTime();
}

/**
 * Returns the milliseconds since 1970, or NaN. A value without a zone counts as UTC.
 * @param {string | null} value
 */
export function millisecondsOf(value) {
  return Date.parse(/T[\d:.]*$/.test(value ?? "") ? `${value}Z` : (value ?? ""));
}

/**
 * Returns a text such as `2026-03-01 09:30:00.250`.
 * @param {number} ms
 * @param {boolean} isLocal
 */
export function clockText(ms, isLocal) {
  const shifted = new Date(ms - (isLocal ? new Date(ms).getTimezoneOffset() * MINUTE : 0));
  return shifted.toISOString().replace("T", " ").slice(0, -1);
}

/**
 * Like `clockText`, without a fraction of zero.
 * @param {number} ms
 * @param {boolean} isLocal
 */
export function shortClockText(ms, isLocal) {
  return clockText(ms, isLocal).replace(/\.000$/, "");
}

/**
 * Reads a date with an optional time of day. Returns NaN if there is no such moment.
 * @param {string} text
 * @param {boolean} isLocal
 */
export function parseClockText(text, isLocal) {
  const form = /^(\d{4}-\d\d-\d\d)(?:[ T](\d\d:\d\d(?::\d\d(?:\.\d+)?)?)(Z|[-+]\d\d:\d\d)?)?$/;
  const [, day, clock = "00:00", zone = isLocal ? "" : "Z"] = text.trim().match(form) ?? [];
  // `Date` would take February 30 for a day in March.
  const exists = new Date(day).toJSON()?.startsWith(day);
  return exists ? Date.parse(`${day}T${clock}${zone}`) : Number.NaN;
}

/**
 * Returns a timestamp with all its digits. In the browser's zone it has that zone's offset.
 * @param {string} value A timestamp with a zone, as the server sends it.
 */
export function exactText(value) {
  const ms = millisecondsOf(value);
  if (!showsLocalTime() || Number.isNaN(ms)) {
    return value;
  }
  const minutes = -new Date(ms).getTimezoneOffset();
  const offset = `${minutes < 0 ? "-" : "+"}${clockText(Math.abs(minutes) * MINUTE, false).slice(11, 16)}`;
  return clockText(ms, true).replace(" ", "T").slice(0, -4) + (value.match(/\.\d+/)?.[0] ?? "") + offset;
}

/**
 * Returns a duration with three significant digits.
 * @param {number} ms
 */
export function durationText(ms) {
  /** @type {[number, string][]} */
  const units = [
    [DAY, "d"],
    [HOUR, "h"],
    [MINUTE, "min"],
    [SECOND, "s"],
    [1, "ms"],
  ];
  const [length, name] = units.find(([unit]) => Math.abs(ms) >= unit) ?? [0.001, "µs"];
  return `${Number((ms / length).toPrecision(3))} ${name}`;
}

/**
 * Returns the unit with which a name such as `duration_ns` or `tookMs` ends.
 * @param {string} name
 */
export function unitOf(name) {
  const unit = (name.match(/[._](ns|us|ms|s|seconds)$/) ?? name.match(/[a-z](Ns|Us|Ms|Seconds)$/))?.[1];
  return unit?.toLowerCase().replace("seconds", "s");
}
