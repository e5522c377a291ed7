// The page: the state of a hold as it changes, on one screen.

import { events, get, keepToken, Refused } from "./api.js";
import { Band } from "./coverage.js";
import { element, find, put, showTable, withCode, write } from "./elements.js";
import { bytes, called, counted, number, range, time } from "./words.js";

const DATASETS_MAX = 50;
const ROWS_MAX = 200;

/** The wait before a broken stream is opened again. It grows each time. */
const PAUSE_MS = 500;
const PAUSE_MS_MAX = 10_000;

/** The daemon sends its state every second. After so long without it, the daemon counts as gone. */
const SILENCE_MS_MAX = 8000;

/** The time between two requests for figures that change slowly. */
const SLOWLY_MS = 10_000;

/** @type {Map<string, Band>} */
const bands = new Map();

/** What was there before, for rates. @type {import("./api.js").Overview | null} */
let before = null;

/** @param {import("./api.js").Overview} now */
function draw(now) {
  const { status } = now;
  drawVerdict(now);
  drawBlocks(status);
  drawMissing(status);
  drawTransfers(now);
  drawDisks(now);
  drawCache(now);
  drawLog(now);
  const sources = status.sources.map((source) => [
    source.source,
    source.closed_for_ms ? `left alone for ${time(source.closed_for_ms)}` : counted(source.connections, "request"),
    `${number(source.successes)} right, ${number(source.failures)} failed`,
    source.last_error ?? "",
  ]);
  showTable("#sources", ["Source", "Now", "Since the start", "Last failure"], sources);
  const leases = now.leases.map((lease) => [
    lease.name,
    lease.owner,
    time(lease.ends_in_ms),
    counted(lease.chunks, "chunk") + (lease.held_back_bytes ? `, holds back ${bytes(lease.held_back_bytes)}` : ""),
  ]);
  showTable("#leases", ["Lease", "Of", "Ends in", "Holds"], leases);
  find("#jobs").hidden = now.jobs.length === 0;
  const jobs = now.jobs.map((job) => {
    const failed = job.failed_with === null ? "" : `: failed with exit code ${job.failed_with}, and is run again`;
    return element("li", {}, job.command, failed);
  });
  put(find("#jobs ul"), jobs);
  write("#version", `Version ${now.version}, running since ${new Date(now.began_unix_ms).toLocaleString()}`);
  before = now;
  // A program such as a test can wait for this.
  document.body.dataset.drawn = String(now.unix_ms);
}

/** @param {import("./api.js").Overview} now */
function drawVerdict(now) {
  const { status } = now;
  const [first, ...others] = status.troubles;
  const more = others.length ? `, and ${counted(others.length, "other thing")}` : "";
  const coming = status.chunks.queued + status.chunks.staging;
  const rest = coming ? `, ${number(coming)} to come` : "";
  const well = `All is well: ${counted(status.chunks.ready, "chunk")} can be read${rest}`;
  write("#verdict", first ? first.what + more : well + forecast(now));
  find("#verdict").className = first ? "care" : "well";
  document.title = first ? "! Loghold" : "Loghold";
  find("#troubles").hidden = !first;
  const items = status.troubles.map((trouble) => element("li", {}, `${trouble.what}: `, ...withCode(trouble.advice)));
  put(find("#troubles ul"), items);
}

/** Says which disk will be full first at the current rate. @param {import("./api.js").Overview} now */
function forecast(now) {
  const times = now.full_in_ms.filter((full) => full !== null);
  const soonest = Math.min(...times);
  const dir = now.status.data_dirs[now.full_in_ms.indexOf(soonest)];
  return dir ? `. The disk of ${dir.path ?? dir.path_url} is full in ${time(soonest)} at this rate` : "";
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
  const none = names.size ? "" : "No chunk is here, and none is wanted.";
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
      chunk.last_error ?? (chunk.state === "away" ? "its files cannot be found" : "waits for its turn"),
      chunk.next_try_ms === null ? "" : `in ${time(chunk.next_try_ms)}`,
    ]);
  showTable("#missing", ["Dataset", "Blocks", "State", "Why", "Next try"], rows);
  const hidden = status.missing_chunks - status.missing.length + missing.length - rows.length;
  write("#missing .more", hidden > 0 ? `${counted(hidden, "more chunk")}: loghold chunk ls` : "");
}

/** @param {import("./api.js").Overview} now */
function drawTransfers(now) {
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

/** @param {import("./api.js").Overview} now */
function drawCache({ cache, buckets }) {
  find("#cache").hidden = cache === null;
  if (cache) {
    const { local_bytes: local, source_bytes: source, held_bytes: held, held_bytes_max: most } = cache;
    const share = local + source ? ` (${Math.round((100 * local) / (local + source))} %)` : "";
    write("#cache p", `Engines were given ${bytes(local)} from here${share}, and ${bytes(source)} came from buckets.`);
    const meter = element("meter", { "aria-label": "Kept bytes", max: most, value: held });
    put(find("#cache .rows"), [element("div", {}, meter, `${bytes(held)} of ${bytes(most)} kept`)]);
    const rows = buckets.map((bucket) => [
      bucket.name,
      number(bucket.answered),
      number(bucket.refused),
      number(bucket.failed),
    ]);
    showTable("#cache", ["Bucket", "Answered", "Refused", "Failed"], rows);
  }
}

/** @param {import("./api.js").Overview} now */
function drawLog(now) {
  const { log } = now;
  find("#log").hidden = log === null;
  if (log) {
    const seconds = before ? (now.unix_ms - before.unix_ms) / 1000 : 0;
    const rate = seconds > 0 ? ((log.last ?? 0) - (before?.log?.last ?? log.last ?? 0)) / seconds : 0;
    const records = log.last === null ? "No record yet" : `Records ${number(log.first ?? 0)} to ${number(log.last)}`;
    write("#log p", `${records}, ${number(Math.max(Math.round(rate), 0))} a second`);
    const rows = log.consumers.map((consumer) => [
      consumer.name,
      consumer.position === null ? "none" : number(consumer.position),
      consumer.lag ? counted(consumer.lag, "record") : "nothing",
      consumer.lag_ms === null ? "" : time(consumer.lag_ms),
    ]);
    showTable("#log", ["Consumer", "Done with", "Waits for it", "Since"], rows);
    find("#log").hidden = false;
  }
}

/** What changes slowly, or takes long to find out. */
async function drawSlowly() {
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
  const words = most ? `${bytes(rates.at(-1) ?? 0)}/s now, ${bytes(most)}/s at the most` : "Nothing was fetched.";
  document.querySelector("#traffic svg")?.setAttribute("aria-label", words);
  write("#traffic p", words);
  if (before?.jobs.some((job) => job.command.startsWith("seal"))) {
    /** @type {{ sealing: import("./api.js").Sealing[] }} */
    const { sealing } = await get("v1/sealing");
    const rows = sealing.map(({ state, problem }) => [
      String(state?.state ?? "unknown"),
      shown(state?.sealed_block ?? "none"),
      shown(state?.unsealed_records ?? ""),
      String(state?.reason ?? problem),
    ]);
    showTable("#sealing", ["State", "Sealed to block", "Records to seal", "Why"], rows);
  }
  if (before?.jobs.some((job) => job.command.startsWith("fleet join"))) {
    await drawFleet();
  }
}

/** @param {string | number} value */
function shown(value) {
  return typeof value === "number" ? number(value) : value;
}

async function drawFleet() {
  /** @type {import("./api.js").Fleet} */
  const fleet = await get("v1/fleet");
  const rows = fleet.workers.map((worker) => [
    worker.name,
    worker.state,
    `${time(worker.last_sign_ms)} ago`,
    counted(worker.chunks, "chunk"),
    worker.chunks_missing ? counted(worker.chunks_missing, "chunk") : "nothing",
    bytes(worker.stored_bytes),
    worker.free_bytes === null ? "" : bytes(worker.free_bytes),
    worker.rack ?? "",
    worker.address ?? "",
    worker.conditions.join(", "),
  ]);
  write("#fleet p", fleet.plan ? fleetInWords(fleet) : "No plan yet: run loghold fleet run somewhere");
  const headings = ["Worker", "State", "Last sign", "Share", "Missing", "Has", "Free", "Rack", "Address", "Needs care"];
  showTable("#fleet", headings, rows);
}

/** @param {import("./api.js").Fleet} fleet */
function fleetInWords({ plan, copies_missing, copies_short, copies_sharing, planner }) {
  const facts = [
    copies_missing && `${counted(copies_missing, "copy", "copies")} missing`,
    copies_short && `no room for ${number(copies_short)} of them`,
    copies_sharing && `${counted(copies_sharing, "copy", "copies")} in the rack of another`,
    planner?.is_stopped && `no planner for ${time(planner.last_look_ms)}`,
    planner?.is_frozen && "too many workers are silent to decide anything",
  ];
  return [`Plan ${plan}`, ...facts.filter(Boolean)].join(", ");
}

/** Follows the stream until the page is hidden, and opens it again when it breaks. @param {AbortSignal} signal */
async function follow(signal) {
  let pause = PAUSE_MS;
  while (!signal.aborted) {
    const silence = new AbortController();
    let timer = setTimeout(() => silence.abort(), SILENCE_MS_MAX);
    try {
      for await (const event of events("v1/events?overview", AbortSignal.any([signal, silence.signal]))) {
        if (event.name === "overview") {
          clearTimeout(timer);
          timer = setTimeout(() => silence.abort(), SILENCE_MS_MAX);
          draw(JSON.parse(event.data));
          document.body.classList.remove("stale");
          write("#connection", "live");
          pause = PAUSE_MS;
        }
      }
    } catch (error) {
      if (error instanceof Refused && error.status === 401) {
        await askForToken();
        continue;
      }
    }
    if (!signal.aborted) {
      if (!document.body.classList.contains("stale")) {
        // The last verdict is out of date.
        write("#verdict", `No connection since ${new Date().toLocaleTimeString()}`);
        find("#verdict").className = "care";
        document.title = "! Loghold";
      }
      document.body.classList.add("stale");
      write("#connection", "no connection: this is how it was");
      await new Promise((resolve) => setTimeout(resolve, pause));
      pause = Math.min(pause * 2, PAUSE_MS_MAX);
    }
  }
}

function askForToken() {
  const lock = /** @type {HTMLDialogElement} */ (find("#lock"));
  const field = /** @type {HTMLInputElement} */ (find("#token"));
  return new Promise((resolve) => {
    lock.addEventListener("close", () => resolve(keepToken(field.value)), { once: true });
    lock.showModal();
  });
}

/** A hidden page sends no requests. */
function watch() {
  let looking = new AbortController();
  const slowly = () => {
    if (!document.hidden) {
      // The stream reports a lost connection.
      drawSlowly().catch(() => {});
    }
  };
  const change = () => {
    looking.abort();
    if (!document.hidden) {
      looking = new AbortController();
      follow(looking.signal);
      setTimeout(slowly, 1000);
    }
  };
  document.addEventListener("visibilitychange", change);
  setInterval(slowly, SLOWLY_MS);
  change();
}

watch();
