// The dialog with the most frequent values of a field or patterns of messages, among the rows that match the search.

import { explain, firstRows } from "../api.js";
import { element, find, write } from "../elements.js";
import { counted, number, oneLine } from "../words.js";
import { sqlName } from "./fields.js";
import { filterButtons } from "./filter_buttons.js";
import { firstValue, patternSql, withComputed } from "./roles.js";
import { exactText, isConverted, shortClockText } from "./times.js";

const VALUES_MAX = 10;
const PATTERNS_MAX = 100;

/** Patterns are found in this many of the newest matches, because each costs a regular expression. */
const MESSAGES_MAX = 100_000;

const dialog = /** @type {HTMLDialogElement} */ (find("#values"));

let running = new AbortController();

/**
 * @param {import("./search.js").Search} search
 * @param {import("./fields.js").Field} field
 */
export function showTopValues(search, field) {
  const title = `Most frequent values of ${oneLine(sqlName(field))}`;
  return show(title, "values", (signal) => fetchTopValues(search, field, signal));
}

/**
 * Returns a list item for each of a field's most frequent values, and a sentence on what was counted.
 * @param {import("./search.js").Search} search
 * @param {import("./fields.js").Field} field
 * @param {AbortSignal} signal
 */
export async function fetchTopValues({ matches }, field, signal) {
  const values = `(SELECT ${field.items ? `unnest(${field.sql})` : field.sql} AS value ${matches})`;
  const sql = `SELECT value, count(*) AS n FROM ${values} GROUP BY value ORDER BY n DESC, value LIMIT ${VALUES_MAX + 1}`;
  const top = await firstRows(sql, VALUES_MAX, signal);
  const counts = top.hasMore ? await firstRows(`SELECT NULL, count(*) FROM ${values}`, 1, signal) : top;
  const total = counts.rows.reduce((sum, [, count]) => sum + Number(count), 0);
  const all = counted(total, field.items ? "list item" : "matching row");
  return {
    lines: top.rows.map(([value, count]) => line(field, value, Number(count), total)),
    summary: `${top.hasMore ? `The top ${VALUES_MAX} values` : "All values"} of ${all}. ${field.note ?? ""}`,
  };
}

/** @param {import("./rows.js").Shown} shown */
export function showPatterns({ search: { matches, table, fields }, columns }) {
  const field = (table ? fields : withComputed(columns, null)).find(({ role }) => role === "pattern");
  if (!field?.sources) {
    return;
  }
  const [message, time] = [firstValue(field.sources), table ? `epoch_ms(${table.time.sql})` : "NULL::BIGINT"];
  const newest = `SELECT ${message} AS _m, ${time} AS _t ${matches} ${table ? "ORDER BY _record DESC" : ""} LIMIT ${MESSAGES_MAX}`;
  const groups = `SELECT ${patternSql("_m")} AS value, count(*) AS n, min(_t) FROM (${newest}) GROUP BY 1`;
  const sql = `SELECT *, sum(n) OVER (), count(*) OVER () FROM (${groups}) ORDER BY n DESC, value LIMIT ${PATTERNS_MAX}`;
  show("Patterns of messages", "patterns", async (signal) => {
    const { rows } = await firstRows(sql, PATTERNS_MAX, signal);
    const [total = 0, patterns = 0] = rows[0]?.slice(3).map(Number) ?? [];
    const lines = rows.map(([value, count, firstMs]) => {
      const item = line(field, value, Number(count), total);
      const first =
        table && firstMs ? `since ${shortClockText(Number(firstMs), isConverted(table.time.kind)).slice(0, 19)}` : "";
      item.lastElementChild?.before(element("span", { class: "soft first" }, first));
      return item;
    });
    const some = total === MESSAGES_MAX ? `${table ? "the newest" : "the first"} ` : "";
    const top = patterns > PATTERNS_MAX ? `The top ${PATTERNS_MAX} of ` : "";
    const summary = `${top}${counted(patterns, "pattern")} in ${some}${counted(total, "matching row")}. * stands for a word with a digit.`;
    return { lines, summary };
  });
}

/**
 * @param {string} title
 * @param {"values" | "patterns"} kind
 * @param {(signal: AbortSignal) => Promise<{ lines: HTMLElement[], summary: string }>} load
 */
async function show(title, kind, load) {
  running.abort();
  running = new AbortController();
  const { signal } = running;
  write("#values h2", title);
  write("#values p", "Counting…");
  find("#values ul").replaceChildren();
  dialog.className = kind;
  dialog.showModal();
  try {
    const { lines, summary } = await load(signal);
    find("#values ul").replaceChildren(...lines);
    write("#values p", summary);
  } catch (error) {
    if (!signal.aborted) {
      write("#values p", explain(error));
    }
  }
}

/**
 * @param {import("./fields.js").Field} field
 * @param {string | null} value
 * @param {number} count
 * @param {number} total
 */
function line(field, value, count, total) {
  const whole = value !== null && field.kind === "time" ? exactText(value) : (value ?? "null");
  const text = oneLine(whole);
  const share = (count / total).toLocaleString("en-US", { style: "percent", maximumSignificantDigits: 3 });
  const name = element("span", { class: value === null ? "value null" : "value", title: text }, text);
  name.style.setProperty("--share", `${(count / total) * 100}%`);
  // For a list, the term for NULL would mean the list and not an item.
  const buttons = field.items && value === null ? [] : filterButtons(field, value, text);
  return element(
    "li",
    {},
    name,
    element("span", {}, number(count)),
    element("span", { class: "soft" }, share),
    element("span", { class: "actions" }, ...buttons),
  );
}

dialog.addEventListener("close", () => dialog.open || running.abort());
addEventListener("hashchange", () => dialog.close());
