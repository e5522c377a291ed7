// Decides which streams of a view the time range applies to.
//
// It applies to the first table of each `FROM`, followed through subqueries, CTEs, unions and other views, and to that of a
// joined aggregate, which may be the divisor of a rate. A joined lookup table would lose the rows that are older than the range, and a `--latest` view the keys that have not changed.

import { wordsOf } from "../sql.js";

/**
 * @typedef {NonNullable<import("../api.js").Listing["views"]>[number]} View
 * @typedef {{ stream: string, table: string, role: "events" | "lookup" | "latest" | "compared" }} Source
 * @typedef {(string | Tree)[]} Tree The words of a query, nested by parentheses.
 * @typedef {{ tables: string[], isMeasure: boolean }} Relation Its tables of events, and whether it counts or sums them.
 */

/** What `loghold view create --latest` writes, and what it wrote in version 0.1.6. */
const LATEST = /\b_record IN \(SELECT (?:_record|max\(_record\)) FROM "(\w+)" WHERE _key IS NOT NULL\s/g;

/** The words after which parentheses hold a part of the result, and not an operand. */
const BEFORE_BRANCH = /^(union|all|distinct|name|except|intersect)$/;

const AFTER_FROM = /^(select|where|group|having|qualify|window|order|limit|union|except|intersect)$/;

/** Unlike `max` or `arg_max`, these do not look up a row. */
const MEASURES = ["count", "count_if", "sum", "avg"];

/**
 * Returns the streams that a view reads, as far as the token may see them.
 * @param {View} view
 * @param {import("../api.js").Listing} listing
 * @returns {Source[]}
 */
export function sourcesOf(view, { streams, views = [] }) {
  const nested = nestedViews(view, views);
  const read = nested.flatMap(({ tables }) => tables.map((path) => path.join(".")));
  const latest = nested.flatMap(({ sql }) => [...sql.matchAll(LATEST)].map(([, table]) => table));

  /** @type {Map<string, Relation>} */
  const firsts = new Map();
  for (const { name, sql } of nested) {
    firsts.set(name, relationOf(treeOf(sql), new Map(firsts)));
  }

  const own = streams.filter(({ table }) => read.includes(table));
  const sources = own.map(({ name, table }) => ({ stream: name, table: table.slice(table.indexOf(".") + 1) }));
  const events = sources.filter(({ table }) => firsts.get(view.name)?.tables.includes(table));
  return sources.map((source) => {
    if (latest.includes(source.table)) {
      return { ...source, role: "latest" };
    }
    if (nested.some(({ sql }) => comparesPeriods(wordsOf(sql), source.table))) {
      return { ...source, role: "compared" };
    }
    // A view may have its streams only in scalar subqueries, or join them to a series of buckets.
    const isEvents = events.length === 0 || events.includes(source);
    return { ...source, role: isEvents ? "events" : "lookup" };
  });
}

/**
 * Returns whether a query reads a table twice and looks at the clock, as for the users who are new since yesterday. A range
 * would apply to both reads.
 * @param {string[]} words
 * @param {string} table
 */
function comparesPeriods(words, table) {
  const reads = words.filter((word, at) => word === table && ["from", "join"].includes(words[at - 1]));
  return reads.length > 1 && words.some((word) => /^(now|today|current_date|current_timestamp)$/.test(word));
}

/**
 * Returns a view and those that it reads, each after its own dependencies.
 * @param {View} view
 * @param {View[]} views
 * @param {Set<View>} seen
 * @returns {View[]}
 */
export function nestedViews(view, views, seen = new Set()) {
  if (seen.has(view)) {
    return [];
  }
  seen.add(view);

  const words = wordsOf(view.sql);
  const certain = words.filter((_, at) => ["from", "join"].includes(words[at - 1]));
  // These may also be columns, so their tables have to be among the view's own.
  const possible = words.filter((_, at) => [",", "."].includes(words[at - 1]));
  const own = view.tables.map(String);
  const inner = views.filter(
    ({ name, tables }) =>
      certain.includes(name) || (possible.includes(name) && tables.every((path) => own.includes(String(path)))),
  );
  return [...inner.flatMap((one) => nestedViews(one, views, seen)), view];
}

/** @param {string} sql */
function treeOf(sql) {
  /** @type {Tree[]} */
  const open = [[]];
  for (const word of wordsOf(sql)) {
    const closed = word === ")" && open.length > 1 ? open.pop() : null;
    if (word === "(") {
      open.push([]);
    } else {
      open[open.length - 1].push(closed ?? word);
    }
  }
  return open[0];
}

/**
 * @param {Tree} tree
 * @param {Map<string, Relation>} named The views and CTEs in scope. This adds the tree's CTEs.
 * @returns {Relation}
 */
function relationOf(tree, named) {
  /** @type {string[]} */
  const tables = [];
  let [isInFrom, hasFirst] = [false, false];
  for (const [at, item] of tree.entries()) {
    const before = tree[at - 1];
    if (before === "from" && tree[at - 2] !== "distinct") {
      [isInFrom, hasFirst] = [true, false];
    } else if (typeof item === "string" && AFTER_FROM.test(item)) {
      isInFrom = false;
    }

    if (isInFrom && typeof before === "string" && ["from", "join", ","].includes(before)) {
      const source = sourceAt(tree, at, named);
      tables.push(...(!hasFirst || source.isMeasure ? source.tables : []));
      hasFirst ||= source.tables.length > 0;
    } else if (typeof item !== "string" && (before === "as" || before === "materialized")) {
      const name = tree.slice(0, tree.lastIndexOf("as", at)).findLast((word) => typeof word === "string");
      named.set(String(name), relationOf(item, new Map(named)));
    } else if (typeof item !== "string" && (typeof before !== "string" || BEFORE_BRANCH.test(before))) {
      tables.push(...relationOf(item, new Map(named)).tables);
    }
  }

  const isMeasure = tree.some((item, at) => MEASURES.includes(String(item)) && Array.isArray(tree[at + 1]));
  return { tables, isMeasure };
}

/**
 * Returns the table, subquery or join that begins at a position. A table function such as `range(9)` has no tables.
 * @param {Tree} tree
 * @param {number} at
 * @param {Map<string, Relation>} named
 * @returns {Relation}
 */
function sourceAt(tree, at, named) {
  const item = tree[at];
  if (typeof item !== "string") {
    const isQuery =
      item.includes("from") || item.includes("select") || item.includes("values") || !item.includes("join");
    return relationOf(isQuery ? item : ["from", ...item], new Map(named));
  }

  const name = tree[at + 1] === "." ? String(tree[at + 2]) : item;
  return named.get(name) ?? { tables: Array.isArray(tree[at + 1]) ? [] : [name], isMeasure: false };
}
