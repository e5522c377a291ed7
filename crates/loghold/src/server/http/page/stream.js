// The view of one stream: its figures, its columns, its newest rows, and the lines to copy.

import { get, Refused } from "./api.js";
import { element, find, put, showTable, write } from "./elements.js";
import { showConsumers } from "./log.js";
import { plot, plotInWords } from "./plot.js";
import { command, copyable, forReading, forSending, showSnippets } from "./snippets.js";
import { streamInAddress, unsealed } from "./streams.js";
import { bytes, counted, number, rate, sentence } from "./words.js";

/** The consumer that seals a stream. The figure of unsealed records says how far it is. */
const SEALER = "sealer";

const CONSUMERS_MAX = 100;
const MISFITS_MAX = 20;

/** The newest rows show at most this many of the user's columns. */
const COLUMNS_MAX = 60;

/** The columns that every table has. The first is shown before the user's, and the others after them if they have a value. */
const FIRST = ["_record"];
const LAST = ["_rest", "_exact", "_raw", "_type", "_key", "_headers", "_sent_at", "_tombstone", "_appended_at"];

/** The state of the table whose rows are shown. They are only read again when it changes. */
let rowsOf = "";

/**
 * @param {string} name
 * @param {import("./api.js").Listing} listing
 */
export async function drawStream(name, listing) {
  const path = `v1/streams/${encodeURIComponent(name)}`;
  /** @type {import("./api.js").Stream | Refused} */
  const stream = await get(`${path}?last-hour`).catch(refusal);
  if (streamInAddress() !== name) {
    return;
  }
  write("#stream h2", name);
  find("#stream").hidden = false;
  find("#about").hidden = stream instanceof Refused;
  if (stream instanceof Refused) {
    write("#stream .soft", sentence(stream.message));
    return;
  }
  const expires = stream.expire.length
    ? `It keeps at most ${stream.expire.join(" and ")} of rows`
    : "Its rows never expire";
  write("#stream .soft", `Its table is ${stream.table}. ${expires}.`);
  drawFigures(stream);
  drawColumns(stream);
  const consumers = stream.consumers.filter((consumer) => consumer.name !== SEALER);
  showConsumers("#consumers", consumers.toSorted((one, other) => other.lag - one.lag).slice(0, CONSUMERS_MAX));
  showSnippets("#send .snippets", forSending(name, listing));
  showSnippets("#read .snippets", forReading(stream.table, listing));
  const state = JSON.stringify([name, stream.next, stream.rows, stream.columns, stream.erasing?.in_table]);
  const isOther = !rowsOf.startsWith(JSON.stringify([name]).slice(0, -1));
  // New rows would move the text that somebody is about to copy.
  const isSelected = getSelection()?.type === "Range" && find("#newest").contains(getSelection()?.anchorNode ?? null);
  if (state !== rowsOf && (isOther || !isSelected)) {
    if (isOther) {
      find("#newest").hidden = true;
    }
    /** @type {import("./api.js").Rows | Refused} */
    const rows = await get(`${path}/rows`).catch(refusal);
    rowsOf = rows instanceof Refused ? JSON.stringify([name]) : state;
    drawRows(rows);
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
    ["To be sealed", unsealed(stream)],
  ];
  put(
    find("#figures dl"),
    figures.map(([name, value]) => element("div", {}, element("dt", {}, name), element("dd", {}, value))),
  );
  put(find("#hour .drawing"), [plot(stream.last_hour)]);
  write("#hour p", `${plotInWords(stream.last_hour)} The plot begins anew when the daemon starts.`);
}

/** @param {import("./api.js").Stream} stream */
function drawColumns({ name, columns, notes, erasing, rows: left, next }) {
  const rows = columns.map((column) => {
    const remarks = [
      column.is_pinned && "pinned",
      column.is_renamed && `has the key ${column.path}`,
      column.widened_at !== null && `widened at record ${number(column.widened_at)}`,
    ];
    const misfits = column.misfits ? element("span", { class: "tag" }, number(column.misfits)) : "";
    return [column.name, column.type, misfits, remarks.filter(Boolean).join(", ")];
  });
  showTable("#columns", ["Column", "Type", "Misfits", "Remarks"], rows);
  const unfit = columns.filter((column) => column.misfits > 0 && left !== 0).slice(0, MISFITS_MAX);
  const findings = unfit.map(({ name: column, path, type, misfits, first_misfit: first, mend }) => {
    const values = counted(misfits, "value does", "values do");
    const what = `${values} not fit the column ${column}, whose type is ${type}.`;
    const where = `The column _rest has ${misfits === 1 ? "it, in" : "them, beginning with"} record ${number(first ?? 0)}.`;
    const step = mend ? ` To move ${misfits === 1 ? "it" : "them"} into the column, pin its type as ${mend}:` : "";
    const pin = mend ? [copyable(command("stream pin", [name, path, mend]))] : [];
    return element("li", {}, element("strong", {}, what), element("p", {}, where + step), ...pin);
  });
  const erased = erasing ? ["values of erased records are still in files that wait for their removal"] : [];
  const hasLostRows = left !== null && left < next - 1 && findings.length + notes.length > 0;
  const gone = hasLostRows ? ["these counts include the rows that have expired or been erased"] : [];
  const others = [...notes, ...gone, ...erased].map((note) => element("li", {}, sentence(note)));
  put(find("#findings ul"), [...findings, ...others]);
  find("#findings").hidden = findings.length + others.length === 0;
}

/** @param {import("./api.js").Rows | Refused} newest */
function drawRows(newest) {
  const { columns, rows } = newest instanceof Refused ? { columns: [], rows: [] } : newest;
  /** @param {string} name */
  const hasValue = (name) => rows.some((row) => (row[columns.indexOf(name)] ?? null) !== null);
  const own = columns.filter((name) => !FIRST.includes(name) && !LAST.includes(name));
  const kept = own.length > COLUMNS_MAX ? own.filter(hasValue).slice(0, COLUMNS_MAX) : own;
  const shown = [...FIRST, ...kept, ...LAST.filter(hasValue)];
  /** @param {(string | null)[]} row */
  const cells = (row) => shown.map((name) => row[columns.indexOf(name)] ?? element("i", { class: "soft" }, "null"));
  showTable("#newest", rows.length ? shown : [], rows.map(cells));
  find("#newest").hidden = false;
  const hidden = own.length - kept.length;
  const more = hidden ? `The table has ${counted(hidden, "more column")}.` : "";
  const none = newest instanceof Refused ? `The rows cannot be read: ${newest.message}.` : "The table has no rows.";
  write("#newest .more", rows.length ? more : none);
}
