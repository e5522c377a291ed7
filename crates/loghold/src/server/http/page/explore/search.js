// Turns the options of the address into queries. A search reads the stream's table, or else a typed query.

import { literal, quoted, splitAtLimit, tableOf } from "../sql.js";
import { fieldNamed, isTemporal } from "./fields.js";
import { rangeConditions, rangeOf } from "./range.js";
import { defaultColumns, severityFields, timeField } from "./roles.js";
import { translate } from "./terms.js";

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
 * @property {TableView | null} table Null for a typed query.
 * @typedef {object} TableView
 * @property {Field[]} shown The columns that the user sees.
 * @property {Field[]} selected The columns of `sql`: the shown ones, and those that the page needs.
 * @property {Field} time
 * @property {import("./range.js").Range | null} range Null for the neighbours of a record.
 */

export const [ROWS, MORE_ROWS] = [200, 1000];

/** How many rows are shown on each side of a record. */
export const NEIGHBOURS = 50;

/** The options that change what is queried. The others only change how it is shown. */
const QUERY_OPTIONS = ["q", "range", "from", "to", "time", "sort", "order", "column", "sql", "around", "at", "more"];

/** @param {URLSearchParams} options */
export function searchKey(options) {
  return JSON.stringify(QUERY_OPTIONS.map((name) => options.getAll(name)));
}

/**
 * @param {import("../api.js").Stream} stream
 * @param {Field[]} fields
 * @param {URLSearchParams} options
 * @param {string} defaultRange
 * @returns {Search}
 */
export function tableSearch(stream, fields, options, defaultRange) {
  const chosenTime = fieldNamed(fields, options.get("time"));
  const time = chosenTime && isTemporal(chosenTime.kind) ? chosenTime : timeField(fields);
  const chosen = options.getAll("column").flatMap((path) => fieldNamed(fields, path) ?? []);
  const shown = distinct(chosen.length ? chosen : defaultColumns(stream, fields, time));
  const needed = [time, ...severityFields(fields), fieldNamed(fields, "_record")];
  const selected = distinct([...shown, ...needed.flatMap((field) => field ?? [])]);
  const { conditions, notes } = translate(options.get("q") ?? "", fields, searchedFields(stream, fields));
  const from = `FROM ${tableOf(stream)}`;
  const around = options.get("around");
  if (around !== null) {
    /** @param {string} side */
    const rowsOn = (side) => `${selectList(selected)} ${from}${where([...conditions, side])}`;
    const sql = neighbours(rowsOn, time, around, options.get("at"));
    const table = { shown, selected, time, range: null };
    return { sql, exportSql: sql, matches: from + where(conditions), fields, sort: null, notes, table };
  }
  const range = rangeOf(options, defaultRange);
  const matches = from + where([...rangeConditions(range, time), ...conditions]);
  const sort = sortOf(options, fields) ?? { field: time, isDescending: true };
  // `_appended_at` rises with `_record`, in whose order the files are read without a sort.
  const keys = ["_appended_at", "_record"].includes(sort.field.name) ? [] : sortKeys(sort.field);
  const order = orderBy([...keys, "_record"], sort.isDescending);
  return {
    sql: `${selectList(selected)}\n${matches}\n${order} LIMIT ${options.has("more") ? MORE_ROWS : ROWS}`,
    exportSql: `${selectList(shown)}\n${matches}\n${order}`,
    matches,
    fields,
    sort,
    notes,
    table: { shown, selected, time, range },
  };
}

/**
 * Terms and an order apply before the typed query's `LIMIT`, so they reach all of its rows.
 * @param {string} typed
 * @param {Field[]} fields The columns of its result.
 * @param {URLSearchParams} options
 * @returns {Search}
 */
export function typedSearch(typed, fields, options) {
  const parts = splitAtLimit(typed);
  if (!parts) {
    const notes = options.get("q") ? [{ text: "The search does not apply to this statement." }] : [];
    return { sql: typed, exportSql: typed, matches: null, fields: [], sort: null, notes, table: null };
  }
  const { conditions, notes } = translate(options.get("q") ?? "", fields, fields);
  const sort = sortOf(options, fields);
  const matches = `FROM (\n${parts.body}\n)${where(conditions)}`;
  const order = sort ? orderBy(sortKeys(sort.field), sort.isDescending) : "";
  const lines = [`SELECT * ${matches}`, order, parts.limit].filter(Boolean);
  const sql = conditions.length || sort ? lines.join("\n") : typed;
  return { sql, exportSql: sql, matches, fields, sort, notes, table: null };
}

/**
 * Returns the fields in which a word is searched. `_rest` and `_raw` are mostly empty, and would only lengthen the SQL.
 * @param {import("../api.js").Stream} stream
 * @param {Field[]} fields
 */
function searchedFields({ columns, misfits }, fields) {
  const own = new Set(columns.map(({ name }) => name));
  return fields.filter(
    ({ name, kind }) =>
      (own.has(name) && kind !== "struct") ||
      ["_key", "_headers"].includes(name) ||
      (name === "_rest" && misfits > 0) ||
      (name === "_raw" && (misfits > 0 || own.has("_text"))),
  );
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
 * Returns the query for a record and the rows on both sides of it, by event time if the record has one.
 * @param {(condition: string) => string} rowsOn
 * @param {Field} time
 * @param {string} record
 * @param {string | null} at The record's event time.
 */
function neighbours(rowsOn, time, record, at) {
  if (!/^\d+$/.test(record)) {
    throw new Error(`${record} is not the number of a record`);
  }
  let [later, earlier] = [`_record >= ${record}`, `_record < ${record}`];
  let [keys, outputs] = [["_record"], ["_record"]];
  if (at !== null && time.name !== "_appended_at") {
    later = `${time.sql} >= ${literal(at)} AND (${time.sql} > ${literal(at)} OR ${later})`;
    earlier = `${time.sql} <= ${literal(at)} AND (${time.sql} < ${literal(at)} OR ${earlier})`;
    [keys, outputs] = [
      [time.sql, "_record"],
      [quoted(time.name), "_record"],
    ];
  }
  return [
    `(${rowsOn(later)} ${orderBy(keys, false)} LIMIT ${NEIGHBOURS + 1})`,
    `UNION ALL (${rowsOn(earlier)} ${orderBy(keys, true)} LIMIT ${NEIGHBOURS})`,
    orderBy(outputs, true),
  ].join("\n");
}
