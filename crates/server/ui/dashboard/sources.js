// Decides which streams of a view the time range applies to.
//
// It applies to the first table of each `FROM`, followed through subqueries, CTEs, unions and other views. A joined
// lookup table would lose the rows that are older than the range, and a `--latest` view the keys that have not changed.

import { wordsOf } from "../sql.js";

/**
 * @typedef {NonNullable<import("../api.js").Listing["views"]>[number]} View
 * @typedef {{ stream: string, table: string, role: "events" | "lookup" | "latest" }} Source
 * @typedef {(string | Tree)[]} Tree The words of a query, nested by parentheses.
 */

/** What `loghold view create --latest` writes, and what it wrote in version 0.1.6. */
const LATEST = /\b_record IN \(SELECT (?:_record|max\(_record\)) FROM "(\w+)" WHERE _key IS NOT NULL\s/g;

/** The words after which parentheses hold a part of the result, and not an operand. */
const BEFORE_BRANCH = /^(union|all|distinct|name|except|intersect)$/;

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

  /** @type {Map<string, string[]>} */
  const firsts = new Map();
  for (const { name, sql } of nested) {
    firsts.set(name, firstTables(treeOf(sql), new Map(firsts)));
  }

  const own = streams.filter(({ table }) => read.includes(table));
  const sources = own.map(({ name, table }) => ({ stream: name, table: table.slice(table.indexOf(".") + 1) }));
  const events = sources.filter(({ table }) => firsts.get(view.name)?.includes(table));
  return sources.map((source) => {
    // A view may have its streams only in scalar subqueries, or join them to a series of buckets.
    const isEvents = events.length === 0 || events.includes(source);
    return { ...source, role: latest.includes(source.table) ? "latest" : isEvents ? "events" : "lookup" };
  });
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
 * @param {Map<string, string[]>} named The first tables of the views and CTEs in scope. This adds the tree's CTEs.
 * @returns {string[]}
 */
function firstTables(tree, named) {
  const tables = new Set();
  for (const [at, item] of tree.entries()) {
    const before = tree[at - 1];
    const isSource = before === "from" && tree[at - 2] !== "distinct";
    let found = /** @type {string[]} */ ([]);
    if (typeof item === "string") {
      const name = tree[at + 1] === "." ? String(tree[at + 2]) : item;
      found = isSource ? (named.get(name) ?? [name]) : [];
    } else if (before === "as" || before === "materialized") {
      const name = tree.slice(0, tree.lastIndexOf("as", at)).findLast((word) => typeof word === "string");
      named.set(String(name), firstTables(item, new Map(named)));
    } else if (isSource || typeof before !== "string" || BEFORE_BRANCH.test(before)) {
      found = firstTables(item, new Map(named));
    }
    for (const table of found) {
      tables.add(table);
    }
  }
  return [...tables];
}
