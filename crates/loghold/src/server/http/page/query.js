// The query box of a stream. It follows the newest rows until somebody types a query.

import { firstRows, query, Refused } from "./api.js";
import { chart } from "./chart.js";
import { element, find, put, showTable, write } from "./elements.js";
import { canFilter, filtered, newestRows, pathOf } from "./sql.js";
import { addressOf, queryInAddress } from "./streams.js";
import { counted, number, sentence } from "./words.js";

const ROWS_MAX = 1000;
const LETTERS_MAX = 500;
const OFFERS_MAX = 12;

const field = /** @type {HTMLTextAreaElement} */ (find("#sql"));

/** @type {import("./api.js").Stream | null} */
let stream = null;

/** The query that the page itself has put into the field, and the state of the table at that time. */
let [own, ownState] = ["", ""];

/** The query whose rows are shown. @type {{ sql: string, result: import("./api.js").Rows } | null} */
let shown = null;

/** @type {AbortController | null} */
let running = null;

/**
 * Takes the latest state of the stream that the address names.
 * @param {import("./api.js").Stream} latest
 */
export function drawQuery(latest) {
  const [isOther, asked] = [stream?.name !== latest.name, queryInAddress()];
  const state = JSON.stringify([latest.next, latest.rows, latest.columns, latest.erasing?.in_table]);
  // New rows would move the text that somebody is about to copy.
  const isSelected = getSelection()?.type === "Range" && find("#rows").contains(getSelection()?.anchorNode ?? null);
  const isFollowing =
    asked === null && field.value === own && !running && !isSelected && document.activeElement !== field;
  stream = latest;
  if (isOther || (isFollowing && state !== ownState)) {
    [own, ownState] = [newestRows(latest), state];
    field.value = asked ?? own;
    if (isOther) {
      show(null);
    }
    offerNames();
    run();
  }
}

/** Lets the next state begin anew, because the address has changed. */
export function forgetQuery() {
  running?.abort();
  stream = null;
}

/**
 * Does some work until it ends or is cancelled, and says why it has failed.
 * @param {(signal: AbortSignal) => Promise<void>} work
 */
async function cancellable(work) {
  running?.abort();
  const mine = new AbortController();
  running = mine;
  find("#query").setAttribute("aria-busy", "true");
  find("#cancel").removeAttribute("disabled");
  const failure = await work(mine.signal).catch((error) => error);
  if (running === mine) {
    running = null;
    find("#query").setAttribute("aria-busy", "false");
    find("#cancel").setAttribute("disabled", "");
    const hint = failure instanceof Refused && failure.hint ? ` ${sentence(failure.hint).replace(/\?\.$/, "?")}` : "";
    const why = mine.signal.aborted ? "The query was cancelled." : failure ? sentence(failure.message) + hint : "";
    write("#query [role=alert]", why);
    return failure;
  }
}

async function run() {
  const sql = field.value;
  const failure = await cancellable(async (signal) => show({ sql, result: await firstRows(sql, ROWS_MAX, signal) }));
  if (failure) {
    show(null);
  }
  if (failure instanceof Refused && failure.place && document.activeElement === field && field.value === sql) {
    const [line, column] = failure.place;
    const lines = sql.split("\n").slice(0, line);
    const at = [...lines.slice(0, -1), [...(lines.at(-1) ?? "")].slice(0, column - 1).join("")].join("\n").length;
    field.setSelectionRange(at, at + (sql.slice(at).match(/^\w+/)?.[0].length ?? 0));
  }
}

/** Runs what is in the field, and keeps it in the address. */
function runTyped() {
  const address = stream && addressOf(stream.name, field.value === own ? null : field.value);
  if (address && address !== location.hash) {
    history.pushState(null, "", address);
  }
  run();
}

/** @param {typeof shown} answered */
function show(answered) {
  shown = answered;
  const { columns, rows, hasMore } = answered?.result ?? { columns: [], rows: [], hasMore: false };
  /** @param {(string | null)[]} row */
  const cells = (row) =>
    row.map((value, at) => {
      const text = value?.slice(0, LETTERS_MAX).concat(value.length > LETTERS_MAX ? "…" : "");
      const kind = [value === null && "soft null", canFilter(columns[at].type) && "filter"].filter(Boolean).join(" ");
      return element("span", { class: kind }, text ?? "null");
    });
  const names = columns.map(({ name }) => name);
  showTable("#rows", rows.length ? names : [], rows.map(cells));
  put(find("#chart"), answered ? chart(answered.result) : []);
  const count = hasMore
    ? `These are the first ${number(ROWS_MAX)} rows, and the download has all`
    : counted(rows.length, "row");
  write(
    "#query > .more",
    answered ? `${count}. ${rows.length ? "A click on a value keeps only the rows that have it." : ""}` : "",
  );
}

/** Offers the columns that continue the word before the cursor. */
function offerNames() {
  const word = wordAtCursor().toLowerCase();
  const names = [...(stream?.columns ?? []).map(({ name }) => pathOf(name)), "_record", "_appended_at", "_rest"];
  const fitting = names.filter((name) => name.replaceAll('"', "").toLowerCase().startsWith(word));
  put(
    find("#names"),
    fitting.slice(0, OFFERS_MAX).map((name) => element("button", { type: "button" }, name)),
  );
}

function wordAtCursor() {
  const before = document.activeElement === field || find("#names").contains(document.activeElement);
  return before ? (field.value.slice(0, field.selectionStart).match(/[\p{L}\p{N}_.[\]]*$/u)?.[0] ?? "") : "";
}

async function download() {
  await cancellable(async (signal) => {
    // An answer that breaks off fails here, so no part of a file is saved.
    const rows = await (await query(field.value, "text/x-loghold-sheet", signal)).blob();
    const broken = (await rows.slice(-4096).text()).match(/\n"(Loghold broke this answer off: [^"]*)$/);
    if (broken) {
      throw new Error(broken[1]);
    }
    const address = URL.createObjectURL(rows);
    element("a", { href: address, download: `${stream?.name ?? "rows"}.csv` }).click();
    setTimeout(() => URL.revokeObjectURL(address), 60_000);
  });
}

field.addEventListener("keydown", (event) => {
  if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) {
    event.preventDefault();
    runTyped();
  }
});
for (const event of ["input", "click", "keyup"]) {
  field.addEventListener(event, offerNames);
}
find("#run").addEventListener("click", runTyped);
find("#cancel").addEventListener("click", () => running?.abort());
find("#download").addEventListener("click", download);
find("#names").addEventListener("click", ({ target }) => {
  if (target instanceof HTMLButtonElement) {
    field.focus();
    field.setRangeText(
      target.textContent ?? "",
      field.selectionStart - wordAtCursor().length,
      field.selectionEnd,
      "end",
    );
    offerNames();
  }
});
find("#rows").addEventListener("click", ({ target }) => {
  const cell = target instanceof Element && target.matches(".filter") ? target.closest("td") : null;
  if (shown && cell?.parentElement instanceof HTMLTableRowElement && getSelection()?.type !== "Range") {
    const value = shown.result.rows[cell.parentElement.sectionRowIndex][cell.cellIndex];
    const known = (stream?.columns ?? []).map(({ name }) => name);
    field.value = filtered(shown.sql, shown.result.columns[cell.cellIndex], value, known);
    runTyped();
  }
});
