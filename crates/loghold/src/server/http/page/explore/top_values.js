// The dialog with the most frequent values of a field, among all rows that match the search.

import { explain, firstRows } from "../api.js";
import { element, find, write } from "../elements.js";
import { counted, number, oneLine } from "../words.js";
import { filterButtons } from "./filter_buttons.js";
import { exactText } from "./times.js";

const VALUES_MAX = 10;

const dialog = /** @type {HTMLDialogElement} */ (find("#values"));

let running = new AbortController();

/**
 * @param {import("./search.js").Search} search
 * @param {import("./fields.js").Field} field
 */
export async function showTopValues({ matches }, field) {
  running.abort();
  running = new AbortController();
  const { signal } = running;
  write("#values h2", `Most frequent values of ${field.name}`);
  write("#values p", "Counting…");
  find("#values ul").replaceChildren();
  dialog.showModal();
  const values = `(SELECT ${field.items ? `unnest(${field.sql})` : field.sql} AS value ${matches})`;
  const sql = `SELECT value, count(*) AS n FROM ${values} GROUP BY value ORDER BY n DESC, value LIMIT ${VALUES_MAX + 1}`;
  try {
    const top = await firstRows(sql, VALUES_MAX, signal);
    const counts = top.hasMore ? await firstRows(`SELECT NULL, count(*) FROM ${values}`, 1, signal) : top;
    const total = counts.rows.reduce((sum, [, count]) => sum + Number(count), 0);
    find("#values ul").replaceChildren(...top.rows.map(([value, count]) => line(field, value, Number(count), total)));
    const all = counted(total, field.items ? "list item" : "matching row");
    write("#values p", `${top.hasMore ? `The top ${VALUES_MAX} values` : "All values"} of ${all}. ${field.note ?? ""}`);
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
