// The tab with one trace, as a waterfall of its spans and their log lines.

import { addressWith, asOfInAddress, navigate, optionsInAddress } from "../address.js";
import { explain } from "../api.js";
import { button, element, find, write } from "../elements.js";
import { counted } from "../words.js";
import { closeRecord, showRecord } from "./record.js";
import { treeRows } from "./span_tree.js";
import { clockText, durationText, showsLocalTime } from "./times.js";
import { fetchTrace } from "./trace_data.js";

/**
 * @typedef {import("./span_tree.js").SpanRow} SpanRow
 * @typedef {import("./span_tree.js").LogRow} LogRow
 * @typedef {{ fromUs: number, lengthUs: number, services: string[] }} Scale
 */

/** Deeper spans are not indented further. */
const INDENTS_MAX = 12;

const SERVICE_COLOURS = 8;

let running = new AbortController();

/** @type {{ id: string, asOf: string | null, trace: import("./trace_data.js").Trace | null } | null} */
let current = null;

export function forgetTrace() {
  running.abort();
  current = null;
  find("#waterfall").replaceChildren();
}

/**
 * Loads the trace in the address, unless it is shown already.
 * @param {import("../api.js").Stream} stream
 * @param {import("../api.js").Listing} listing
 */
export async function drawTrace(stream, listing) {
  const id = optionsInAddress().get("trace") ?? "";
  const asOf = asOfInAddress();
  if (current?.id === id && current.asOf === asOf) {
    return;
  }
  forgetTrace();
  running = new AbortController();
  const { signal } = running;
  current = { id, asOf, trace: null };
  write("#trace h2", `Trace ${id}`);
  // The link that was followed is hidden now, and would take the focus with it.
  find("#trace h2").focus();
  write("#trace .notes", "");
  write("#trace-summary", "Loading…");
  try {
    current.trace = await fetchTrace(id, stream, listing, signal);
    drawWaterfall(current.trace);
    redrawTrace();
  } catch (error) {
    if (!signal.aborted) {
      write("#trace-summary", explain(error));
    }
  }
}

/** Opens the span or log line that the address names. */
export function redrawTrace() {
  const options = optionsInAddress();
  const stream = current?.trace?.streams.find(({ name }) => name === options.get("of"));
  const record = options.get("row");
  // The events of a span are in its record too, and come after it.
  const rows = [...find("#waterfall").querySelectorAll("button")];
  const open = rows.find(({ dataset }) => dataset.of === stream?.name && dataset.row === record);
  for (const row of rows) {
    row.classList.toggle("open", row === open);
  }
  if (stream && record !== null) {
    showRecord(stream, record, null);
    find("#waterfall").querySelector(".open")?.scrollIntoView({ block: "nearest" });
  } else {
    closeRecord();
  }
}

/** @param {import("./trace_data.js").Trace} trace */
function drawWaterfall(trace) {
  const rows = treeRows(trace);
  const spans = rows.filter((row) => "span" in row);
  const searched = trace.streams.map(({ name }) => name).sort();
  const missing = `No span of this trace is in ${searched.join(", ") || "a stream with a column trace_id"}.`;
  write("#trace .notes", [...(spans.length ? [] : [missing]), ...trace.notes].join(" "));
  const timed = spans.length
    ? spans.map(({ span }) => span)
    : trace.logs.filter(({ startUs }) => !Number.isNaN(startUs));
  const fromUs = timed.reduce((first, { startUs }) => Math.min(first, startUs), timed[0]?.startUs ?? 0);
  const ends = timed.map((item) => item.startUs - fromUs + ("durationUs" in item ? item.durationUs : 0));
  const lengthUs = ends.reduce((last, end) => Math.max(last, end), 0);
  const scale = { fromUs, lengthUs, services: [...new Set(spans.map(({ span }) => span.service))] };
  const [slowest] = spans.toSorted((one, other) => other.selfUs - one.selfUs);
  const errors = spans.filter(({ span }) => span.isError).length;
  const facts = [
    timed.length ? `${clockText(fromUs / 1000, showsLocalTime())} ${showsLocalTime() ? "local time" : "UTC"}` : "",
    spans.length ? durationText(lengthUs / 1000) : "",
    counted(spans.length, "span") + (errors ? `, ${errors} with an error` : ""),
    counted(trace.logs.filter(({ isEvent }) => !isEvent).length, "log line"),
  ];
  const jump = slowest && `Slowest span: ${slowest.span.name} (${durationText(slowest.selfUs / 1000)} of self time)`;
  const link = slowest
    ? [element("a", { href: addressWith({ row: slowest.span.record, of: slowest.span.stream }) }, jump)]
    : [];
  find("#trace-summary").replaceChildren(element("span", {}, facts.filter(Boolean).join(" · ")), ...link);
  const ticks = [0, 0.25, 0.5, 0.75, 1].map((part) =>
    element("span", {}, part ? durationText((lengthUs * part) / 1000) : "0"),
  );
  const ruler = element("div", { class: "ruler" }, element("span", { class: "track" }, ...ticks));
  const lines = rows.map((row) => ("span" in row ? spanLine(row, scale, row === slowest) : logLine(row, scale)));
  find("#waterfall").replaceChildren(...(rows.length ? [ruler] : []), ...lines);
}

/**
 * @param {SpanRow} row
 * @param {Scale} scale
 * @param {boolean} isSlowest
 */
function spanLine({ span, depth, isOrphan }, scale, isSlowest) {
  const bar = mark("bar", span.startUs, scale);
  bar.style.width = `${(span.durationUs / (scale.lengthUs || 1)) * 100}%`;
  bar.style.background = `var(--series-${scale.services.indexOf(span.service) % SERVICE_COLOURS})`;
  const tags = [span.isError && "error", isSlowest && "slowest", isOrphan && "parent missing"].flatMap((tag) =>
    tag ? [" ", element("span", { class: tag === "error" ? "tag care" : "tag" }, tag)] : [],
  );
  const label = [element("span", { class: "soft" }, span.service), " ", span.name, ...tags];
  return line(span, depth, { class: "span" }, label, durationText(span.durationUs / 1000), bar);
}

/**
 * @param {LogRow} row
 * @param {Scale} scale
 */
function logLine({ log, depth }, scale) {
  const offsetUs = log.startUs - scale.fromUs;
  // A line from before or after the spans has no place on their scale.
  const dot = offsetUs >= 0 && offsetUs <= scale.lengthUs ? mark("dot", log.startUs, scale) : "";
  const level = log.level === "other" ? [] : [element("span", { class: "severity" }, log.level), " "];
  const offset = Number.isNaN(offsetUs) ? "" : `at ${durationText(offsetUs / 1000)}`;
  return line(log, depth, { class: "log", "data-level": log.level }, [...level, log.text], offset, dot);
}

/**
 * @param {string} kind
 * @param {number} startUs
 * @param {Scale} scale
 */
function mark(kind, startUs, { fromUs, lengthUs }) {
  const made = element("span", { class: kind });
  made.style.left = `${((startUs - fromUs) / (lengthUs || 1)) * 100}%`;
  return made;
}

/**
 * @param {import("./trace_data.js").Item} item
 * @param {number} depth
 * @param {import("../elements.js").Attributes} attributes
 * @param {(Node | string)[]} label
 * @param {string} time
 * @param {Node | string} drawing
 */
function line({ stream, record }, depth, attributes, label, time, drawing) {
  const open = () => navigate({ row: record, of: stream }, optionsInAddress().has("row") ? "replace" : "push");
  const name = element("span", { class: "name" }, ...label);
  name.style.setProperty("--depth", String(Math.min(depth, INDENTS_MAX)));
  const made = button("", open, { ...attributes, "data-of": stream, "data-row": record });
  made.append(name, element("span", { class: "duration" }, time), element("span", { class: "track" }, drawing));
  return made;
}
