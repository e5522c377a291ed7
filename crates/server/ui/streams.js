// The list of the named streams, or how to make the first one.

import { addressOf, carriedOptions } from "./address.js";
import { element, find, showTable, write } from "./elements.js";
import { plot } from "./plot.js";
import { forOpenTelemetry, forSending, showSnippets } from "./snippets.js";
import { quoted } from "./sql.js";
import { bytes, counted, number, rate, time } from "./words.js";

const STREAMS_MAX = 50;

/** From this many streams on, there is a field to search them. */
const SEARCHED_MIN = 10;

/**
 * @param {string} stream
 * @param {string} text
 */
export function linkTo(stream, text) {
  return element("a", { href: addressOf(stream, {}, carriedOptions()) }, text);
}

/**
 * @param {import("./api.js").Listing} listing
 * @param {import("./api.js").Trouble[]} troubles
 */
export function drawStreams(listing, troubles) {
  const { streams } = listing;
  find("#first").hidden = streams.length > 0;
  showSnippets("#first .snippets", { ...forSending("orders", listing), ...forOpenTelemetry() });
  const search = /** @type {HTMLInputElement} */ (find("#search"));
  search.hidden = streams.length < SEARCHED_MIN && !search.value;
  const ailing = new Set(troubles.map((trouble) => trouble.stream));
  const found = streams.filter(({ name }) => name.toLowerCase().includes(search.value.trim().toLowerCase()));
  // Rows that change places are hard to click. So the busy ones come first only if some have to be left out.
  /** @param {import("./api.js").StreamRow} row */
  const rank = (row) => (ailing.has(row.name) ? 0 : found.length > STREAMS_MAX && row.last_hour.some(Boolean) ? 1 : 2);
  const shown = found.toSorted((one, other) => rank(one) - rank(other)).slice(0, STREAMS_MAX);
  const rows = shown.map((row) => [
    element("span", {}, linkTo(row.name, row.name), ...remarks(row, ailing.has(row.name))),
    row.rows === null ? "not known" : number(row.rows),
    plot(row.last_hour),
    rate(row.rate),
    bytes(row.bytes),
    unsealed(row),
    consumers(row),
  ]);
  showTable("#streams", ["Stream", "Rows", "Last hour", "Rate", "Size", "Unsealed", "Consumers"], rows);
  find("#streams").hidden = streams.length === 0;
  const [carried, terms] = [carriedOptions(), carriedOptions().get("q")];
  find("#carried").hidden = !["q", "range", "from", "at"].some((name) => carried.has(name));
  write("#carried span", `Streams open with the last time range${terms ? ` and the search ${terms}` : ""}.`);
  const hidden = found.length - shown.length;
  const more = hidden ? `Search by name to see the other ${number(hidden)}. ` : "";
  const free = listing.free_bytes === null ? "" : `, whose disk has ${bytes(listing.free_bytes)} free`;
  const places = `The tables are stored in ${listing.store}, and the logs in ${listing.dir}${free}.`;
  write("#streams .more", (found.length ? more : "No stream matches. ") + places);
  drawViews(listing);
}

/**
 * A view opens as a query on the page of a stream that it reads.
 * @param {import("./api.js").Listing} listing
 */
function drawViews({ streams, views = [] }) {
  const rows = views.map(({ name, sql, tables }) => {
    const stream = streams.find(({ table }) => tables.some((path) => path.join(".") === table)) ?? streams[0];
    const href = stream && addressOf(stream.name, { sql: `SELECT * FROM ${quoted(name)}` });
    return [href ? element("a", { href }, name) : name, element("code", {}, sql)];
  });
  showTable("#views", ["View", "Query"], rows);
}

/**
 * @param {import("./api.js").StreamRow} row
 * @param {boolean} isAiling
 */
function remarks(row, isAiling) {
  return [
    ...(isAiling ? [" ", element("span", { class: "tag care" }, "unhealthy")] : []),
    ...(row.misfits ? [" ", element("span", { class: "tag" }, counted(row.misfits, "misfit"))] : []),
  ];
}

/** @param {import("./api.js").StreamRow} row */
export function unsealed(row) {
  if (row.unsealed) {
    return `${counted(row.unsealed, "record")}, for ${time(row.lag_ms ?? 0)}`;
  }
  return row.rows === null ? "not known" : "none";
}

/** @param {import("./api.js").StreamRow} row */
function consumers({ consumer_count: count, slowest_consumer: slowest }) {
  if (!slowest) {
    return "none";
  }
  if (!slowest.lag) {
    return count === 1 ? `${slowest.name} is caught up` : `${number(count)} are caught up`;
  }
  const behind = `${slowest.name} is ${counted(slowest.lag, "record")} behind`;
  return count === 1 ? behind : `${number(count)}, of which ${behind}`;
}
