// The page: follows the daemon, and has each part drawn when its data arrives.

import { carriedOptions, streamInAddress } from "./address.js";
import { drawAlerts } from "./alerts.js";
import { askTabsForToken, events, get, hasToken, keepToken, Refused } from "./api.js";
import { drawBuckets } from "./buckets.js";
import { isDashboardInAddress } from "./dashboard/address.js";
import { drawDashboard, forgetDashboard } from "./dashboard/dashboard.js";
import { find, write } from "./elements.js";
import { drawFleet } from "./fleet.js";
import { drawDownloads, drawHold, isHoldUsed } from "./hold.js";
import { drawLog, drawSealing } from "./log.js";
import { offerSaving } from "./save_view.js";
import { drawStream, followAddress } from "./stream.js";
import { drawStreams } from "./streams.js";
import { drawVerdict, say } from "./verdict.js";

/** The wait before a broken connection is opened again. It grows each time. */
const PAUSE_MS = 500;
const PAUSE_MS_MAX = 10_000;

/** The daemon sends its state every second. After so long without it, the daemon counts as silent. */
const SILENCE_MS_MAX = 8000;

/** The time between two requests for the streams, and for figures that change slowly. */
const STREAMS_MS = 2000;
const SLOWLY_MS = 10_000;

/** The daemon's last state, or null while it is silent. @type {import("./api.js").Overview | null} */
let latest = null;

/** @type {import("./api.js").Listing | null} */
let listing = null;

/** Whether the last request for the streams got no answer. */
let isListingOld = false;

/** @param {import("./api.js").Overview} now */
function draw(now) {
  const before = latest;
  latest = now;
  if (!now.has_streams) {
    [listing, isListingOld, find("#streams").hidden, find("#first").hidden] = [null, false, true, true];
  }
  drawTop();
  drawAlerts(now);
  drawLog(now, before);
  drawBuckets(now);
  drawHold(now, before);
  write("#version", `Version ${now.version}, running since ${new Date(now.began_unix_ms).toLocaleString()}`);
  // A program such as a test can wait for this.
  document.body.dataset.drawn = String(now.unix_ms);
  if (!before) {
    askForStreams();
    askSlowly();
  }
}

function drawTop() {
  const stream = latest?.has_streams === false ? null : streamInAddress();
  const isDashboard = latest?.has_streams !== false && isDashboardInAddress();
  find("#all").hidden = stream !== null || isDashboard;
  find("#dashboard").hidden = !isDashboard;
  find("#one").hidden = stream === null;
  document.body.classList.toggle("in-stream", stream !== null);
  const carried = carriedOptions();
  find("h1 a").setAttribute("href", stream !== null && carried.size ? `#/?${carried}` : "#/");
  if (!isDashboard) {
    forgetDashboard();
  }
  if (!latest) {
    return;
  }
  drawVerdict(latest, listing, stream);
  if (listing) {
    drawStreams(listing, latest.status.troubles);
  }
  if (listing && isDashboard) {
    drawDashboard(listing, latest.unix_ms);
  }
  document.body.classList.toggle("stale", isListingOld);
  write("#connection", isListingOld ? "stream statistics are stale" : "live");
  if (isListingOld && latest.status.is_well) {
    say("The stream list is unavailable", "care");
  }
}

/**
 * Returns a function that starts the work, unless that is running, the page is hidden or the daemon is silent.
 * @param {(now: import("./api.js").Overview) => Promise<void>} work
 */
function oneAtATime(work) {
  let isRunning = false;
  return async () => {
    if (latest && !isRunning && !document.hidden) {
      isRunning = true;
      // The events report a lost connection.
      await work(latest).catch(() => {});
      isRunning = false;
    }
  };
}

const askForStreams = oneAtATime(async (now) => {
  if (now.has_streams) {
    try {
      listing = await get("v1/streams?last-hour");
      isListingOld = false;
    } catch {
      isListingOld = true;
    }
    drawTop();
    askForStream();
  }
});

const askForStream = oneAtATime(async (now) => {
  const stream = streamInAddress();
  if (stream !== null && listing) {
    await drawStream(stream, listing, now).catch(() => {
      write("#stream-problem", "This stream could not be refreshed, so this view is stale.");
    });
  }
});

const askSlowly = oneAtATime(async (now) => {
  /** @param {string} command */
  const runs = (command) => now.jobs.some((job) => job.command.startsWith(command));
  await Promise.all([
    isHoldUsed(now) && drawDownloads(),
    runs("seal") && drawSealing(),
    runs("fleet join") && drawFleet(),
  ]);
});

/** Follows the daemon until the page is hidden, and connects again after a break. @param {AbortSignal} signal */
async function follow(signal) {
  let [pause, heardAt] = [PAUSE_MS, new Date()];
  while (!signal.aborted) {
    const silence = new AbortController();
    let timer = setTimeout(() => silence.abort(), SILENCE_MS_MAX);
    try {
      for await (const event of events("v1/events?overview", AbortSignal.any([signal, silence.signal]))) {
        if (event.name === "overview") {
          clearTimeout(timer);
          timer = setTimeout(() => silence.abort(), SILENCE_MS_MAX);
          draw(JSON.parse(event.data));
          [pause, heardAt] = [PAUSE_MS, new Date()];
        }
      }
    } catch (error) {
      if (error instanceof Refused && error.isAboutToken) {
        await askForToken(error);
        continue;
      }
    }
    if (!signal.aborted) {
      latest = null;
      say(`The server has not responded since ${heardAt.toLocaleTimeString()}`, "care");
      document.body.classList.add("stale");
      write("#connection", "no connection: showing the last known state");
      await new Promise((resolve) => setTimeout(resolve, pause));
      pause = Math.min(pause * 2, PAUSE_MS_MAX);
    }
  }
}

/** @param {Refused} refused */
function askForToken(refused) {
  const lock = /** @type {HTMLDialogElement} */ (find("#lock"));
  const field = /** @type {HTMLInputElement} */ (find("#token"));
  const why = refused.status === 401 ? "That token is invalid." : "That token lacks the scope read.";
  write("#verdict", "Authentication required");
  write("#lock p", field.value ? why : "");
  const asking = new AbortController();
  // A rejected token is not asked for again, because the other tabs may have the same.
  if (!hasToken()) {
    askTabsForToken((token) => {
      field.value = token;
      lock.close();
    }, asking.signal);
  }
  return new Promise((resolve) => {
    lock.addEventListener("close", () => resolve(keepToken(field.value)), { once: true });
    lock.showModal();
  }).finally(() => asking.abort());
}

/** A hidden page sends no requests. */
function watch() {
  let looking = new AbortController();
  const change = () => {
    looking.abort();
    latest = null;
    if (!document.hidden) {
      looking = new AbortController();
      follow(looking.signal);
    }
  };
  document.addEventListener("visibilitychange", change);
  find("#search").addEventListener("input", drawTop);
  addEventListener("hashchange", () => {
    const hasStream = followAddress();
    drawTop();
    if (!hasStream) {
      askForStream();
    }
  });
  setInterval(askForStreams, STREAMS_MS);
  setInterval(askSlowly, SLOWLY_MS);
  drawTop();
  change();
}

offerSaving();
watch();
