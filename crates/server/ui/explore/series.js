// Finds the series in the result of a typed query.

import { counted, number } from "../words.js";
import { isTemporal, kindOf } from "./fields.js";
import { DAY, HOUR, MINUTE, millisecondsOf, SECOND } from "./times.js";

/**
 * @typedef {(string | null)[]} Row
 * @typedef {{ label: string, measure: number, values: Map<string | null, number> }} Series Its values by time or category.
 * @typedef {{ x: import("../api.js").Heading, keys: (string | null)[], series: Series[], notes: string[],
 *   span?: [number, number] | null }} Chart Its time axis includes the `span`, so that a silence at either end shows.
 */

const COLUMNS_MAX = 12;

/** More lines cannot be told apart. */
export const SERIES_MAX = 8;

/** @type {Record<string, number>} */
const UNITS = { second: SECOND, minute: MINUTE, hour: HOUR, day: DAY, week: 7 * DAY, month: 31 * DAY, year: 366 * DAY };

/**
 * Returns whether a result with these columns may have a chart. Single records have none.
 * @param {import("../api.js").Heading[]} columns
 */
export function mayHaveChart(columns) {
  const isShort = columns.length >= 2 && columns.length <= COLUMNS_MAX;
  return isShort && columns.some(isNumber) && columns.every(({ name }) => name !== "_record");
}

/** @param {import("../api.js").Heading} column */
function isNumber({ type }) {
  return kindOf(type) === "number";
}

/**
 * Returns a series for each column of numbers and each combination of labels, or null if the rows have no such form.
 * @param {import("../api.js").Rows} result
 * @returns {Chart | null}
 */
export function chartOf({ columns, rows }) {
  const split = mayHaveChart(columns) && rows.length > 0 && splitColumns(columns, rows);
  if (!split) {
    return null;
  }
  const x = split.keys.find((at) => isTemporal(kindOf(columns[at].type))) ?? split.keys[0];
  const labels = split.keys.filter((at) => at !== x);
  /** @type {Map<string, Series>} */
  const all = new Map();
  let skipped = 0;
  for (const row of rows) {
    for (const measure of split.measures) {
      const key = JSON.stringify([measure, ...labels.map((at) => row[at])]);
      const name = labels.length === 0 || split.measures.length > 1 ? [columns[measure].name] : [];
      const label = [...labels.map((at) => row[at] ?? "NULL"), ...name].join(", ");
      const series = all.get(key) ?? { label, measure, values: new Map() };
      all.set(key, series);
      const hasPlace = !isTemporal(kindOf(columns[x].type)) || Number.isFinite(millisecondsOf(row[x]));
      if (hasPlace && Number.isFinite(Number(row[measure] ?? Number.NaN))) {
        series.values.set(row[x], Number(row[measure]));
      } else if (row[measure] !== null) {
        skipped += 1;
      }
    }
  }
  const series = largest([...all.values()].filter(({ values }) => values.size > 0));
  const notes = [
    all.size > SERIES_MAX ? `The chart shows the largest ${SERIES_MAX} of ${number(all.size)} series.` : "",
    skipped ? `The chart omits ${counted(skipped, "value")} without a time or a finite number.` : "",
  ];
  const keys = [...new Set(rows.map((row) => row[x]))];
  return series.length ? { x: columns[x], keys, series, notes: notes.filter(Boolean) } : null;
}

/**
 * Divides the columns into keys, which tell the rows apart, and measures. An integer such as an HTTP status is a key
 * if the rows need it as one.
 * @param {import("../api.js").Heading[]} columns
 * @param {Row[]} rows
 */
function splitColumns(columns, rows) {
  const indexes = [...columns.keys()];
  const keys = indexes.filter((at) => !isNumber(columns[at]));
  const measures = indexes.filter((at) => isNumber(columns[at]));
  const areDistinct = () => new Set(rows.map((row) => JSON.stringify(keys.map((at) => row[at])))).size === rows.length;
  while (!areDistinct()) {
    if (measures.length < 2 || !rows.every((row) => Number.isInteger(Number(row[measures[0]])))) {
      return null;
    }
    keys.push(...measures.splice(0, 1));
  }
  return keys.length ? { keys, measures } : null;
}

/**
 * Returns the series with the largest values, in an order that keeps their colours from one run to the next.
 * @param {Series[]} series
 */
function largest(series) {
  const sizes = new Map(
    series.map((one) => [one, [...one.values.values()].reduce((sum, value) => sum + Math.abs(value), 0)]),
  );
  const ranked = series.toSorted((one, other) => (sizes.get(other) ?? 0) - (sizes.get(one) ?? 0));
  return ranked
    .slice(0, SERIES_MAX)
    .sort((one, other) => one.measure - other.measure || one.label.localeCompare(other.label));
}

/**
 * Returns the points of the time axis in order. After a point whose successor is missing comes one without a key, at
 * which every line has a gap.
 * @param {Chart} chart
 * @param {string} sql
 * @returns {{ ms: number, key?: string | null }[]}
 */
export function timeline({ keys }, sql) {
  const points = keys.map((key) => ({ ms: millisecondsOf(key), key })).filter(({ ms }) => Number.isFinite(ms));
  points.sort((one, other) => one.ms - other.ms);
  const distances = points.slice(1).map(({ ms }, at) => ms - points[at].ms);
  // Two points say nothing about the distance that is usual.
  const shortest = distances.length > 1 ? distances.reduce((least, distance) => Math.min(least, distance)) : 0;
  const step = bucketInSql(sql) ?? shortest;
  // Months and days with a change of the clock differ in length.
  return points.flatMap((point, at) =>
    distances[at] > step * 1.5 ? [point, { ms: point.ms + distances[at] / 2 }] : [point],
  );
}

/**
 * Returns the length of the time buckets, if the query names exactly one. The rows alone cannot show it: the minutes
 * 10:00, 10:30 and 11:00 look like three half hours without a gap.
 * @param {string} sql
 */
function bucketInSql(sql) {
  const calls = [
    ...sql.matchAll(/\b(?:date_trunc|time_bucket|date_bin)\s*\(\s*(?:interval\s*)?'?(\d*)'?\s*([a-z]+?)s?\b/gi),
  ];
  const lengths = new Set(calls.map(([, count, unit]) => Number(count || 1) * UNITS[unit.toLowerCase()]));
  return (lengths.size === 1 && [...lengths][0]) || null;
}
