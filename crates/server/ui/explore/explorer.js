// The tab with the rows of a stream. It runs the search in the address, and again while the live tail is on.

import { addressOf, asOfInAddress, navigate, optionsInAddress } from "../address.js";
import { explain } from "../api.js";
import { find, write } from "../elements.js";
import { readsOnly } from "../sql.js";
import { fetchNowMs, seenAtMs, showLink, viewTimeMs } from "./as_of.js";
import { drawChart } from "./chart.js";
import { drawControls, drawOptions, offerFields, typedTerms } from "./controls.js";
import { editedSql, pointAt, showSql } from "./editor.js";
import { drawFields, forgetFields, refreshFields } from "./field_list.js";
import { fieldsOfStream } from "./fields.js";
import { drawHistogram, fetchHistogram } from "./histogram.js";
import { drawLive, pauseReason, toggleLive } from "./live.js";
import { showOtherStreams } from "./other_streams.js";
import { rememberQuery } from "./recent.js";
import { closeRecord, showRecord, showResultRow } from "./record.js";
import { downloadCsv, fetchMisdated, fetchRows, prepareTableSearch, prepareTypedSearch } from "./results.js";
import { drawRows, markRow } from "./rows.js";
import { searchKey } from "./search.js";
import { drawSummary } from "./summary.js";
import { MINUTE, showsLocalTime } from "./times.js";
import { showPatterns } from "./top_values.js";

/** A larger table opens with its last hour, and a smaller one with all its rows. */
const SMALL_TABLE_ROWS = 1_000_000;

/** After a run, the live tail waits this many times as long as it took, which leaves the engines to other queries. */
const REST_FACTOR = 3;

/**
 * @typedef {object} State
 * @property {import("../api.js").Stream} stream
 * @property {number} nowMs The server's time.
 * @property {string} defaultRange
 * @property {string} key The options of the last run.
 * @property {string} version What the table had at the last run.
 * @property {number} restsUntil
 * @property {boolean} isLocal Whether the results are drawn in local time.
 * @property {import("./results.js").Results | null} results
 * @property {number} [seenMs] The server's time when the results were read.
 * @property {boolean} [isOutdated] Whether the results are those of an earlier search.
 */

/** @type {State | null} */
let state = null;

/** @type {AbortController | null} */
let running = null;

/**
 * Takes the latest state of the stream in the address.
 * @param {import("../api.js").Stream} stream
 * @param {number} nowMs
 */
export function drawExplorer(stream, nowMs) {
  const defaultRange = (stream.rows ?? Number.POSITIVE_INFINITY) > SMALL_TABLE_ROWS ? "1h" : "all";
  state ??= { stream, nowMs, defaultRange, key: "", version: "", restsUntil: 0, isLocal: false, results: null };
  Object.assign(state, { stream, nowMs });
  // The histogram is not redrawn under the pointer, where it may be dragged.
  const isAtRest = running || performance.now() < state.restsUntil || find("#histogram").matches(":active");
  if (state.key !== searchKey(optionsInAddress())) {
    run(state, "new");
  } else if (state.version !== versionOf(state) && !isAtRest && pauseReason() === null) {
    run(state, "refresh");
  }
}

/** Shows what has changed in the address without changing the search. */
export function redrawExplorer() {
  if (state?.results && !state.isOutdated) {
    if (state.isLocal !== showsLocalTime()) {
      drawControls(state.results.search);
      drawResults(state);
    }
    drawOpenRow(state)?.scrollIntoView({ block: "nearest" });
  }
}

/** Ends the queries and drops the rows, because the page has left the stream. */
export function forgetExplorer() {
  running?.abort();
  closeRecord();
  forgetFields();
  if (state) {
    state.results = null;
    drawResults(state);
  }
  state = null;
}

/**
 * Changes with the table, and with the minute while the range moves with the clock.
 * @param {State} current
 */
function versionOf({ stream, nowMs, results }) {
  const isMoving = !results || results.search.table?.range?.type === "recent";
  const minute = isMoving ? Math.floor(nowMs / MINUTE) : 0;
  return JSON.stringify([stream.next, stream.rows, stream.columns, stream.pins, minute]);
}

/**
 * Does some work until it ends or is cancelled, and says why it has failed.
 * @param {(signal: AbortSignal) => Promise<void>} work
 * @param {boolean} isQuiet Whether the work is not shown as running, because the user has not asked for it.
 */
async function cancellable(work, isQuiet = false) {
  running?.abort();
  const mine = new AbortController();
  running = mine;
  find("#query").ariaBusy = String(!isQuiet);
  const failure = await work(mine.signal).catch((error) => error);
  if (running === mine) {
    running = null;
    find("#query").ariaBusy = "false";
    write("#query [role=alert]", mine.signal.aborted ? "The query was cancelled." : failure ? explain(failure) : "");
    pointAt(failure);
    // One of two queries may still be running.
    mine.abort();
  }
}

/**
 * @param {State} current
 * @param {"new" | "refresh"} cause
 */
async function run(current, cause) {
  const [options, startedAt] = [optionsInAddress(), performance.now()];
  [current.key, current.version] = [searchKey(options), versionOf(current)];
  if (cause === "new") {
    current.isOutdated = true;
    drawOptions(options);
    // These names serve if the search fails.
    offerFields(fieldsOfStream(current.stream));
    // A record stays open while, for example, a column is added. A typed query's row is only a position.
    if (!options.has("row") || options.has("sql")) {
      closeRecord();
    }
    if (options.has("sql")) {
      showSql(options.get("sql") ?? "", current.stream, true);
    }
  }
  await cancellable(async (signal) => {
    try {
      await load(current, options, cause, signal);
    } catch (error) {
      // Rows of an earlier search must not pass for this one's. If only the histogram has failed, its rows stay.
      if (running?.signal === signal) {
        current.results = current.results && !current.isOutdated ? { ...current.results, histogram: null } : null;
        drawResults(current);
      }
      throw error;
    }
  }, cause === "refresh");
  current.restsUntil = performance.now() + (performance.now() - startedAt) * REST_FACTOR;
}

/**
 * Shows the rows as soon as they arrive. The old histogram keeps its place until the new one follows.
 * @param {State} current
 * @param {URLSearchParams} options
 * @param {"new" | "refresh"} cause
 * @param {AbortSignal} signal
 */
async function load(current, options, cause, signal) {
  const { stream } = current;
  const nowMs = viewTimeMs(current.nowMs);
  const isTyped = options.has("sql");
  const search = isTyped
    ? await prepareTypedSearch(stream, options, signal)
    : await prepareTableSearch(stream, options, current.defaultRange, signal);
  if (cause === "new" || editedSql() === null) {
    showSql(search.sql, stream, isTyped);
  }
  drawControls(search);
  drawLive();

  const startedMs = await fetchNowMs(signal);
  const [rows, histogram] = [fetchRows(stream, search, signal), fetchHistogram(stream, search, nowMs, signal)];
  // If the rows fail, nothing else awaits the histogram.
  histogram.catch(() => {});
  const results = await rows;
  // The user may have started to read while the live tail fetched these rows.
  if (cause === "refresh" && pauseReason() !== null) {
    current.version = "";
    return;
  }
  results.histogram = current.isOutdated ? null : (current.results?.histogram ?? null);
  results.misdated = current.isOutdated ? null : (current.results?.misdated ?? null);
  current.seenMs = seenAtMs(results, startedMs);
  showRows(current, results);
  if (cause === "new") {
    rememberQuery(stream.name, options);
    refreshFields();
  }

  results.histogram = await histogram;
  drawHistogram(results.histogram);
  drawSummary(results);
  results.misdated = await fetchMisdated(search, signal);
  drawSummary(results);
}

/**
 * @param {State} current
 * @param {import("./results.js").Results} results
 */
function showRows(current, results) {
  const isNew = current.isOutdated;
  Object.assign(current, { results, isOutdated: false, isLocal: showsLocalTime() });
  drawRows(results);
  drawFields(current.stream, results);
  offerFields(results.search.table ? results.search.fields : results.columns);
  drawChart(results.chart, results.search.sql);
  drawSummary(results);
  if (isNew) {
    find("#rows").scrollTop = 0;
    const anchor = markRow("anchor", indexOfRecord(results, optionsInAddress().get("around")));
    (drawOpenRow(current) ?? anchor)?.scrollIntoView({ block: anchor ? "center" : "nearest" });
  }
}

/** @param {State} current */
function drawResults(current) {
  const { results } = current;
  current.isLocal = showsLocalTime();
  drawRows(results);
  drawFields(current.stream, results);
  drawChart(results?.chart ?? null, results?.search.sql ?? "");
  drawHistogram(results?.histogram ?? null);
  drawSummary(results);
  markRow("anchor", results ? indexOfRecord(results, optionsInAddress().get("around")) : -1);
}

/**
 * @param {import("./results.js").Results} results
 * @param {number} index
 */
function recordAt({ columns, rows }, index) {
  return rows[index][columns.findIndex(({ name }) => name === "_record")] ?? null;
}

/**
 * @param {import("./results.js").Results} results
 * @param {string | null} record
 */
function indexOfRecord(results, record) {
  return record === null ? -1 : results.rows.findIndex((_, index) => recordAt(results, index) === record);
}

/**
 * Returns the index of the open row, or -1. The address has its record, or for a typed query its position from 1.
 * @param {import("./results.js").Results} results
 */
function openIndex(results) {
  const row = optionsInAddress().get("row");
  const index = results.search.table ? indexOfRecord(results, row) : Number(row) - 1;
  return results.rows[index] ? index : -1;
}

/**
 * Opens or closes the record panel, and returns the open row of the table.
 * @param {State} current
 */
function drawOpenRow({ stream, results }) {
  const options = optionsInAddress();
  // The panel belongs to the tab that is shown.
  if (!results || find("#query").hidden) {
    return undefined;
  }
  const [row, index] = [options.get("row"), openIndex(results)];
  if (row !== null && results.search.table) {
    showRecord(stream, row, results.search);
  } else if (index >= 0) {
    const record = readsOnly(options.get("sql") ?? "", stream) ? recordAt(results, index) : null;
    showResultRow(
      results,
      index,
      record && addressOf(stream.name, { q: `_record=${record}`, range: "all", row: record, at: asOfInAddress() }),
    );
  } else {
    closeRecord();
  }
  drawLive();
  return markRow("open", index);
}

/** @param {number} index */
function openRow(index) {
  const results = state?.results;
  if (results?.rows[index] && !state?.isOutdated) {
    const row = results.search.table ? recordAt(results, index) : String(index + 1);
    navigate({ row }, optionsInAddress().has("row") ? "replace" : "push");
  }
}

/** Runs the edited SQL, or else the search field. */
function submit() {
  const sql = editedSql();
  if (sql === null) {
    navigate({ q: typedTerms() || null, row: null });
  } else {
    const reset = { q: null, sort: null, order: null, around: null, live: null, row: null };
    navigate({ ...reset, sql: sql.trim() ? sql : null });
  }
  if (state) {
    run(state, "new");
  }
}

find("#terms").addEventListener("keydown", (event) => {
  if (event.key === "Enter" && !event.isComposing) {
    submit();
  } else if (event.key === "ArrowDown") {
    event.preventDefault();
    find("#rows").focus();
  }
});
find("#patterns").addEventListener("click", () => state?.results && showPatterns(state.results));
find("#switch").addEventListener("click", () => state && showOtherStreams(state.defaultRange));
find("#copy-link").addEventListener("click", () => {
  if (state) {
    showLink(state.isOutdated ? state.nowMs : (state.seenMs ?? state.nowMs), state.defaultRange);
  }
});
find("#sql").addEventListener("keydown", (event) => {
  if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) {
    event.preventDefault();
    submit();
  }
});
find("#run").addEventListener("click", submit);
find("#cancel").addEventListener("click", () => {
  running?.abort();
  navigate({ live: "0" }, "replace");
});
find("#live").addEventListener("click", toggleLive);
find("#download").addEventListener("click", () => {
  const sql = editedSql() ?? (state?.isOutdated ? null : state?.results?.search.exportSql);
  if (sql) {
    cancellable((signal) => downloadCsv(sql, state?.stream.name ?? "rows", signal));
  }
});
find("#rows").addEventListener("click", ({ target }) => {
  const row = target instanceof Element && !target.closest("a") ? target.closest("tbody tr") : null;
  if (row instanceof HTMLTableRowElement && getSelection()?.type !== "Range") {
    openRow(row.sectionRowIndex);
  }
});
find("#rows").addEventListener("keydown", (event) => {
  const index = state?.results ? openIndex(state.results) : -1;
  const step = index < 0 ? { Enter: 1 }[event.key] : { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (event.target !== event.currentTarget) {
    return;
  }
  if (step) {
    event.preventDefault();
    openRow(index + step);
  } else if (event.key === "Enter") {
    event.preventDefault();
    (find("#record").querySelector("a") ?? find("#record")).focus();
  }
});
