// What the charts share. uPlot draws them on a canvas, which CSS does not reach, so they are redrawn when it changes.

import { element } from "../elements.js";
import { DAY, HOUR, MINUTE, SECOND } from "./times.js";

/** @typedef {(width: number) => { options: Omit<uPlot.Options, "width">, data: uPlot.AlignedData }} Build */

const FONT = "11px system-ui, sans-serif";

/** For each length of a step on the time axis: its label, and the labels where a year, month, day, hour or minute begins. */
const TIME_LABELS = [
  [365 * DAY, "{YYYY}", null, null, null, null, null, null, 1],
  [28 * DAY, "{YYYY}-{MM}", null, null, null, null, null, null, 1],
  [DAY, "{MMM} {D}", "\n{YYYY}", null, null, null, null, null, 1],
  [HOUR, "{HH}:{mm}", "\n{YYYY}-{MM}-{DD}", null, "\n{MMM} {D}", null, null, null, 1],
  [MINUTE, "{HH}:{mm}", "\n{YYYY}-{MM}-{DD}", null, "\n{MMM} {D}", null, null, null, 1],
  [SECOND, "{HH}:{mm}:{ss}", "\n{YYYY}-{MM}-{DD}", null, "\n{MMM} {D}", null, null, null, 1],
  [1, "{ss}.{fff}", "\n{YYYY}-{MM}-{DD} {HH}:{mm}", null, null, null, "\n{HH}:{mm}", null, 1],
];

/** A place on the page that has at most one chart. */
export class Canvas {
  /** @type {uPlot | null} */
  #plot = null;

  /** @type {Build | null} */
  #build = null;

  #place;

  #resizes = new ResizeObserver(() => this.#place.clientWidth !== this.#plot?.width && this.redraw());

  #lifetime = new AbortController();

  /** @param {HTMLElement} place */
  constructor(place) {
    this.#place = place;
    this.#resizes.observe(place);
    const { signal } = this.#lifetime;
    matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => this.redraw(), { signal });
  }

  /** Removes the listeners, which would keep the chart in memory after its place has left the page. */
  close() {
    this.show(null);
    this.#resizes.disconnect();
    this.#lifetime.abort();
  }

  /**
   * @param {Build | null} build
   * @param {string} description What a screen reader says.
   */
  show(build, description = "") {
    this.#build = build;
    this.#place.hidden = !build;
    this.#place.ariaLabel = description;
    this.redraw();
  }

  redraw() {
    this.#plot?.destroy();
    this.#plot = null;
    const width = this.#place.clientWidth;
    if (this.#build && width > 0) {
      const { options, data } = this.#build(width);
      this.#plot = new uPlot({ ...options, width }, data, this.#place);
    }
  }
}

/**
 * Returns the current value of a colour of the style sheet.
 * @param {string} name
 */
export function colour(name) {
  const probe = document.body.appendChild(element("span", {}));
  probe.style.color = `var(--${name})`;
  const { color } = getComputedStyle(probe);
  probe.remove();
  return color;
}

/** @returns {uPlot.Axis} */
export function axis() {
  const line = { stroke: colour("none"), width: 1 };
  return { stroke: colour("soft"), font: FONT, grid: line, ticks: { ...line, size: 3 }, gap: 3 };
}

/**
 * The options for an axis of milliseconds since 1970.
 * @param {boolean} isLocal
 */
export function timeAxis(isLocal) {
  /** @param {number} ms */
  const tzDate = (ms) => (isLocal ? new Date(ms) : uPlot.tzDate(new Date(ms), "Etc/UTC"));
  /** @type {uPlot.Axis} */
  const x = { ...axis(), values: TIME_LABELS, size: 36, space: 80, lineGap: 1.2 };
  return { ms: /** @type {const} */ (1), tzDate, x };
}

/**
 * An axis of numbers, as wide as its labels.
 * @returns {uPlot.Axis}
 */
export function valueAxis() {
  const format = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 4 });
  return {
    ...axis(),
    space: 22,
    values: (_, ticks) => ticks.map(format.format),
    size: (_, labels) => 14 + 7 * Math.max(3, ...(labels ?? []).map((label) => label.length)),
  };
}

/**
 * The range of a value axis always includes zero, so that lengths are proportional to values.
 * @type {uPlot.Range.Function}
 */
export function fromZero(_, least, most) {
  return least || most ? [Math.min(least, 0) * 1.05, Math.max(most, 0) * 1.05] : [0, 1];
}
