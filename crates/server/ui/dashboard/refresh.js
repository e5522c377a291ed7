// Runs the queries of the panels in rounds. A slow or broken view sits rounds out, so that the others stay current.

import { explain, Refused } from "../api.js";
import { fetchView, planOf } from "./query.js";

/**
 * @typedef {object} Job
 * @property {import("./panel.js").Panel} panel
 * @property {import("./sources.js").View} view
 * @property {number} dueAt In the time of `performance.now()`. Infinite once a fixed range is loaded.
 * @property {AbortController | null} running
 */

/** A server has two engines by default. Further queries would only wait in its queue, ahead of other people's. */
const RUNNING_MAX = 2;

/** The shortest pause between two rounds, and the pause after the server has reported a full queue. */
const [REST_MS_MIN, BUSY_REST_MS] = [5000, 15_000];

/** A round, and each query, is followed by a pause this many times as long as it took. */
const REST_FACTOR = 3;

/** A query seems to take hours if the computer sleeps meanwhile. */
const REST_MS_MAX = 60_000;

/** The refreshes of one set of panels, for one time range. */
export class Refresher {
  /** @type {Job[]} */
  #jobs;

  /** The jobs of the current round that have not started. @type {Job[]} */
  #waiting = [];

  /** @type {import("./query.js").Round | null} */
  #round = null;

  #startedAt = 0;
  #restsUntil = 0;

  /** @param {Pick<Job, "panel" | "view">[]} panels */
  constructor(panels) {
    this.#jobs = panels.map((one) => ({ ...one, dueAt: 0, running: null }));
  }

  /** The period of the latest round. */
  get period() {
    return this.#round?.period;
  }

  /**
   * Starts a round if one is due. The page calls this for each state that the server sends to a visible tab.
   * @param {import("../api.js").Listing} listing
   * @param {import("./address.js").Period} period
   */
  tick(listing, period) {
    const now = performance.now();
    const due = this.#jobs.filter(({ running, dueAt }) => !running && dueAt <= now);
    if (this.#waiting.length === 0 && due.length > 0 && this.#restsUntil <= now) {
      // A panel that is retried for a fixed range joins the moment of the others.
      this.#round = { listing, period: period.isLive ? period : (this.period ?? period), streams: new Map() };
      this.#waiting = due;
      this.#startedAt = now;
    }
    this.#startJobs();
  }

  /** Cancels the queries. */
  close() {
    this.#waiting = [];
    for (const { running } of this.#jobs) {
      running?.abort();
    }
  }

  #startJobs() {
    // The rest of the round would be out of date when the tab is shown again.
    if (document.hidden) {
      this.#waiting = [];
    }

    while (this.#round && this.#jobs.filter(({ running }) => running).length < RUNNING_MAX) {
      const job = this.#waiting.shift();
      if (!job) {
        return;
      }
      this.#restsUntil = Math.max(restAfter(this.#startedAt), performance.now() + REST_MS_MIN);
      this.#run(job, this.#round);
    }
  }

  /**
   * @param {Job} job
   * @param {import("./query.js").Round} round
   */
  async #run(job, round) {
    job.running = new AbortController();
    const { panel, view } = job;
    const { signal } = job.running;
    const startedAt = performance.now();

    let isFinal = !round.period.isLive;
    try {
      const plan = await planOf(view, round);
      signal.throwIfAborted();
      panel.showPlan(plan);
      panel.showResult(await fetchView(view, plan, round.period, signal), view.sql, plan.span);
    } catch (error) {
      if (signal.aborted) {
        return;
      }
      isFinal &&= error instanceof Refused && error.status < 500;
      this.#fail(panel, error);
    }

    job.running = null;
    job.dueAt = isFinal ? Infinity : restAfter(startedAt);
    this.#startJobs();
  }

  /**
   * @param {import("./panel.js").Panel} panel
   * @param {unknown} error
   */
  #fail(panel, error) {
    if (!(error instanceof Refused && [429, 503].includes(error.status))) {
      panel.clear();
      panel.showProblem(explain(error));
      return;
    }

    for (const skipped of [panel, ...this.#waiting.map((job) => job.panel)]) {
      skipped.showProblem(`Not refreshed, and retrying soon. ${explain(error)}`);
    }
    this.#waiting = [];
    this.#restsUntil = performance.now() + BUSY_REST_MS;
  }
}

/** @param {number} startedAt */
function restAfter(startedAt) {
  const now = performance.now();
  return now + Math.min((now - startedAt) * REST_FACTOR, REST_MS_MAX);
}
