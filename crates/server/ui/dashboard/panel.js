// One view on a dashboard. Its result decides whether it is a number, a chart or a table.

import { element } from "../elements.js";
import { Canvas } from "../explore/canvas.js";
import { drawChartIn } from "../explore/chart.js";
import { kindOf } from "../explore/fields.js";
import { chartOf } from "../explore/series.js";
import { isConverted, millisecondsOf, shortClockText, showsLocalTime } from "../explore/times.js";
import { decoded, number, oneLine } from "../words.js";
import { TABLE_ROWS_MAX } from "./query.js";

/** A single row with more numbers is a table. */
const NUMBERS_MAX = 4;

/** No 64-bit integer is this large. */
const SCIENTIFIC_MIN = 1e20;

export class Panel {
  #link = element("a", { hidden: "" }, "Open as query");
  #problem = element("p", { role: "alert" });
  #body = element("div", { class: "result" });
  #notes = element("p", { class: "notes" });
  #scope = element("p", { class: "scope" });
  #plot = element("div", { role: "img", hidden: "" });
  #chart = {
    canvas: new Canvas(this.#plot),
    legend: element("div", { class: "series" }),
    note: element("p", { class: "notes" }),
  };

  /** What is drawn. An equal result is not drawn again, so that a selection and hidden series stay. */
  #drawn = "";

  /** @param {string} name */
  constructor(name) {
    this.name = name;
    const title = element(
      "div",
      { class: "title" },
      element("h3", { title: oneLine(name) }, oneLine(name)),
      this.#link,
    );
    const parts = [this.#problem, this.#plot, this.#chart.legend, this.#chart.note, this.#body, this.#notes];
    this.element = element("section", { class: "panel", "aria-busy": "true" }, title, ...parts, this.#scope);
  }

  /** @param {import("./query.js").Plan | null} plan */
  showPlan(plan) {
    this.#scope.textContent = plan?.scope ?? "";
    this.#link.hidden = !plan?.href;
    this.#link.setAttribute("href", plan?.href ?? "");
  }

  /** Dims the result, because it is that of another range or query. */
  expire() {
    this.element.ariaBusy = "true";
  }

  /** @param {string} message */
  showProblem(message) {
    if (message && this.element.ariaBusy === "true") {
      this.clear();
    }
    this.element.ariaBusy = "false";
    if (this.#problem.textContent !== oneLine(message)) {
      this.#problem.textContent = oneLine(message);
    }
  }

  /**
   * @param {import("../api.js").Rows} result
   * @param {string} sql The view's query.
   * @param {[number, number] | null} span
   */
  showResult(result, sql, span) {
    const chart = panelChart(result);
    const drawn = JSON.stringify([result, sql, showsLocalTime(), chart && span]);
    // A refresh waits while somebody copies a value.
    const selection = getSelection();
    const isSelected = selection?.type === "Range" && this.#body.contains(selection.anchorNode);
    const isKept = drawn === this.#drawn || (isSelected && this.element.ariaBusy === "false");
    this.showProblem("");
    if (isKept) {
      return;
    }
    this.#drawn = drawn;

    const { columns, rows, hasMore } = result;
    const areNumbers = columns.length <= NUMBERS_MAX && columns.every(({ type }) => kindOf(type) === "number");
    const shown = chart ? rows.length : Math.min(rows.length, TABLE_ROWS_MAX);
    const cut = hasMore || shown < rows.length ? [`Only the first ${number(shown)} rows are shown.`] : [];
    this.#notes.textContent = [...cut, ...(chart?.notes ?? [])].join(" ");
    drawChartIn(this.#chart, chart && { ...chart, span }, sql);

    if (chart) {
      this.#body.replaceChildren();
    } else if (rows.length === 0) {
      this.#body.replaceChildren(element("p", { class: "soft" }, "No rows."));
    } else if (rows.length === 1 && areNumbers) {
      this.#body.replaceChildren(figures(result));
    } else {
      this.#body.replaceChildren(table(result));
    }
    // The keyboard has to reach what scrolls.
    this.#body.tabIndex = this.#body.querySelector("table") ? 0 : -1;
  }

  /** Removes the result, so that it cannot pass for that of another range or query. */
  clear() {
    this.#drawn = "";
    drawChartIn(this.#chart, null, "");
    for (const part of [this.#body, this.#notes]) {
      part.replaceChildren();
    }
  }

  close() {
    this.#chart.canvas.close();
    this.element.remove();
  }
}

/**
 * A list of events, such as the slowest requests, would be a chart with a series for nearly each row. It stays a table.
 * @param {import("../api.js").Rows} result
 */
function panelChart(result) {
  const chart = chartOf(result);
  const sizes = chart?.series.map(({ values }) => values.size) ?? [];
  const meanSize = sizes.reduce((sum, size) => sum + size, 0) / sizes.length;
  return chart?.keys.length === 1 || meanSize >= 1.5 ? chart : null;
}

/** @param {import("../api.js").Rows} result */
function figures({ columns, rows: [row] }) {
  const pairs = columns.map(({ name }, at) => {
    const value = element("dd", { title: row[at] }, figureText(row[at]));
    return element("div", {}, element("dt", {}, oneLine(name)), value);
  });
  return element("dl", {}, ...pairs);
}

/**
 * A 64-bit integer keeps all its digits.
 * @param {string | null} value
 */
function figureText(value) {
  if (value === null || !Number.isFinite(Number(value))) {
    return value ?? "null";
  }
  if (Math.abs(Number(value)) >= SCIENTIFIC_MIN) {
    return Number(value).toPrecision(4);
  }
  const digits = Math.abs(Number(value)) < 1 ? { maximumSignificantDigits: 3 } : { maximumFractionDigits: 2 };
  return /^-?\d+$/.test(value) ? BigInt(value).toLocaleString("en-US") : Number(value).toLocaleString("en-US", digits);
}

/** @param {import("../api.js").Rows} result */
function table({ columns, rows }) {
  const headings = columns.map(({ name, type }) => element("th", { scope: "col", class: kindOf(type) }, oneLine(name)));
  const lines = rows
    .slice(0, TABLE_ROWS_MAX)
    .map((row) => element("tr", {}, ...columns.map((column, at) => cell(column, row[at]))));
  return element("table", {}, element("thead", {}, element("tr", {}, ...headings)), element("tbody", {}, ...lines));
}

/**
 * @param {import("../api.js").Heading} column
 * @param {string | null} value
 */
function cell({ name, type }, value) {
  const kind = kindOf(type);
  if (value === null) {
    return element("td", { class: `${kind} null` }, "null");
  }
  const ms = kind === "time" || kind === "local_time" ? millisecondsOf(value) : Number.NaN;
  const text = Number.isNaN(ms) ? oneLine(decoded(name, value)) : shortClockText(ms, isConverted(kind));
  return element("td", { class: kind, title: text }, text);
}
