// The view of one stream: its figures, its columns, its query box, and the lines to copy.

import { firstRows, get, Refused } from "./api.js";
import { element, find, put, showTable, write } from "./elements.js";
import { showConsumers } from "./log.js";
import { plot, plotInWords } from "./plot.js";
import { drawQuery, forgetQuery } from "./query.js";
import { command, copyable, forReading, forSending, showSnippets } from "./snippets.js";
import { recordsByMinute } from "./sql.js";
import { streamInAddress, unsealed } from "./streams.js";
import { bytes, counted, number, rate, sentence } from "./words.js";

/** The consumer that seals a stream. The figure of unsealed records says how far it is. */
const SEALER = "sealer";

const CONSUMERS_MAX = 100;
const MISFITS_MAX = 20;

const MINUTE_MS = 60_000;

/** The daemon counts records from its start on. These are a stream's earlier ones, by their minute since 1970. */
let earlier = { of: "", minutes: new Map() };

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
  write("#stream h2", name);
  find("#stream").hidden = false;
  find("#about").hidden = stream instanceof Refused;
  if (stream instanceof Refused) {
    write("#stream .soft", sentence(stream.message));
    forgetQuery();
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
  drawQuery(stream);
  await drawHour(stream, now);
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
    const rows = await firstRows(sql, count, AbortSignal.timeout(MINUTE_MS)).then(
      ({ rows }) => rows,
      () => null,
    );
    earlier = {
      of: rows ? of : "",
      minutes: new Map(rows?.map(([minute, records]) => [Number(minute), Number(records)])),
    };
    lacking = rows ? "" : " The plot lacks the records from before the daemon's start.";
  }
  const minutes = stream.last_hour.map(
    (records, at) => records + ((earlier.of === of && earlier.minutes.get(first + at)) || 0),
  );
  put(find("#hour .drawing"), [plot(minutes)]);
  write("#hour p", plotInWords(minutes) + lacking);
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
