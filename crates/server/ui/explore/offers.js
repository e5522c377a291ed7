// The names that the search field and the SQL box complete, each in its own syntax.

import { pathOf, quoted } from "../sql.js";
import { matching } from "./completion.js";
import { fieldsOfStream, labelOf, originalsOf, pathText } from "./fields.js";
import { keysOf } from "./json_keys.js";
import { termsOf } from "./tokens.js";

/**
 * @typedef {import("./completion.js").Choice} Choice
 * @typedef {import("./fields.js").Field} Field
 */

/** A term that has no operator yet, after any negations and parentheses. */
const FIELD_TERM = /^[-!(]*((?:"[^"]*(?:"|$)|[^\s"=!<>:()])*)$/;

/** A comment or a string, or else in the group a name with its keys. Each may still lack its end. */
const SQL_TOKEN = /--.*|\/\*[\s\S]*?(?:\*\/|$)|'[^']*'?|((?:"[^"]*"?|[\p{L}\p{N}_.[\]]|->>?(?:'[^']*'?)?)+)/gu;

/** They are in every table, but not in a stream's schema. */
const SYSTEM_COLUMNS = [
  { name: "_record", type: "long" },
  { name: "_appended_at", type: "time" },
  { name: "_rest", type: "json" },
  { name: "_exact", type: "json" },
  { name: "_raw", type: "binary" },
];

/**
 * @param {string} before The text before the cursor.
 * @param {Field[]} fields
 * @returns {Choice | null}
 */
export function searchChoice(before, fields) {
  const term = termsOf(before).at(-1) ?? "";
  const word = before.endsWith(term) && term.match(FIELD_TERM)?.[1];
  if (!word) {
    return null;
  }
  // A key with a line break cannot be written in the search field.
  const usable = withKeys(fields).filter(({ name, role }) => role !== "level_in_message" && !/[\n\r]/.test(name));
  const offers = usable.map(({ path }) => ({ name: labelOf(path), text: pathText(path) }));
  return { word, offers: matching(offers, word) };
}

/**
 * @param {string} before The text before the cursor.
 * @param {import("../api.js").Stream} stream
 * @param {string[]} tables The names of all tables and views.
 * @returns {Choice | null}
 */
export function sqlChoice(before, stream, tables) {
  const last = [...before.matchAll(SQL_TOKEN)].at(-1);
  const word = last && last.index + last[0].length === before.length ? last[1] : "";
  if (word === undefined || /^\d/.test(word)) {
    return null;
  }

  const ofTables = tables.map((name) => ({ name, text: quoted(name) }));
  const ofFields = sqlFields(stream);
  const isAfterFrom = /\b(from|join|describe)\s+$/i.test(before.slice(0, before.length - word.length));
  const offers = matching(isAfterFrom ? [...ofTables, ...ofFields] : [...ofFields, ...ofTables], word);

  // What stands before the first dot may be a table or its alias.
  const column = word.match(/^\w+\.(.+)$/)?.[1];
  return offers.length === 0 && column ? { word: column, offers: matching(ofFields, column) } : { word, offers };
}

/** @param {import("../api.js").Stream} stream */
function sqlFields(stream) {
  const columns = fieldsOfStream(stream, SYSTEM_COLUMNS);
  const originals = originalsOf(stream, columns).map(({ original }) => original);
  const items = stream.columns.filter(({ name }) => name.includes("[]")).map(({ name }) => pathOf(name));
  return [
    ...[...withKeys(columns), ...originals].map(({ name, sql }) => ({ name, text: sql })),
    ...items.map((text) => ({ name: text, text })),
  ];
}

/** @param {Field[]} columns */
function withKeys(columns) {
  return [...columns, ...columns.flatMap(keysOf)];
}
