// The histogram of a search's matches by event time and severity. Dragging or clicking zooms in.

import { navigate, optionsInAddress } from "../address.js";
import { firstRows } from "../api.js";
import { button, find } from "../elements.js";
import { tableOf } from "../sql.js";
import { counted, number } from "../words.js";
import { Canvas, colour, fromZero, timeAxis, valueAxis } from "./canvas.js";
import { levelOf, severityFields } from "./levels.js";
import { fixedRange } from "./range.js";
import { DAY, durationText, HOUR, isConverted, MINUTE, SECOND, shortClockText } from "./times.js";
import { termFor, withTerm } from "./tokens.js";

/**
 * @typedef {import("./levels.js").Level} Level
 * @typedef {{ startMs: number, stepMs: number, count: number }} Buckets
 * @typedef {object} Histogram
 * @property {Buckets} buckets
 * @property {Map<Level, number[]>} levels The rows in each bucket, for the levels that have any.
 * @property {number} total All matches, also those that no bucket has.
 * @property {string[]} notes
 * @property {import("./fields.js").Field} time
 * @property {import("./fields.js").Field | undefined} level The field by which the legend filters.
 */

const BUCKETS_MAX = 100;

/** Up to this many buckets after a range are counted by themselves. The SQL changes when the range has passed them. */
const LATER_BUCKETS_MAX = 200;

/** Above this, a column that is named like a severity has too many values to be one. */
const GROUPS_MAX = 5000;

/** The server's time is a few seconds old when a query runs. */
const CLOCK_AGE_MS = 5 * SECOND;

/** Go's zero time and Unix's, which programs write when they have no time. They would flatten the histogram. */
const ZERO_TIMES_MS = [Date.parse("0001-01-01T00:00:00Z"), 0];

const STEPS = [
  ...[1, 2, 5, 10, 20, 50, 100, 200, 500],
  ...[SECOND, MINUTE].flatMap((unit) => [1, 2, 5, 10, 15, 30].map((count) => count * unit)),
  ...[1, 2, 3, 6, 12].map((count) => count * HOUR),
  ...[1, 2, 7, 14, 30, 90].map((count) => count * DAY),
];

/** From the bottom of a bar to its top. Errors share a baseline, so that they can be compared. @type {Level[]} */
const STACK = ["error", "warning", "info", "debug", "other"];

const canvas = new Canvas(find("#histogram"));

/**
 * Returns null for a search that has no time range.
 * @param {import("../api.js").Stream} stream
 * @param {import("./search.js").Search} search
 * @param {number} nowMs The server's time.
 * @param {AbortSignal} signal
 * @returns {Promise<Histogram | null>}
 */
export async function fetchHistogram(stream, { table, fields, matches }, nowMs, signal) {
  if (!table?.range) {
    return null;
  }
  const { time, range } = table;
  const buckets = bucketsOf(await boundsOf(stream, time, range, nowMs, signal));
  const { bucket, first } = bucketSql(time, buckets, range.type === "recent");
  /** @param {string[]} keys */
  const countBy = (...keys) =>
    firstRows(`SELECT count(*), ${keys.join(", ")} ${matches} GROUP BY ALL`, GROUPS_MAX, signal);
  const severities = severityFields(fields);
  const bySeverity = await countBy(bucket, ...severities.map(({ sql }) => sql));
  const { rows } = bySeverity.hasMore ? await countBy(bucket) : bySeverity;

  /** @type {Map<Level, number[]>} */
  const levels = new Map();
  let [total, untimed, earlier, later] = [0, 0, 0, 0];
  for (const [count, index, ...values] of rows) {
    const at = Number(index) - first;
    total += Number(count);
    if (index === null) {
      untimed += Number(count);
    } else if (at < -BUCKETS_MAX) {
      earlier += Number(count);
    } else if (at >= buckets.count) {
      later += Number(count);
    } else {
      const level = levelOf(severities, values);
      const counts = levels.get(level) ?? Array(buckets.count).fill(0);
      counts[Math.max(at, 0)] += Number(count);
      levels.set(level, counts);
    }
  }
  const notes = [
    untimed ? `The histogram omits ${counted(untimed, "row")} without ${time.name}.` : "",
    earlier ? `The histogram omits ${counted(earlier, "row")} with an earlier ${time.name}.` : "",
    later ? `The histogram omits ${counted(later, "row")} with a later ${time.name}.` : "",
  ];
  return {
    buckets,
    levels,
    total,
    notes: notes.filter(Boolean),
    time,
    level: fields.find(({ role }) => role === "level"),
  };
}

/**
 * Returns the SQL for a row's bucket, and the number of the first one. Buckets are counted from a fixed origin, so that
 * the SQL stays the same while the range moves, and the server finds its counts in the cache.
 * @param {import("./fields.js").Field} time
 * @param {Buckets} buckets
 * @param {boolean} isOpen Whether the range has no end. Far later rows then share one bucket.
 */
function bucketSql(time, { startMs, stepMs, count }, isOpen) {
  // Division rounds towards zero, so no row may precede the origin.
  const first = Math.ceil((startMs - ZERO_TIMES_MS[0]) / stepMs);
  const index = `(epoch_ms(${time.sql}) + ${first * stepMs - startMs}) // ${stepMs}`;
  const last = Math.ceil((first + count) / LATER_BUCKETS_MAX) * LATER_BUCKETS_MAX;
  return { bucket: isOpen ? `least(${index}, ${last})` : index, first };
}

/**
 * @param {import("../api.js").Stream} stream
 * @param {import("./fields.js").Field} time
 * @param {import("./range.js").Range} range
 * @param {number} nowMs
 * @param {AbortSignal} signal
 */
async function boundsOf(stream, time, range, nowMs, signal) {
  if (range.type === "fixed") {
    return [range.fromMs, range.toMs];
  }
  if (range.type === "recent") {
    return [nowMs - range.lengthMs, nowMs + CLOCK_AGE_MS];
  }
  const sql = `SELECT epoch_ms(min(${time.sql})), epoch_ms(max(${time.sql})) FROM ${tableOf(stream)}`;
  /** @param {string} where */
  const extremes = async (where) => (await firstRows(sql + where, 1, signal)).rows[0].map((ms) => Number(ms ?? nowMs));
  const all = await extremes("");
  const [first, last] = ZERO_TIMES_MS.includes(all[0])
    ? await extremes(` WHERE epoch_ms(${time.sql}) NOT IN (${ZERO_TIMES_MS})`)
    : all;
  // Records that arrive between this query and the next should find a bucket.
  const end = Math.abs(nowMs - last) < MINUTE ? Math.max(last + 1, nowMs + CLOCK_AGE_MS) : last + 1;
  return [Math.min(first, end - MINUTE), end];
}

/**
 * @param {number[]} bounds
 * @returns {Buckets}
 */
function bucketsOf([fromMs, toMs]) {
  const shortest = (toMs - fromMs) / BUCKETS_MAX;
  const stepMs = STEPS.find((step) => step >= shortest) ?? Math.ceil(shortest / (365 * DAY)) * 365 * DAY;
  const startMs = Math.floor(fromMs / stepMs) * stepMs;
  return { startMs, stepMs, count: Math.ceil((toMs - startMs) / stepMs) };
}

/** @param {Histogram | null} histogram */
export function drawHistogram(histogram) {
  find("#legend").replaceChildren();
  if (!histogram) {
    canvas.show(null);
    return;
  }
  const { buckets, total, time } = histogram;
  const [from, to] = [0, buckets.count].map((index) => shortClockText(edge(buckets, index), isConverted(time.kind)));
  const description = `${counted(total, "row")} by ${time.name} from ${from} to ${to}, in bars of ${durationText(buckets.stepMs)}`;
  canvas.show(() => chartOf(histogram), description);
}

/**
 * @param {Buckets} buckets
 * @param {number} index
 */
function edge({ startMs, stepMs }, index) {
  return startMs + index * stepMs;
}

/**
 * @param {Histogram} histogram
 * @returns {ReturnType<import("./canvas.js").Build>}
 */
function chartOf({ buckets, levels, time, level: levelField }) {
  const isLocal = isConverted(time.kind);
  const { x, ...timeOptions } = timeAxis(isLocal);
  const starts = Array.from({ length: buckets.count }, (_, index) => edge(buckets, index));
  const stack = STACK.flatMap((level) => (levels.has(level) ? [{ level, counts: levels.get(level) ?? [] }] : []));
  // Each series is as high as all up to it, and is drawn before the lower ones.
  const tops = stack.map((_, height) =>
    starts.map((_, at) => sum(stack.slice(0, height + 1).map(({ counts }) => counts[at]))),
  );
  /** @type {uPlot.Series[]} */
  const series = stack.map(({ level, counts }) => ({
    label: stack.length === 1 && level === "other" ? "rows" : level,
    fill: colour(stack.length === 1 && level === "other" ? "here" : level),
    width: 0,
    paths: uPlot.paths.bars?.({ align: 1, size: [0.9, Number.POSITIVE_INFINITY] }),
    points: { show: false },
    value: (_plot, _top, _series, at) => number(at === null ? sum(counts) : counts[at]),
  }));
  /** @param {uPlot} plot @param {number} left */
  const position = (plot, left) => (plot.posToVal(left, "x") - buckets.startMs) / buckets.stepMs;
  /** @param {number} index */
  const clamped = (index) => Math.min(Math.max(index, 0), buckets.count - 1);
  /** @param {uPlot} plot @param {number} left @param {number} right */
  const zoom = (plot, left, right) => {
    const [first, last] = [left, right].map((side) => clamped(Math.floor(position(plot, side))));
    navigate(fixedRange(edge(buckets, first), edge(buckets, last + 1)));
  };
  const step = durationText(buckets.stepMs);
  return {
    data: [starts, ...tops.reverse()],
    options: {
      ...timeOptions,
      height: 104,
      padding: [6, 24, 0, 0],
      scales: { x: { range: [starts[0], edge(buckets, buckets.count)] }, y: { range: fromZero } },
      axes: [x, { ...valueAxis(), incrs: [1, 2, 5].flatMap(powersOfTen).sort((one, other) => one - other) }],
      series: [
        {
          label: "bars",
          value: (_, ms) => (ms === null ? `of ${step}` : `of ${step}, this one from ${shortClockText(ms, isLocal)}`),
        },
        ...series.reverse(),
      ],
      legend: { mount: (_, legend) => showLegend(legend, levelField) },
      cursor: {
        y: false,
        // Hiding one series of a stack would misplace the others.
        bind: { click: (_plot, target, handler) => (target.closest(".u-legend") ? null : handler) },
        points: { show: false },
        drag: { x: true, setScale: false, dist: 4 },
        dataIdx: (plot) => clamped(Math.floor(position(plot, plot.cursor.left ?? 0))),
      },
      hooks: {
        setSelect: [(plot) => plot.select.width && zoom(plot, plot.select.left, plot.select.left + plot.select.width)],
        ready: [(plot) => plot.over.addEventListener("click", ({ offsetX }) => zoom(plot, offsetX, offsetX))],
      },
    },
  };
}

/**
 * Shows the legend, in which each level is a button that narrows the search.
 * @param {HTMLElement} legend
 * @param {import("./fields.js").Field | undefined} field
 */
function showLegend(legend, field) {
  find("#legend").replaceChildren(legend);
  // uPlot mounts the legend before it adds the series.
  queueMicrotask(() => {
    for (const label of legend.querySelectorAll(".u-label")) {
      const level = STACK.find((known) => known === label.textContent);
      if (field && level) {
        const term = termFor(field, level, "keep");
        const keep = () => navigate({ q: withTerm(optionsInAddress().get("q") ?? "", term), row: null });
        label.replaceChildren(button(level, keep, { title: "Keep the rows with this level" }));
      }
    }
  });
}

/** @param {number[]} counts */
function sum(counts) {
  return counts.reduce((all, count) => all + count, 0);
}

/** The axis counts rows, so its steps are integers. @param {number} factor */
function powersOfTen(factor) {
  return Array.from({ length: 13 }, (_, power) => factor * 10 ** power);
}
