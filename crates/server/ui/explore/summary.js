// The line that says how many rows there are, and the notes on what is not shown.

import { navigate, optionsInAddress } from "../address.js";
import { button, find, write } from "../elements.js";
import { splitAtLimit } from "../sql.js";
import { counted, number } from "../words.js";
import { namedRange } from "./range.js";
import { MORE_ROWS, NEIGHBOURS, ROWS } from "./search.js";
import { isConverted, shortClockText } from "./times.js";

/** @param {import("./results.js").Results | null} results */
export function drawSummary(results) {
  const { search, histogram, chart } = results ?? {};
  const onTerms = search?.notes.filter(({ isForEmptyResult }) => !isForEmptyResult || results?.rows.length === 0) ?? [];
  const notes = [...new Set(onTerms.map(({ text }) => text)), ...(histogram?.notes ?? []), ...(chart?.notes ?? [])];
  const [count, more] = !results ? ["", []] : results.search.table ? ofSearch(results) : ofTypedQuery(results, notes);
  if (results?.misdated && search?.table) {
    notes.push(misdatedNote(results.misdated, search.table.time));
    more.push(button("Show by arrival", () => navigate({ time: "_appended_at", row: null })));
  }
  write("#count", count);
  write("#notes", notes.join(" "));
  find("#offers").replaceChildren(...more);
}

/**
 * @param {import("./results.js").Misdated} misdated
 * @param {import("./roles.js").EventTime} time
 */
function misdatedNote({ count, firstMs, lastMs }, time) {
  const dates = new Set([firstMs, lastMs].map((ms) => shortClockText(ms, isConverted(time.kind))));
  const rows = `${counted(count, "matching row")} arrived in this range, but ${count === 1 ? "is" : "are"} dated outside it`;
  return `${rows}: ${[...dates].join(" to ")}. If the sender writes local times, pin ${time.name} as "time in ZONE".`;
}

/**
 * @param {import("./results.js").Results} results
 * @returns {[string, HTMLElement[]]}
 */
function ofSearch({ search, rows, histogram }) {
  const range = search.table?.range;
  if (!range) {
    return [
      `Record ${optionsInAddress().get("around")}, with up to ${NEIGHBOURS} rows on each side, in the order of arrival`,
      [],
    ];
  }
  if (rows.length === 0) {
    const widen = button("Search all time", () => navigate(namedRange("all")));
    return range.type === "all" ? ["No row matches", []] : ["No row matches in this time range", [widen]];
  }
  const limit = optionsInAddress().has("more") ? MORE_ROWS : ROWS;
  // The rows and their count come from two queries, between which records can arrive or expire.
  if (rows.length < limit || histogram?.total === limit) {
    return [counted(rows.length, "row"), []];
  }
  const total = histogram && histogram.total > limit ? ` of ${number(histogram.total)}` : "";
  const more = button(`Show ${number(MORE_ROWS)}`, () => navigate({ more: "1" }, "replace"));
  return [`The first ${number(limit)}${total} rows`, limit < MORE_ROWS ? [more] : []];
}

/**
 * @param {import("./results.js").Results} results
 * @param {string[]} notes Gets those on a truncated result.
 * @returns {[string, HTMLElement[]]}
 */
function ofTypedQuery({ search, rows, fetched, chart }, notes) {
  const count = fetched.rows.length;
  const limit = splitAtLimit(search.sql)?.limit.match(/limit\s+(\d+)/i)?.[1];
  if (chart && fetched.hasMore) {
    notes.push(`The result is truncated: the chart has only its first ${number(count)} rows.`);
  } else if (chart && Number(limit) === count) {
    notes.push(`The chart ends at the query's LIMIT ${limit}.`);
  }
  if (rows.length === count && !fetched.hasMore) {
    return [counted(count, "row"), []];
  }
  const total = fetched.hasMore ? "" : ` of ${number(count)}`;
  return [`The first ${number(rows.length)}${total} rows. The download contains all rows`, []];
}
