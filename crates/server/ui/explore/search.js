// Turns the options of the address into queries. A search reads the stream's table, or else a typed query.

import { quoted, splitAtLimit, tableOf } from "../sql.js";
import { fieldNamed, isTemporal } from "./fields.js";
import { severityFields } from "./levels.js";
import { misdatedConditions, rangeConditions, rangeOf } from "./range.js";
import { defaultColumns, eventTime, isUnparsed, messageFields, withComputed } from "./roles.js";
import { translate } from "./terms.js";
import { scopeOf } from "./text_search.js";

/**
 * @typedef {import("./fields.js").Field} Field
 * @typedef {{ field: Field, isDescending: boolean }} Sort
 * @typedef {object} Search
 * @property {string} sql The query for the rows.
 * @property {string} exportSql The query for a download, which has no limit of the page's own.
 * @property {string | null} matches The `FROM` and `WHERE` of all matching rows. Null if they cannot be filtered.
 * @property {Field[]} fields What terms can name.
 * @property {Sort | null} sort
 * @property {import("./terms.js").Note[]} notes
 * @property {import("./terms.js").Word[]} words What is highlighted.
 * @property {TableView | null} table Null for a typed query.
 * @typedef {object} TableView
 * @property {Field[]} shown The columns that the user sees.
 * @property {Field[]} selected The columns of `sql`: the shown ones, and those that the page needs.
 * @property {import("./roles.js").EventTime} time
 * @property {string | null} misdated The `FROM` and `WHERE` of the matches that arrived in the range, but are dated outside it.
 * @property {import("./range.js").Range | null} range Null for the neighbours of a record.
 */

export const [ROWS, MORE_ROWS] = [200, 1000];

/** How many rows are shown on each side of a record. */
export const NEIGHBOURS = 50;

/** The options that change what is queried. The others only change how it is shown. */
const QUERY_OPTIONS = ["q", "range", "from", "to", "at", "time", "sort", "order", "column", "sql", "around", "more"];

/** @param {URLSearchParams} options */
export function searchKey(options) {
  return JSON.stringify(QUERY_OPTIONS.map((name) => options.getAll(name)));
}

/**
 * @param {import("../api.js").Stream} stream
 * @param {Field[]} columns
 * @param {URLSearchParams} options
 * @param {string} defaultRange
 * @returns {Search}
 */
export function tableSearch(stream, columns, options, defaultRange) {
  const fields = withComputed(columns, stream);
  const chosenTime = fieldNamed(fields, options.get("time"));
  const time = eventTime(fields, chosenTime && isTemporal(chosenTime.kind) ? chosenTime : null);
  const chosen = options.getAll("column").flatMap((path) => fieldNamed(fields, path) ?? []);
  const shown = distinct(chosen.length ? chosen : defaultColumns(stream, fields, time));
  const messages = messageFields(fields);
  const record = fields.filter(({ name }) => name === "_record");
  const selected = distinct([...shown, ...time.sources, ...messages, ...severityFields(fields), ...record]);
  // A cell may show the value of another column, which a download then needs too.
  const fallbacks = messages.filter(({ role }) => !role || isUnparsed(messages[0].name));
  const exported = distinct([...shown, ...(shown.includes(messages[0]) ? fallbacks : [])]);
  const { conditions, notes, words } = translate(options.get("q") ?? "", fields, scopeOf(stream, fields));
  const from = `FROM ${tableOf(stream)}`;
  const around = options.get("around");
  if (around !== null) {
    /** @param {Field[]} list */
    const sqlFor = (list) => neighbours((side) => `${selectList(list)} ${from}${where([...conditions, side])}`, around);
    const [sql, exportSql] = [selected, distinct([...exported, ...record])].map(sqlFor);
    const table = { shown, selected, time, range: null, misdated: null };
    return { sql, exportSql, matches: from + where(conditions), fields, sort: null, notes, words, table };
  }
  const range = rangeOf(options, defaultRange);
  const matches = from + where([...rangeConditions(range, time), ...conditions]);
  const outside = misdatedConditions(range, time);
  const sort = sortOf(options, fields) ?? { field: time, isDescending: true };
  // `_appended_at` rises with `_record`, in whose order the files are read without a sort.
  const isByRecord = ["_appended_at", "_record"].includes(sort.field.name);
  // The columns of the time and of the message are sorted by what their cells show.
  const message = sort.field === messages[0] ? fields.find(({ role }) => role === "message") : undefined;
  const keys = isByRecord ? [] : sortKeys(sort.field.name === time.name ? time : (message ?? sort.field));
  const order = orderBy([...keys, "_record"], sort.isDescending);
  return {
    sql: `${selectList(selected)}\n${matches}\n${order} LIMIT ${options.has("more") ? MORE_ROWS : ROWS}`,
    exportSql: `${selectList(exported)}\n${matches}\n${order}`,
    matches,
    fields,
    sort,
    notes,
    words,
    table: { shown, selected, time, range, misdated: outside && from + where([...outside, ...conditions]) },
  };
}

/**
 * Terms and an order apply before the typed query's `LIMIT`, so they reach all of its rows.
 * @param {string} typed
 * @param {Field[]} columns The columns of its result.
 * @param {URLSearchParams} options
 * @returns {Search}
 */
export function typedSearch(typed, columns, options) {
  const parts = splitAtLimit(typed);
  if (!parts) {
    const notes = options.get("q") ? [{ text: "The search does not apply to this statement." }] : [];
    return { sql: typed, exportSql: typed, matches: null, fields: [], sort: null, notes, words: [], table: null };
  }
  const fields = withComputed(columns, null);
  const { conditions, notes, words } = translate(options.get("q") ?? "", fields, { fields: columns, inner: [] });
  const sort = sortOf(options, fields);
  const matches = `FROM (\n${parts.body}\n)${where(conditions)}`;
  const order = sort ? orderBy(sortKeys(sort.field), sort.isDescending) : "";
  const lines = [`SELECT * ${matches}`, order, parts.limit].filter(Boolean);
  const sql = conditions.length || sort ? lines.join("\n") : typed;
  return { sql, exportSql: sql, matches, fields, sort, notes, words, table: null };
}

/** @param {Field[]} fields */
function distinct(fields) {
  return fields.filter((field, at) => fields.findIndex(({ name }) => name === field.name) === at);
}

/** @param {Field[]} fields */
function selectList(fields) {
  return `SELECT ${fields.map(({ name, sql }) => (sql === quoted(name) ? sql : `${sql} AS ${quoted(name)}`)).join(", ")}`;
}

/** @param {string[]} conditions */
function where(conditions) {
  return conditions.length ? ` WHERE ${conditions.join(" AND ")}` : "";
}

/**
 * @param {URLSearchParams} options
 * @param {Field[]} fields
 * @returns {Sort | null}
 */
function sortOf(options, fields) {
  const field = fieldNamed(fields, options.get("sort"));
  return field && { field, isDescending: options.get("order") !== "asc" };
}

/** Numbers inside JSON are sorted as numbers. @param {Field} field */
function sortKeys({ sql, kind }) {
  return kind === "json_value" ? [`TRY_CAST(${sql} AS DOUBLE)`, sql] : [sql];
}

/**
 * @param {string[]} keys
 * @param {boolean} isDescending
 */
function orderBy(keys, isDescending) {
  return `ORDER BY ${keys.map((key) => (isDescending ? `${key} DESC` : key)).join(", ")}`;
}

/**
 * Returns the query for a record and those that were appended before and after it. Lines of a stack trace have no time
 * of their own, so only this order keeps them with their event.
 * @param {(condition: string) => string} rowsOn
 * @param {string} record
 */
function neighbours(rowsOn, record) {
  if (!/^\d+$/.test(record)) {
    throw new Error(`${record} is not the number of a record`);
  }
  return [
    `(${rowsOn(`_record >= ${record}`)} ORDER BY _record LIMIT ${NEIGHBOURS + 1})`,
    `UNION ALL (${rowsOn(`_record < ${record}`)} ORDER BY _record DESC LIMIT ${NEIGHBOURS})`,
    "ORDER BY _record",
  ].join("\n");
}
