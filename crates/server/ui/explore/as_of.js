// A view of the past: the link that freezes the current view, and the line that says when a view is frozen.

import { addressWith, asOfInAddress, navigate, optionsInAddress } from "../address.js";
import { firstRows } from "../api.js";
import { find, write } from "../elements.js";
import { copyable } from "../snippets.js";
import { oneLine } from "../words.js";
import { millisecondsOf, shortClockText, showsLocalTime } from "./times.js";

const dialog = /** @type {HTMLDialogElement} */ (find("#link"));

/**
 * Returns the time that the address has frozen, or else the given one. The server rejects an invalid time.
 * @param {number} nowMs
 */
export function viewTimeMs(nowMs) {
  const ms = Date.parse(asOfInAddress() ?? "");
  return Number.isNaN(ms) ? nowMs : ms;
}

/**
 * Returns `now()`. The browser's clock may be wrong, and the time in the server's events is seconds old.
 * @param {AbortSignal} signal
 */
export async function fetchNowMs(signal) {
  const { rows } = await firstRows("SELECT epoch_ms(now())", 1, signal);
  return Number(rows[0][0]);
}

/**
 * Returns the time as of which a search gives these results. Records can arrive between reading the clock and the rows.
 * @param {import("./rows.js").Shown} shown
 * @param {number} startedMs
 */
export function seenAtMs({ search, columns, rows }, startedMs) {
  const at = columns.findIndex(({ name }) => name === "_appended_at");
  const arrivals = search.table ? rows.map((row) => millisecondsOf(row[at])) : [];
  // Timestamps have microseconds, so this rounds up.
  return Math.max(startedMs, ...arrivals) + 1;
}

/**
 * Shows and copies the link to the current view as of a time, at which a relative range then ends.
 * @param {number} seenMs
 * @param {string} defaultRange It depends on the size of the table, so the link has to name it.
 */
export function showLink(seenMs, defaultRange) {
  const options = optionsInAddress();
  const at = asOfInAddress() ?? new Date(seenMs).toISOString();
  const hasRange = ["sql", "range", "from", "around"].some((name) => options.has(name));
  const address = addressWith({ at, live: null, ...(hasRange ? {} : { range: defaultRange }) });

  write("#link p", `It shows this view as of ${timeText(at)}.`);
  find("#link div").replaceChildren(copyable(new URL(address, location.href).href));
  dialog.showModal();
  find("#link .snippet button").click();
}

function drawAsOf() {
  const at = asOfInAddress();
  find("#as-of").hidden = at === null;
  write("#as-of strong", at === null ? "" : `As of ${timeText(at)}.`);
}

/** @param {string} at */
function timeText(at) {
  const ms = Date.parse(at);
  if (Number.isNaN(ms)) {
    return oneLine(at);
  }
  return `${shortClockText(ms, showsLocalTime())} ${showsLocalTime() ? "local time" : "UTC"}`;
}

find("#as-of button").addEventListener("click", () => navigate({ at: null, row: null }));
addEventListener("hashchange", () => {
  dialog.close();
  drawAsOf();
});
drawAsOf();
