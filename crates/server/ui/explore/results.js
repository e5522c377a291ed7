// Runs the queries of a search.

import { firstRows, query } from "../api.js";
import { element } from "../elements.js";
import { splitAtLimit, tableOf } from "../sql.js";
import { fieldsOfResult, fieldsOfStream } from "./fields.js";
import { MORE_ROWS, tableSearch, typedSearch } from "./search.js";
import { chartOf, mayHaveChart } from "./series.js";

/**
 * @typedef {object} Extras
 * @property {import("../api.js").Rows} fetched A chart can have more rows than the table shows.
 * @property {import("./series.js").Chart | null} chart
 * @property {import("./histogram.js").Histogram | null} histogram
 * @property {Misdated | null} misdated
 * @typedef {{ count: number, firstMs: number, lastMs: number }} Misdated Matches that arrived in the range, and their dates.
 * @typedef {import("./rows.js").Shown & Extras} Results
 */

const CHART_ROWS_MAX = 50_000;

/**
 * @param {import("../api.js").Stream} stream
 * @param {URLSearchParams} options
 * @param {string} defaultRange
 * @param {AbortSignal} signal
 */
export async function prepareTableSearch(stream, options, defaultRange, signal) {
  const { columns } = await firstRows(`SELECT * FROM ${tableOf(stream)} LIMIT 0`, 0, signal);
  return tableSearch(stream, fieldsOfStream(stream, columns), options, defaultRange);
}

/**
 * Returns the search for a typed query. Terms and an order need the query's columns, so those are fetched first.
 * @param {import("../api.js").Stream} stream
 * @param {URLSearchParams} options
 * @param {AbortSignal} signal
 */
export async function prepareTypedSearch(stream, options, signal) {
  const typed = options.get("sql") ?? "";
  const body = (options.has("q") || options.has("sort")) && splitAtLimit(typed)?.body;
  const columns = body ? (await firstRows(`SELECT * FROM (\n${body}\n) LIMIT 0`, 0, signal)).columns : [];
  return typedSearch(typed, fieldsOfResult(columns, stream), options);
}

/**
 * @param {import("../api.js").Stream} stream
 * @param {import("./search.js").Search} search
 * @param {AbortSignal} signal
 * @returns {Promise<Results>}
 */
export async function fetchRows(stream, search, signal) {
  const { table } = search;
  /** @param {import("../api.js").Heading[]} columns */
  const rowsMax = (columns) => (!table && mayHaveChart(columns) ? CHART_ROWS_MAX : MORE_ROWS);
  const fetched = await firstRows(search.sql, rowsMax, signal);
  return {
    search,
    columns: table?.selected ?? fieldsOfResult(fetched.columns, stream),
    rows: fetched.rows.slice(0, MORE_ROWS),
    fetched,
    chart: table ? null : chartOf(fetched),
    histogram: null,
    misdated: null,
  };
}

/**
 * @param {import("./search.js").Search} search
 * @param {AbortSignal} signal
 * @returns {Promise<Misdated | null>}
 */
export async function fetchMisdated({ table }, signal) {
  if (!table?.misdated) {
    return null;
  }
  const { sql } = table.time;
  const { rows } = await firstRows(
    `SELECT count(*), epoch_ms(min(${sql})), epoch_ms(max(${sql})) ${table.misdated}`,
    1,
    signal,
  );
  const [count, firstMs, lastMs] = rows[0].map(Number);
  return count ? { count, firstMs, lastMs } : null;
}

/**
 * @param {string} sql
 * @param {string} name The file's name, without its extension.
 * @param {AbortSignal} signal
 */
export async function downloadCsv(sql, name, signal) {
  // A response that breaks off fails here, so no part of a file is saved.
  const rows = await (await query(sql, "text/x-loghold-sheet", signal)).blob();
  const broken = (await rows.slice(-4096).text()).match(/\n"(Loghold broke this answer off: [^"]*)$/);
  if (broken) {
    throw new Error(broken[1]);
  }
  const address = URL.createObjectURL(rows);
  element("a", { href: address, download: `${name}.csv` }).click();
  setTimeout(() => URL.revokeObjectURL(address), 60_000);
}
