// The keys inside JSON columns, such as OpenTelemetry's attributes. No schema has them, so they are collected from
// samples for as long as the page stays in a stream.

import { firstRows } from "../api.js";
import { tableOf } from "../sql.js";
import { fieldAt, pathText } from "./fields.js";
import { leavesOf } from "./leaves.js";

/** @typedef {import("./fields.js").Field} Field */

/** Keys are looked for in this many of the newest rows, and in the shown ones. Running the search again may be slow. */
export const SAMPLED_ROWS = 10_000;

/** Each column costs a query. */
const COLUMNS_MAX = 10;

/** One value is fetched for each set of top-level keys. These limit the size of the response. */
const EXAMPLES_MAX = 200;
const EXAMPLE_LENGTH_MAX = 100_000;

/** For each column. Some objects have ids as keys. */
const KEYS_MAX = 1000;

/** The paths in each column, by the column's name and the path's text. @type {Map<string, Map<string, Field["path"]>>} */
const known = new Map();

export function forgetKeys() {
  known.clear();
}

/**
 * Returns the fields for the known keys of a column, sorted by name.
 * @param {Field} column
 */
export function keysOf(column) {
  const paths = [...(known.get(column.name)?.values() ?? [])];
  const keys = paths.flatMap((path) => fieldAt([column], [...column.path, ...path]) ?? []);
  return keys.sort((one, other) => one.name.localeCompare(other.name));
}

/**
 * Adds the keys of a sample. For a typed query, that is only its shown rows.
 * @param {import("../api.js").Stream} stream
 * @param {import("./rows.js").Shown} shown
 * @param {AbortSignal} signal
 */
export async function collectKeys(stream, { search, columns, rows }, signal) {
  /** @param {string} name */
  const valuesOf = (name) => {
    const at = columns.findIndex((column) => column.name === name);
    return rows.map((row) => row[at]);
  };

  const all = search.table ? search.fields : columns;
  const documents = all.filter(({ name, kind }) => kind === "json" && name !== "_exact");
  for (const column of documents.slice(0, COLUMNS_MAX)) {
    const examples = search.table
      ? await fetchExamples(stream, valuesOf("_record"), column, signal)
      : valuesOf(column.name);
    addKeys(column, examples);
  }
}

/**
 * @param {import("../api.js").Stream} stream
 * @param {(string | null)[]} records The shown rows.
 * @param {Field} column
 * @param {AbortSignal} signal
 */
async function fetchExamples(stream, records, column, signal) {
  const values = `SELECT ${column.sql} AS _value FROM ${tableOf(stream)}`;
  const shown = records.length ? ` UNION ALL (${values} WHERE _record IN (${records.join(", ")}))` : "";
  const sample = `(${values} ORDER BY _record DESC LIMIT ${SAMPLED_ROWS})${shown}`;
  const objects = `(${sample}) WHERE _value LIKE '{%' AND length(_value) <= ${EXAMPLE_LENGTH_MAX}`;
  const sql = `SELECT max(_value) FROM ${objects} GROUP BY json_keys(_value) ORDER BY count(*) DESC LIMIT ${EXAMPLES_MAX}`;
  const { rows } = await firstRows(sql, EXAMPLES_MAX, signal);
  return rows.flat();
}

/**
 * @param {Field} column
 * @param {(string | null)[]} examples
 */
function addKeys(column, examples) {
  const paths = known.get(column.name) ?? new Map();
  known.set(column.name, paths);

  for (const leaf of examples.flatMap((example) => leavesOf([column], [example]))) {
    // A list counts as one key, and not as one for each item.
    const inner = leaf.path.slice(column.path.length);
    const firstIndex = inner.findIndex((step) => typeof step === "number");
    const path = firstIndex < 0 ? inner : inner.slice(0, firstIndex);
    if (path.length > 0 && paths.size < KEYS_MAX) {
      paths.set(pathText(path), path);
    }
  }
}
