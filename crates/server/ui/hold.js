// The hold: its chunks, their downloads and its disks. All of it is hidden while the hold is not in use.

import { get } from "./api.js";
import { Band } from "./coverage.js";
import { element, find, put, showTable, write } from "./elements.js";
import { bytes, called, counted, number, range, time } from "./words.js";

const DATASETS_MAX = 50;
const ROWS_MAX = 200;

/** @type {Map<string, Band>} */
const bands = new Map();

/**
 * Returns whether the hold has chunks, or is all that the daemon is there for.
 * @param {import("./api.js").Overview} now
 */
export function isHoldUsed({ status, has_streams, tables, buckets, log }) {
  const hasChunks = status.datasets.length > 0 || status.missing_chunks > 0;
  return hasChunks || !(has_streams || tables.length || buckets.length || log);
}

/**
 * @param {import("./api.js").Overview} now
 * @param {import("./api.js").Overview | null} before
 */
export function drawHold(now, before) {
  const { status } = now;
  for (const section of ["#blocks", "#disks", "#traffic"]) {
    find(section).hidden = !isHoldUsed(now);
  }
  drawBlocks(status);
  drawMissing(status);
  drawTransfers(now, before);
  drawDisks(now);
  const sources = status.sources.map((source) => [
    source.source,
    source.closed_for_ms ? `paused for ${time(source.closed_for_ms)}` : counted(source.connections, "request"),
    `${number(source.successes)} succeeded, ${number(source.failures)} failed`,
    source.last_error ?? "",
  ]);
  showTable("#sources", ["Source", "State", "Requests since start", "Last failure"], sources);
  const leases = now.leases.map((lease) => [
    lease.name,
    lease.owner,
    time(lease.ends_in_ms),
    counted(lease.chunks, "chunk") + (lease.held_back_bytes ? `, delays deleting ${bytes(lease.held_back_bytes)}` : ""),
  ]);
  showTable("#leases", ["Lease", "Owner", "Expires in", "Protects"], leases);
}

/** @param {import("./api.js").Status} status */
function drawBlocks(status) {
  const names = new Map([...status.datasets, ...status.missing].map((each) => [each.dataset_id, called(each)]));
  // Datasets with a problem come first.
  const failing = new Set(status.missing.filter(({ state }) => state !== "staging").map((chunk) => chunk.dataset_id));
  const order = [...names].map(([id, name]) => ({ id, key: `${failing.has(id) ? 0 : 1}${name}` }));
  order.sort((one, other) => one.key.localeCompare(other.key));
  const shown = order.slice(0, DATASETS_MAX).map(({ id }) => id);
  for (const id of bands.keys()) {
    if (!shown.includes(id)) {
      bands.get(id)?.element.remove();
      bands.delete(id);
    }
  }
  for (const id of shown) {
    let band = bands.get(id);
    if (!band) {
      band = new Band(id);
      bands.set(id, band);
    }
    band.title.textContent = names.get(id) ?? "";
    const here = status.datasets.filter((dataset) => dataset.dataset_id === id);
    const missing = status.missing.filter((chunk) => chunk.dataset_id === id);
    const of = JSON.stringify([here, missing.map((chunk) => [chunk.id, chunk.state])]);
    // A broken stream is reported already.
    band.follow(of).catch(() => {});
  }
  const bandsShown = shown.flatMap((id) => bands.get(id)?.element ?? []);
  // A band stays under the mouse, unless the order has changed.
  if (bandsShown.some((band, at) => find("#datasets").children[at] !== band)) {
    put(find("#datasets"), bandsShown);
  }
  const hidden = names.size - shown.length;
  const none = names.size ? "" : "No chunks are stored or requested.";
  write("#blocks .more", hidden ? `${counted(hidden, "more dataset")}` : none);
}

/** @param {import("./api.js").Status} status */
function drawMissing(status) {
  const missing = status.missing.filter((chunk) => chunk.state !== "staging");
  const rows = missing
    .slice(0, ROWS_MAX)
    .map((chunk) => [
      element("span", { title: chunk.dataset_id }, called(chunk)),
      range(chunk.block_range),
      chunk.state,
      chunk.last_error ?? (chunk.state === "away" ? "its files cannot be found" : "queued"),
      chunk.next_try_ms === null ? "" : `in ${time(chunk.next_try_ms)}`,
    ]);
  showTable("#missing", ["Dataset", "Blocks", "State", "Reason", "Next retry"], rows);
  const hidden = status.missing_chunks - status.missing.length + missing.length - rows.length;
  write("#missing .more", hidden > 0 ? `${counted(hidden, "more chunk")}: loghold chunk ls` : "");
}

/**
 * @param {import("./api.js").Overview} now
 * @param {import("./api.js").Overview | null} before
 */
function drawTransfers(now, before) {
  const seconds = before ? (now.unix_ms - before.unix_ms) / 1000 : 0;
  const had = new Map(before?.status.missing.map((chunk) => [chunk.id, chunk.bytes]));
  const moving = now.status.missing.filter((chunk) => chunk.state === "staging");
  const rows = moving.slice(0, ROWS_MAX).map((chunk) => {
    const all = chunk.bytes_total;
    const rate = seconds > 0 ? Math.max(chunk.bytes - (had.get(chunk.id) ?? chunk.bytes), 0) / seconds : 0;
    const left = all !== null && rate > 0 ? `, ${time(((all - chunk.bytes) / rate) * 1000)} left` : "";
    const blocks = range(chunk.block_range);
    return [
      element("span", { title: chunk.dataset_id }, called(chunk)),
      blocks,
      element("progress", {
        "aria-label": `Blocks ${blocks}`,
        max: all ?? 1,
        value: all === null ? null : chunk.bytes,
      }),
      `${bytes(chunk.bytes)}${all === null ? "" : ` of ${bytes(all)}`}`,
      `${bytes(rate)}/s${left}`,
      chunk.source ?? "",
    ];
  });
  showTable("#transfers", ["Dataset", "Blocks", "Done", "", "Rate", "From"], rows);
}

/** @param {import("./api.js").Overview} now */
function drawDisks(now) {
  const disks = now.status.data_dirs.map((dir, at) => {
    const used = dir.ready_bytes + dir.staged_bytes;
    const name = dir.path ?? dir.path_url ?? "";
    const full = now.full_in_ms[at] ?? null;
    const forecast = full === null ? "" : `; full in ${time(full)} at this rate`;
    return element(
      "div",
      {},
      name,
      element("meter", { "aria-label": `Chunks in ${name}`, max: used + dir.free_bytes, value: used }),
      element(
        "span",
        { class: "soft" },
        `${bytes(dir.ready_bytes)} of chunks, ${bytes(dir.free_bytes)} free${forecast}`,
      ),
      element("div", {}, dir.paused ?? ""),
    );
  });
  put(find("#disks .rows"), disks);
}

export async function drawDownloads() {
  /** @type {import("./api.js").History} */
  const { samples } = await get("v1/history");
  const rates = samples.slice(1).map((sample, at) => {
    const seconds = Math.max((sample.unix_ms - samples[at].unix_ms) / 1000, 1);
    return Math.max(sample.fetched_bytes - samples[at].fetched_bytes, 0) / seconds;
  });
  const most = Math.max(...rates, 0);
  const points = rates.map((rate, at) => `L${359 - rates.length + at} ${60 - (rate / (most || 1)) * 58}`);
  const path = points.length ? `M${359 - rates.length} 60${points.join("")}L358 60Z` : "";
  document.querySelector("#traffic path")?.setAttribute("d", path);
  const words = most ? `${bytes(rates.at(-1) ?? 0)}/s now, ${bytes(most)}/s peak` : "No downloads.";
  document.querySelector("#traffic svg")?.setAttribute("aria-label", words);
  write("#traffic p", words);
}
