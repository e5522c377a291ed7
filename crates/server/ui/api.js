// The requests of the page. Any program may send them.

import { asOfInAddress } from "./address.js";
import { store, stored } from "./storage.js";
import { sentence } from "./words.js";

/**
 * @typedef {{ start: number, end: number }} Blocks
 * @typedef {{ id: string, dataset_id: string, dataset_name: string | null, block_range: Blocks, state: string, bytes: number, bytes_total: number | null,
 *   failed_tries: number, last_error: string | null, next_try_ms: number | null, source: string | null }} Chunk
 * @typedef {{ path: string | null, path_url?: string, ready_bytes: number, staged_bytes: number, free_bytes: number,
 *   paused: string | null }} DataDir
 * @typedef {{ source: string, successes: number, failures: number, last_error: string | null, closed_for_ms: number | null,
 *   connections: number }} Source
 * @typedef {{ dataset_id: string, dataset_name: string | null, blocks: Blocks[], ranges: number }} Dataset
 * @typedef {{ code: string, what: string, advice: string, stream?: string }} Trouble
 * @typedef {{ is_well: boolean, troubles: Trouble[], chunks: Record<string, number>,
 *   data_dirs: DataDir[], datasets: Dataset[], missing: Chunk[], missing_chunks: number, sources: Source[] }} Status
 * @typedef {{ disk_bytes: number, held_bytes_max: number, local_bytes: number, source_bytes: number }} Cache
 * @typedef {{ name: string, owner: string, ends_in_ms: number, chunks: number, held_back_bytes: number }} Lease
 * @typedef {{ name: string, position: number | null, lag: number, lag_ms: number | null }} Consumer
 * @typedef {{ path: string | null, first: number | null, last: number | null, consumers: Consumer[] }} Log
 * @typedef {{ name: string, command: string, failed_with: number | null }} Job
 * @typedef {{ name: string, answered: number, refused: number, failed: number }} Bucket
 * @typedef {{ version: string, began_unix_ms: number, unix_ms: number, status: Status, fetched_bytes: number,
 *   full_in_ms: (number | null)[], cache: Cache | null, buckets: Bucket[], leases: Lease[], log: Log | null, jobs: Job[],
 *   has_streams: boolean, tables: { table: string, rows: number | null, unsealed: number }[], engines: string | null,
 *   alerts: AlertRule[] }} Overview
 * @typedef {{ labels: Record<string, string>, value: string | null, summary: string | null, since_unix_ms: number }} Alert
 * @typedef {{ name: string, every_ms: number, sql: string, receivers: string[], stream: string | null,
 *   evaluated_unix_ms: number | null, error: string | null, firing: Alert[] }} AlertRule
 * @typedef {{ name: string, table: string, rows: number | null, rate: number, last_hour: number[], unsealed: number,
 *   lag_ms: number | null, bytes: number, misfits: number, consumer_count: number, slowest_consumer: Consumer | null }} StreamRow
 * @typedef {{ store: string, dir: string, free_bytes: number | null, engines: string | null, needs_key: boolean, kafka: string | null,
 *   namespace: string, streams: StreamRow[], views?: { name: string, sql: string, tables: [string, string][] }[] }} Listing
 * @typedef {{ path: string, name: string, type: string, widened_at: number | null, is_pinned: boolean, is_renamed: boolean,
 *   misfits: number, first_misfit: number | null, mend: string | null, conversions: number,
 *   sent_as?: { format: string, offset_minutes: number } }} Column
 * @typedef {StreamRow & { next: number, consumers: Consumer[], columns: Column[], notes: string[], expire: string[],
 *   pins: { path: string, type: string }[], id: string, erasing: { in_table: number, in_files: number } | null }} Stream
 * @typedef {{ name: string, type: string }} Heading
 * @typedef {{ columns: Heading[], rows: (string | null)[][], hasMore: boolean }} Rows
 * @typedef {{ samples: { unix_ms: number, fetched_bytes: number }[] }} History
 * @typedef {{ blocks: Blocks, runs: (Blocks & { part: string })[] }} Coverage
 * @typedef {{ name: string, state: string, chunks: number, chunks_missing: number, plan: number, capacity: number, rack: string | null,
 *   address: string | null, last_sign_ms: number, stored_bytes: number, free_bytes: number | null, conditions: string[] }} Worker
 * @typedef {{ last_look_ms: number, is_stopped: boolean, is_frozen: boolean }} Planner
 * @typedef {{ plan: number, copies_short: number, copies_missing: number, copies_sharing: number, planner: Planner | null,
 *   workers: Worker[] }} Fleet
 * @typedef {{ state: Record<string, string | number | null> | null, problem: string | null }} Sealing
 */

const TOKEN = "token";

/** A request that has no answer after this time is given up. */
const ANSWER_MS_MAX = 15_000;

/** A browser would run out of memory with a much longer result. */
const RESULT_LETTERS_MAX = 100_000_000;

/** An answer with an error status. */
export class Refused extends Error {
  /**
   * @param {number} status
   * @param {{ code?: string, detail?: string, hint?: string, place?: [number, number] }} problem
   */
  constructor(status, problem) {
    super(problem.detail ?? `the server responded with status ${status}`);
    this.status = status;
    this.hint = problem.hint;
    this.place = problem.place;
    this.isAboutToken = status === 401 || problem.code === "no_scope";
  }
}

/**
 * Returns the message and the hint of a failure, as sentences.
 * @param {unknown} error
 */
export function explain(error) {
  const hint = error instanceof Refused && error.hint ? ` ${sentence(error.hint).replace(/\?\.$/, "?")}` : "";
  return sentence(error instanceof Error ? error.message : String(error)) + hint;
}

export function hasToken() {
  return Boolean(stored("sessionStorage", TOKEN));
}

/** @param {string} token */
export function keepToken(token) {
  // A header cannot have other characters, and a request with them would fail like a lost connection.
  store("sessionStorage", TOKEN, token.trim().replaceAll(/[^ -~]/g, "?"));
}

/** The tabs of this page. A token is stored only in them, so it is forgotten with the last one. */
const tabs = new BroadcastChannel(TOKEN);

tabs.addEventListener("message", ({ data }) => {
  if (data === null && hasToken()) {
    tabs.postMessage(stored("sessionStorage", TOKEN));
  }
});

/**
 * Asks the other tabs for their token, and calls `use` with each response until `signal` ends that.
 * @param {(token: string) => void} use
 * @param {AbortSignal} signal
 */
export function askTabsForToken(use, signal) {
  tabs.addEventListener("message", ({ data }) => data !== null && use(data), { signal });
  tabs.postMessage(null);
}

/**
 * @param {string} path
 * @param {RequestInit} more
 */
async function ask(path, more) {
  const token = stored("sessionStorage", TOKEN);
  const headers = { ...more.headers, ...(token ? { Authorization: `Bearer ${token}` } : {}) };
  const answer = await fetch(path, { ...more, headers });
  if (!answer.ok) {
    throw new Refused(answer.status, await answer.json().catch(() => ({})));
  }
  return answer;
}

/**
 * @template T
 * @param {string} path
 * @returns {Promise<T>}
 */
export async function get(path) {
  const answer = await ask(path, { signal: AbortSignal.timeout(ANSWER_MS_MAX) });
  return answer.json();
}

/**
 * @param {string} sql
 * @param {string} format
 * @param {AbortSignal} signal
 * @param {string | null} asOf The value of `now()`. Rows that were appended later are hidden.
 * @param {Record<string, string>} [filters] A condition on the rows of each table, which also applies within views.
 */
export function query(sql, format, signal, asOf = asOfInAddress(), filters = undefined) {
  const body = JSON.stringify({ sql, as_of: asOf ?? undefined, filters });
  return ask("v1/query", { method: "POST", body, headers: { Accept: format }, signal });
}

/**
 * Returns the first rows of a query, as strings. Leaving the response early ends the query.
 * @param {string} sql
 * @param {number | ((columns: Heading[]) => number)} rowsMax
 * @param {AbortSignal} signal
 * @param {string | null} asOf
 * @param {Record<string, string>} [filters]
 * @returns {Promise<Rows>}
 */
export async function firstRows(sql, rowsMax, signal, asOf = asOfInAddress(), filters = undefined) {
  /** @type {Rows} */
  const result = { columns: [], rows: [], hasMore: false };
  let [limit, letters] = [-1, 0];
  for await (const line of linesOf(await query(sql, "application/x-loghold-cells", signal, asOf, filters))) {
    if (limit < 0) {
      result.columns = JSON.parse(line);
      limit = typeof rowsMax === "number" ? rowsMax : rowsMax(result.columns);
    } else if (result.rows.length < limit && letters < RESULT_LETTERS_MAX) {
      result.rows.push(JSON.parse(line));
      letters += line.length;
    } else {
      result.hasMore = true;
      break;
    }
  }
  signal.throwIfAborted();
  return result;
}

/**
 * Yields the lines of a result, and fails if it breaks off.
 * @param {Response} response
 */
async function* linesOf(response) {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  try {
    while (reader) {
      const { done, value } = await reader.read().catch(() => ({ done: true, value: "?" }));
      if (done && (rest || value)) {
        throw new Error(rest.startsWith('"Loghold') ? rest.slice(1) : "the response is incomplete");
      }
      if (done) {
        return;
      }
      const [first, ...others] = value?.split("\n") ?? [];
      const lines = [rest + first, ...others];
      rest = lines.pop() ?? "";
      yield* lines.filter(Boolean);
    }
  } finally {
    reader?.cancel().catch(() => {});
  }
}

/**
 * Yields the events of an answer until it is cut. An `EventSource` could not send the token.
 * @param {string} path
 * @param {AbortSignal} signal
 */
export async function* events(path, signal) {
  const answer = await ask(path, { signal });
  const reader = answer.body?.pipeThrough(new TextDecoderStream()).getReader();
  let text = "";
  while (reader) {
    const { done, value } = await reader.read();
    if (done) {
      return;
    }
    const told = (text + value).split("\n\n");
    text = told.pop() ?? "";
    yield* told.map(parsed);
  }
}

/** @param {string} told */
function parsed(told) {
  const fields = new Map(told.split("\n").map((line) => [line.split(":", 1)[0], line.slice(line.indexOf(":") + 2)]));
  return { name: fields.get("event"), data: fields.get("data") ?? "null" };
}
