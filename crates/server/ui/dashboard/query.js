// The query of a panel: its view, with a condition for each stream that the time range applies to.

import { addressOf } from "../address.js";
import { firstRows, get } from "../api.js";
import { fieldsOfStream } from "../explore/fields.js";
import { rangeConditions } from "../explore/range.js";
import { eventTime } from "../explore/roles.js";
import { mayHaveChart } from "../explore/series.js";
import { quoted, splitAtLimit, withBareTables } from "../sql.js";
import { absolute } from "./address.js";
import { nestedViews, sourcesOf } from "./sources.js";

/**
 * @typedef {object} Round What the queries of one refresh share.
 * @property {import("../api.js").Listing} listing
 * @property {import("./address.js").Period} period
 * @property {Map<string, Promise<import("../api.js").Stream>>} streams Each schema is requested once.
 * @typedef {object} Plan
 * @property {Record<string, string>} filters The condition for each table.
 * @property {string} scope Says which streams and columns the range applies to.
 * @property {[number, number] | null} span The range in milliseconds, if it applies.
 * @property {string | null} href Opens the same rows in the SQL editor.
 */

export const TABLE_ROWS_MAX = 100;

/** A month of hourly buckets for a dozen series. */
const CHART_ROWS_MAX = 10_000;

const EXEMPTIONS = {
  lookup: "lookup table",
  latest: "latest row per key",
  compared: "the view compares its own periods",
};

/**
 * @param {import("./sources.js").View} view
 * @param {Round} round
 * @returns {Promise<Plan>}
 */
export async function planOf(view, { listing, period, streams }) {
  const sources = sourcesOf(view, listing);
  const filters = new Map();
  const scopes = [];
  for (const { stream, table, role } of sources) {
    if (!Number.isFinite(period.fromMs)) {
      scopes.push(`${stream}: all time`);
    } else if (role === "events") {
      const schema = streams.get(stream) ?? get(`v1/streams/${encodeURIComponent(stream)}`);
      streams.set(stream, schema);
      const time = eventTime(fieldsOfStream(await schema));
      filters.set(table, rangeConditions({ type: "fixed", ...period }, time).join(" AND "));
      scopes.push(`${stream}: range by ${time.sources.map(({ name }) => name).join(", else ")}`);
    } else {
      scopes.push(`${stream}: all time (${EXEMPTIONS[role]})`);
    }
  }

  // The SQL editor is on the page of a stream.
  const stream = sources[0]?.stream ?? listing.streams[0]?.name;
  const sql = editableSql(nestedViews(view, listing.views ?? []), filters, listing.namespace);
  return {
    filters: Object.fromEntries(filters),
    scope: scopes.join(" · ") || "The time range does not apply.",
    span: filters.size > 0 ? [period.fromMs, Number.isFinite(period.toMs) ? period.toMs : period.atMs] : null,
    href: stream ? addressOf(stream, { sql, at: period.isLive ? null : absolute(period).at }) : null,
  };
}

/**
 * @param {import("./sources.js").View} view
 * @param {Plan} plan
 * @param {import("./address.js").Period} period
 * @param {AbortSignal} signal
 */
export function fetchView({ name }, { filters }, period, signal) {
  /** @param {import("../api.js").Heading[]} columns */
  const rowsMax = (columns) => (mayHaveChart(columns) ? CHART_ROWS_MAX : TABLE_ROWS_MAX);
  return firstRows(`SELECT * FROM ${quoted(name)}`, rowsMax, signal, absolute(period).at, filters);
}

/**
 * Returns one query with the panel's result. CTEs shadow the filtered tables, and the views, which would bypass those.
 * @param {import("./sources.js").View[]} views The panel's own is the last.
 * @param {Map<string, string>} filters
 * @param {string} namespace
 */
function editableSql(views, filters, namespace) {
  const own = views[views.length - 1];
  if (filters.size === 0) {
    return own.sql;
  }

  const ctes = [...filters].map(([table, where]) => `${quoted(table)} AS (FROM ${quoted(table)} WHERE ${where})`);
  const shadowed = [...filters.keys(), ...views.map(({ name }) => name)];
  for (const { name, sql: stored } of views) {
    const sql = withBareTables(stored, shadowed, namespace);
    const { body, limit } = splitAtLimit(sql) ?? { body: sql, limit: "" };
    ctes.push(`${quoted(name)} AS (\n${`${body}\n${limit}`.trim()}\n)`);
  }
  return `WITH ${ctes.join(",\n")}\nSELECT * FROM ${quoted(own.name)}`;
}
