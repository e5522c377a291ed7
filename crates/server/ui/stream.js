// The view of one stream, with its tabs: rows, a trace, figures, columns, and the lines to copy.

import { addressWith, navigate, optionsInAddress, streamInAddress } from "./address.js";
import { firstRows, get, Refused } from "./api.js";
import { element, find, put, showTable, write } from "./elements.js";
import { drawExplorer, forgetExplorer, redrawExplorer } from "./explore/explorer.js";
import { notesOnUnparsed } from "./explore/fields.js";
import { closeRecord } from "./explore/record.js";
import { drawTrace, forgetTrace, redrawTrace } from "./explore/trace.js";
import { showConsumers } from "./log.js";
import { plot, plotInWords } from "./plot.js";
import { command, copyable, forReading, forSending, showSnippets } from "./snippets.js";
import { pathOf, recordsByMinute } from "./sql.js";
import { unsealed } from "./streams.js";
import { bytes, counted, number, rate, sentence } from "./words.js";

/** The tabs besides the rows and a trace, by their names in the address. */
const TABS = { overview: "Overview", columns: "Columns", connect: "Connect" };

/** The consumer that seals a stream. The figure of unsealed records says how far it is. */
const SEALER = "sealer";

const CONSUMERS_MAX = 100;
const MISFITS_MAX = 20;

/** What a column of timestamps loses if it is pinned as a number. */
const PIN_LOSSES = new Map([
  ["long", ", which moves earlier values with a fraction to _rest"],
  ["double", ", which rounds earlier values beyond 2^53"],
]);

const MINUTE_MS = 60_000;

/** The daemon counts records from its start on. These are a stream's earlier ones, by their minute since 1970. */
let earlier = { of: "", minutes: new Map() };

/**
 * What the server has last said about the stream in the address.
 * @type {{ stream: import("./api.js").Stream, listing: import("./api.js").Listing, now: import("./api.js").Overview } | null}
 */
let latest = null;

/**
 * @param {string} name
 * @param {import("./api.js").Listing} listing
 * @param {import("./api.js").Overview} now
 */
export async function drawStream(name, listing, now) {
  const path = `v1/streams/${encodeURIComponent(name)}`;
  /** @type {import("./api.js").Stream | Refused} */
  const stream = await get(`${path}?last-hour`).catch(refusal);
  if (streamInAddress() !== name) {
    return;
  }
  if (stream instanceof Refused || (latest && hasLostValues(latest.stream, stream))) {
    forgetStream();
  }
  write("#stream h2", name);
  write("#stream-problem", stream instanceof Refused ? sentence(stream.message) : "");
  find("#stream").hidden = false;
  if (stream instanceof Refused) {
    return;
  }
  latest = { stream, listing, now };
  find("#about").hidden = false;
  drawFigures(stream);
  drawColumns(stream);
  const consumers = stream.consumers.filter((consumer) => consumer.name !== SEALER);
  showConsumers("#consumers", consumers.toSorted((one, other) => other.lag - one.lag).slice(0, CONSUMERS_MAX));
  showSnippets("#send .snippets", forSending(name, listing));
  showSnippets("#read .snippets", forReading(stream.table, listing));
  await drawTab(latest);
}

/**
 * Returns whether rows were erased or a column was dropped. Those values have to leave the screen even while it is paused.
 * @param {import("./api.js").Stream} before
 * @param {import("./api.js").Stream} now
 */
function hasLostValues(before, now) {
  const [was, is] = [before, now].map(({ erasing }) => erasing ?? { in_table: 0, in_files: 0 });
  const names = new Set(now.columns.map(({ name }) => name));
  const isErased = is.in_table < was.in_table || is.in_files > was.in_files;
  return isErased || before.id !== now.id || before.columns.some(({ name }) => !names.has(name));
}

/** Shows a changed address. Returns false if it has left the stream that the page knows. */
export function followAddress() {
  if (latest?.stream.name !== streamInAddress()) {
    forgetStream();
    scrollTo(0, 0);
    return false;
  }
  drawTab(latest);
  const tab = tabInAddress();
  if (tab === "rows") {
    redrawExplorer();
  } else if (tab === "trace") {
    redrawTrace();
  } else {
    closeRecord();
  }
  return true;
}

function forgetStream() {
  latest = null;
  [find("#stream").hidden, find("#about").hidden] = [true, true];
  find("#tabs").replaceChildren();
  write("#stream-problem", "");
  forgetExplorer();
  forgetTrace();
}

function tabInAddress() {
  const options = optionsInAddress();
  const tab = options.get("tab") ?? "";
  return Object.hasOwn(TABS, tab) ? tab : options.has("trace") ? "trace" : "rows";
}

/**
 * Only the tab that is shown sends queries.
 * @param {NonNullable<typeof latest>} state
 */
async function drawTab({ stream, listing, now }) {
  const tab = tabInAddress();
  for (const pane of find("#about").querySelectorAll("[data-tab]")) {
    pane.toggleAttribute("hidden", pane.getAttribute("data-tab") !== tab);
  }
  /** @param {string} name @param {string} title @param {import("./address.js").Changes} changes */
  const link = (name, title, changes) => {
    const attributes = {
      href: addressWith({ ...changes, row: null, of: null }),
      "aria-current": name === tab ? "page" : null,
    };
    const remark =
      name === "columns" && stream.misfits
        ? [" ", element("span", { class: "tag" }, counted(stream.misfits, "misfit"))]
        : [];
    return element("a", attributes, title, ...remark);
  };
  put(find("#tabs"), [
    link("rows", "Rows", { tab: null, trace: null }),
    ...(optionsInAddress().has("trace") ? [link("trace", "Trace", { tab: null })] : []),
    ...Object.entries(TABS).map(([name, title]) => link(name, title, { tab: name })),
  ]);
  if (tab !== "trace") {
    forgetTrace();
  }
  if (tab === "rows") {
    drawExplorer(stream, now.unix_ms);
  } else if (tab === "trace") {
    drawTrace(stream, listing);
  } else if (tab === "overview") {
    await drawHour(stream, now);
  }
}

/**
 * Returns an answer with an error status, and passes on any other failure.
 * @param {unknown} error
 */
function refusal(error) {
  if (error instanceof Refused) {
    return error;
  }
  throw error;
}

/** @param {import("./api.js").Stream} stream */
function drawFigures(stream) {
  const figures = [
    ["Rows", stream.rows === null ? "not known" : number(stream.rows)],
    ["Rate in the last minute", rate(stream.rate)],
    ["Size in the store", bytes(stream.bytes)],
    ["Unsealed", unsealed(stream)],
  ];
  put(
    find("#figures dl"),
    figures.map(([name, value]) => element("div", {}, element("dt", {}, name), element("dd", {}, value))),
  );
  const expires = stream.expire.length
    ? `Retention: at most ${stream.expire.join(" and ")} of rows`
    : "Rows never expire";
  write("#figures p", `Table: ${stream.table}. ${expires}.`);
}

/**
 * @param {import("./api.js").Stream} stream
 * @param {import("./api.js").Overview} now
 */
async function drawHour(stream, { began_unix_ms: beganMs, unix_ms: nowMs }) {
  const [of, count] = [`${stream.name} ${beganMs}`, stream.last_hour.length];
  const first = Math.floor(nowMs / MINUTE_MS) - count + 1;
  let lacking = "";
  if (earlier.of !== of && first * MINUTE_MS < beganMs) {
    const sql = recordsByMinute(stream, first * MINUTE_MS, beganMs);
    const rows = await firstRows(sql, count, AbortSignal.timeout(MINUTE_MS), null).then(
      ({ rows }) => rows,
      () => null,
    );
    earlier = {
      of: rows ? of : "",
      minutes: new Map(rows?.map(([minute, records]) => [Number(minute), Number(records)])),
    };
    lacking = rows ? "" : " The plot omits records from before the server started.";
  }
  const minutes = stream.last_hour.map(
    (records, at) => records + ((earlier.of === of && earlier.minutes.get(first + at)) || 0),
  );
  put(find("#hour .drawing"), [plot(minutes)]);
  write("#hour p", plotInWords(minutes) + lacking);
}

/** @param {import("./api.js").Stream} stream */
function drawColumns(stream) {
  const { name, columns, notes, erasing, rows: left, next } = stream;
  const unparsedNotes = notesOnUnparsed(stream);
  const rows = columns.map((column) => {
    const remarks = [
      column.name.includes("[]") && `the first item is ${pathOf(column.name)} in SQL`,
      unparsedNotes.get(column.name),
      column.is_pinned && "pinned",
      column.is_renamed && `has the key ${column.path}`,
      column.widened_at !== null && `widened at record ${number(column.widened_at)}`,
    ];
    const misfits = column.misfits ? element("span", { class: "tag" }, number(column.misfits)) : "";
    return [column.name, column.type, misfits, remarks.filter(Boolean).join(", ")];
  });
  showTable("#columns", ["Column", "Type", "Misfits", "Notes"], rows);
  const unfit = columns.filter((column) => column.misfits > 0 && left !== 0).slice(0, MISFITS_MAX);
  const findings = unfit.map(({ name: column, path, type, misfits, first_misfit: first, mend }) => {
    const values = counted(misfits, "value does", "values do");
    const what = `${values} not fit the column ${column}, whose type is ${type}.`;
    const where = `The column _rest has ${misfits === 1 ? "it, in" : "them, beginning with"} record ${number(first ?? 0)}.`;
    const loss = (type === "time" && PIN_LOSSES.get(mend ?? "")) || "";
    const step = mend
      ? ` To move ${misfits === 1 ? "it" : "them"} into the column, pin its type as ${mend}${loss}:`
      : "";
    const pin = mend ? [copyable(command("stream pin", [name, path, mend]))] : [];
    return element("li", {}, element("strong", {}, what), element("p", {}, where + step), ...pin);
  });
  const erased = erasing ? ["values of erased records are still in files that are pending deletion"] : [];
  const hasLostRows = left !== null && left < next - 1 && findings.length + notes.length > 0;
  const gone = hasLostRows ? ["these counts include the rows that have expired or been erased"] : [];
  const others = [...notes, ...gone, ...erased].map((note) => element("li", {}, sentence(note)));
  put(find("#findings ul"), [...findings, ...others]);
  find("#findings").hidden = findings.length + others.length === 0;
}

function closeRow() {
  if (find("#record").contains(document.activeElement)) {
    find(tabInAddress() === "trace" ? "#trace h2" : "#rows").focus();
  }
  navigate({ row: null, of: null }, "replace");
}

find("#close-record").addEventListener("click", closeRow);
addEventListener("keydown", ({ key }) => {
  if (key === "Escape" && !find("#record").hidden && !document.querySelector("dialog[open]")) {
    closeRow();
  }
});
