// The panel with the whole values of one row.

import { addressOf, addressWith, asOfInAddress } from "../address.js";
import { explain, firstRows } from "../api.js";
import { button, element, find, write } from "../elements.js";
import { copyButton } from "../snippets.js";
import { tableOf } from "../sql.js";
import { counted, decoded, printable } from "../words.js";
import { fieldAt, fieldsOfResult, fieldsOfStream, isComparable, labelOf } from "./fields.js";
import { columnButton, filterButtons } from "./filter_buttons.js";
import { highlighted, matcherOf } from "./highlights.js";
import { leavesOf } from "./leaves.js";
import { fixedRange } from "./range.js";
import { eventTime, isTraceId } from "./roles.js";
import { traceLink } from "./rows.js";
import { textOf } from "./text_search.js";
import { exactText, MINUTE, millisecondsOf } from "./times.js";
import { showTopValues } from "./top_values.js";

/**
 * @typedef {import("./fields.js").Field} Field
 * @typedef {import("./leaves.js").Leaf} Leaf
 * @typedef {import("./search.js").Search} Search
 * @typedef {{ fields: Field[], search: Search | null, stream: string | null, isInOrder?: boolean }} Context The buttons
 *   of a value narrow `search`, or else start a search of `stream`. A typed query has chosen the order of its columns.
 */

/** A longer value gets the panel's whole width. */
const SHORT_LENGTH_MAX = 60;

/** @type {{ key: string, leaves: Leaf[], fields: Field[] }} */
const NOTHING = { key: "", leaves: [], fields: [] };

const panel = find("#record");

let running = new AbortController();

/** What the panel has loaded, so that it is not loaded again while it stays open. */
let loaded = NOTHING;

export function closeRecord() {
  running.abort();
  loaded = NOTHING;
  panel.hidden = true;
  find("#record-fields").replaceChildren();
}

/**
 * Shows a record of a stream.
 * @param {import("../api.js").Stream} stream
 * @param {string} record
 * @param {Search | null} search The search that the panel's buttons change, if it is one of this stream.
 */
export async function showRecord(stream, record, search) {
  running.abort();
  running = new AbortController();
  const { signal } = running;
  const key = `${stream.name} ${record} ${asOfInAddress()}`;
  const title = `Record ${record} of ${stream.name}`;
  if (loaded.key !== key) {
    draw(title, [], [], "Loading…");
    try {
      const sql = `SELECT * FROM ${tableOf(stream)} WHERE _record = ${/^\d+$/.test(record) ? record : "NULL"}`;
      const { columns, rows } = await firstRows(sql, 1, signal);
      const leaves = rows.flatMap((row) => leavesOf(fieldsOfResult(columns, stream), row));
      loaded = { key, leaves, fields: fieldsOfStream(stream, columns) };
    } catch (error) {
      if (!signal.aborted) {
        draw(title, [], [], explain(error));
      }
      return;
    }
  }
  const { leaves, fields } = loaded;
  if (leaves.length === 0) {
    const later = asOfInAddress() === null ? "" : ", or it was appended later";
    draw(title, [], [], `The table has no such record. It may have expired or been erased${later}.`);
    return;
  }

  /** @param {string} text @param {import("../address.js").Changes} changes */
  const link = (text, changes) => {
    const href = search
      ? addressWith({ ...changes, q: null, row: null, trace: null })
      : addressOf(stream.name, { ...changes, at: asOfInAddress() });
    return element("a", { href }, text);
  };
  const { sources } = search?.table?.time ?? eventTime(fields);
  const time = sources.map(({ name }) => leaves.find(({ path }) => labelOf(path) === name)?.value).find(Boolean);
  const ms = millisecondsOf(time ?? null);
  const sameTime = Number.isNaN(ms) ? [] : [link("Same minute", fixedRange(ms - MINUTE / 2, ms + MINUTE / 2))];
  const links = [...traceLinks(leaves), link("Neighbouring rows", { around: record }), ...sameTime];
  draw(title, links, entries(leaves, { fields, search, stream: search ? null : stream.name }), "");
}

/**
 * Shows a row of a typed query.
 * @param {import("./rows.js").Shown} shown
 * @param {number} index
 * @param {string | null} wholeRecord The address of the record that the row comes from.
 */
export function showResultRow({ search, columns, rows }, index, wholeRecord) {
  closeRecord();
  const leaves = leavesOf(columns, rows[index]);
  const links = [...(wholeRecord ? [element("a", { href: wholeRecord }, "Whole record")] : []), ...traceLinks(leaves)];
  const context = { fields: columns, search: search.matches === null ? null : search, stream: null, isInOrder: true };
  draw(`Row ${index + 1}`, links, entries(leaves, context), "");
}

/**
 * @param {string} title
 * @param {HTMLElement[]} links
 * @param {HTMLElement[]} content
 * @param {string} message
 */
function draw(title, links, content, message) {
  panel.hidden = false;
  write("#record h2", title);
  write("#record [role=status]", message);
  find("#record nav").replaceChildren(...links);
  find("#record-fields").replaceChildren(...content);
}

/** @param {Leaf[]} leaves */
function traceLinks(leaves) {
  const id = leaves.find(({ path, value }) => value && isTraceId(labelOf(path)))?.value;
  return id && find("#trace").hidden ? [traceLink(id, "Open trace")] : [];
}

/**
 * Columns without a value come last, and are folded away.
 * @param {Leaf[]} leaves
 * @param {Context} context
 */
function entries(leaves, context) {
  /** @param {Leaf[]} some */
  const list = (some) => element("dl", {}, ...some.map((leaf) => entry(leaf, context)));
  const nulls = leaves.filter(({ path, value }) => value === null && path.length === 1);
  const summary = element("summary", {}, `${counted(nulls.length, "column")} without a value`);
  const folded = nulls.length ? [element("details", {}, summary, list(nulls))] : [];
  const values = leaves.filter((leaf) => !nulls.includes(leaf));
  return [list(context.isInOrder ? values : values.sort((one, other) => rank(one) - rank(other))), ...folded];
}

/**
 * The message and a stack trace come first, and what says only who has sent and stored the record comes last.
 * @param {Leaf} leaf
 */
function rank({ path, value }) {
  if (/^(resource|scope_\w+|flags|nanos|observed_\w+|_record|_appended_at|_exact|_raw)$/.test(String(path[0]))) {
    return 2;
  }
  return /^(body|message|msg)$/i.test(labelOf(path)) ? -1 : value?.trim().includes("\n") ? 0 : 1;
}

/**
 * @param {Leaf} leaf
 * @param {Context} context
 */
function entry({ path, value, isEmpty }, { fields, search, stream }) {
  const label = labelOf(path);
  // An item of a list is searched at any position.
  const list = typeof path.at(-1) === "number" && value !== null ? fieldAt(fields, path.slice(0, -1)) : null;
  const field = list?.items && isComparable(list) ? list : fieldAt(fields, path);
  const text = value !== null && field?.kind === "time" ? exactText(value) : value && decoded(label, value);
  const isLong = text !== null && (text.length > SHORT_LENGTH_MAX || text.includes("\n"));
  const matcher = text === null ? null : matcherOf(search?.words ?? [], [label]);
  const content =
    text && isTraceId(label) ? [traceLink(text, printable(text))] : highlighted(printable(text ?? "null"), matcher);
  const shown = element("dd", { class: text === null ? "value null" : "value" }, ...content);
  const canFilter = (search || stream) && field && !isEmpty;
  const actions = [
    ...(isLong ? [copyButton(text, shown)] : []),
    ...(canFilter ? filterButtons(field, value, label, stream) : []),
    ...(canFilter && search ? fieldButtons(field, search) : []),
  ];
  // `_raw` has bytes, which the panel shows as text.
  const sql = field?.name === "_raw" ? textOf(field) : field?.sql;
  const name = element("dt", { title: sql ? `In SQL: ${sql}` : null }, printable(label));
  const parts = [name, element("dd", { class: "actions" }, ...actions), shown];
  return element("div", { class: isLong ? "long" : null }, ...parts);
}

/**
 * @param {Field} field
 * @param {Search} search
 */
function fieldButtons(field, search) {
  const values = { "aria-label": `Most frequent values of ${field.name}`, title: "Most frequent values" };
  const buttons = isComparable(field) ? [button("≡", () => showTopValues(search, field), values)] : [];
  return [...buttons, ...columnButton(field, search)];
}
