// The chart of a typed query or a panel: lines over time, or bars for categories.

import { find } from "../elements.js";
import { counted, number, oneLine } from "../words.js";
import { axis, Canvas, colour, fromZero, timeAxis, valueAxis } from "./canvas.js";
import { isTemporal, kindOf } from "./fields.js";
import { levelNamed } from "./levels.js";
import { timeline } from "./series.js";
import { isConverted, shortClockText } from "./times.js";

/**
 * @typedef {import("./series.js").Chart} Chart
 * @typedef {{ canvas: Canvas, legend: HTMLElement, note: HTMLElement }} ChartPlace
 */

const HEIGHT = 220;

/** The pixels that a category needs for its slanted label, and that each of its bars needs. */
const [CATEGORY_WIDTH_MIN, BAR_WIDTH_MIN] = [18, 4];

const LABEL_LENGTH_MAX = 16;
const LETTER_WIDTH = 6.5;

/** @type {ChartPlace} */
const explorer = { canvas: new Canvas(find("#chart")), legend: find("#chart-legend"), note: find("#chart-note") };

/**
 * @param {Chart | null} chart
 * @param {string} sql
 */
export function drawChart(chart, sql) {
  drawChartIn(explorer, chart, sql);
}

/**
 * @param {ChartPlace} place
 * @param {Chart | null} chart
 * @param {string} sql
 */
export function drawChartIn(place, chart, sql) {
  place.legend.replaceChildren();
  place.note.replaceChildren();
  if (!chart) {
    place.canvas.show(null);
    return;
  }
  const hasTimes = isTemporal(kindOf(chart.x.type));
  const description = `${hasTimes ? "Lines" : "Bars"} by ${chart.x.name}: ${chart.series.map(({ label }) => label).join("; ")}`;
  place.canvas.show(hasTimes ? () => lines(place, chart, sql) : (width) => bars(place, chart, width), description);
}

/**
 * @param {HTMLElement} place
 * @returns {uPlot.Legend}
 */
function legendIn(place) {
  return { mount: (_, legend) => place.replaceChildren(legend) };
}

/** @type {uPlot.Series.Value} */
const valueText = (_, value) => value?.toLocaleString("en-US", { maximumSignificantDigits: 12 }) ?? "";

/**
 * Series of severities have the colours of the histogram.
 * @param {Chart} chart
 * @param {number} at
 */
function seriesColour({ series }, at) {
  const levels = series.map(({ label }) => levelNamed(label));
  const areLevels = !levels.includes("other") && new Set(levels).size === levels.length;
  return colour(areLevels ? levels[at] : `series-${at}`);
}

/**
 * @param {ChartPlace} place
 * @param {Chart} chart
 * @param {string} sql
 * @returns {ReturnType<import("./canvas.js").Build>}
 */
function lines({ legend }, chart, sql) {
  const isLocal = isConverted(kindOf(chart.x.type));
  const { x, ...timeOptions } = timeAxis(isLocal);
  const points = timeline(chart, sql);
  const values = chart.series.map(({ values }) => points.map(({ key }) => (key ? (values.get(key) ?? null) : null)));
  /** @type {uPlot.Series[]} */
  const series = chart.series.map(({ label }, at) => {
    // A value between two gaps has no line, so it needs a dot however dense the chart is.
    const alone = [...points.keys()].filter((index) =>
      [-1, 1].every((side) => (values[at][index + side] ?? null) === null),
    );
    const stroke = seriesColour(chart, at);
    /** @type {uPlot.Series.Points} */
    const dots = { size: 5, fill: stroke, filter: (_plot, _series, showsAll) => (showsAll ? null : alone) };
    return { label: oneLine(label), stroke, width: 1.5, value: valueText, points: dots };
  });
  const ends = [points[0].ms, points[points.length - 1].ms, ...(chart.span ?? [])];
  const [first, last] = [Math.min(...ends), Math.max(...ends)];
  const margin = (last - first) / 100 || 60_000;
  return {
    data: [points.map(({ ms }) => ms), ...values],
    options: {
      ...timeOptions,
      height: HEIGHT,
      scales: { x: { range: [first - margin, last + margin] }, y: { range: fromZero } },
      axes: [x, valueAxis()],
      series: [
        {
          label: chart.x.name,
          value: (_plot, ms, _series, at) => (at !== null && points[at].key ? shortClockText(ms, isLocal) : ""),
        },
        ...series,
      ],
      legend: legendIn(legend),
      cursor: { y: false, drag: { x: false } },
    },
  };
}

/**
 * @param {ChartPlace} place
 * @param {Chart} chart
 * @param {number} width
 * @returns {ReturnType<import("./canvas.js").Build>}
 */
function bars({ legend, note }, chart, width) {
  const count = chart.series.length;
  const plotWidth = width - 80;
  const keys = chart.keys.slice(
    0,
    Math.max(Math.floor(plotWidth / Math.max(CATEGORY_WIDTH_MIN, count * BAR_WIDTH_MIN)), 1),
  );
  const total = counted(chart.keys.length, "category", "categories");
  note.textContent =
    keys.length < chart.keys.length ? `The chart shows the first ${number(keys.length)} of ${total}.` : "";
  const names = keys.map((key) => oneLine(key ?? "NULL"));
  const labels = names.map((name) =>
    (name.length > LABEL_LENGTH_MAX ? `${name.slice(0, LABEL_LENGTH_MAX - 1)}…` : name).replaceAll(/\s/g, " "),
  );
  const labelWidth = Math.max(...labels.map((label) => label.length)) * LETTER_WIDTH;
  const isSlanted = labelWidth + 8 > plotWidth / keys.length;
  const places = [...keys.keys()];
  const barWidth = Math.min(0.8, (keys.length * count) / 16) / count;
  /** @type {uPlot.Series[]} */
  const series = chart.series.map(({ label }, at) => {
    const lefts = places.map((place) => place + (at - count / 2) * barWidth);
    const layout = {
      x0: { unit: 1, values: () => lefts },
      size: { unit: 1, values: () => places.map(() => barWidth) },
    };
    const paths = uPlot.paths.bars?.({ disp: layout });
    return {
      label: oneLine(label),
      fill: seriesColour(chart, at),
      width: 0,
      value: valueText,
      paths,
      points: { show: false },
    };
  });
  const x = { ...axis(), grid: { show: false }, splits: places, values: labels, space: 1 };
  return {
    data: [places, ...chart.series.map(({ values }) => keys.map((key) => values.get(key) ?? null))],
    options: {
      height: HEIGHT,
      scales: { x: { time: false, range: [-0.5, keys.length - 0.5] }, y: { range: fromZero } },
      axes: [isSlanted ? { ...x, rotate: 60, size: labelWidth * 0.87 + 16 } : { ...x, size: 24 }, valueAxis()],
      series: [{ label: chart.x.name, value: (_, place) => names[place] ?? "" }, ...series],
      legend: legendIn(legend),
      cursor: { y: false, points: { show: false }, drag: { x: false } },
    },
  };
}
