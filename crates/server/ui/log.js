// The single log of `--log`, the tables that plans make of logs, and the sealers and followers in the daemon.

import { get } from "./api.js";
import { element, find, put, showTable, write } from "./elements.js";
import { counted, number, sentence, time } from "./words.js";

/**
 * @param {import("./api.js").Overview} now
 * @param {import("./api.js").Overview | null} before
 */
export function drawLog(now, before) {
  const { log, tables, jobs } = now;
  const rows = tables.map(({ table, rows, unsealed }) => [
    table,
    rows === null ? "not known yet" : number(rows),
    unsealed ? counted(unsealed, "record") : "nothing",
  ]);
  showTable("#tables", ["Table", "Rows", "Unsealed in dataset"], rows);
  write("#tables p", `Engines find these tables in the Iceberg catalog at ${now.engines}.`);
  if (log) {
    const seconds = before ? (now.unix_ms - before.unix_ms) / 1000 : 0;
    const rate = seconds > 0 ? ((log.last ?? 0) - (before?.log?.last ?? log.last ?? 0)) / seconds : 0;
    const records = log.last === null ? "No record yet" : `Records ${number(log.first ?? 0)} to ${number(log.last)}`;
    write("#log p", `${records}, ${number(Math.max(Math.round(rate), 0))} per second`);
    showConsumers("#log", log.consumers);
  }
  find("#log").hidden = log === null;
  find("#jobs").hidden = jobs.length === 0;
  /** @param {import("./api.js").Job} job */
  const state = (job) => (job.failed_with === null ? "is running" : "has failed, and will restart after a delay");
  put(
    find("#jobs ul"),
    jobs.map((job) => element("li", {}, sentence(`${job.name} ${state(job)}`))),
  );
}

/**
 * @param {string} section
 * @param {import("./api.js").Consumer[]} consumers
 */
export function showConsumers(section, consumers) {
  const rows = consumers.map((consumer) => [
    consumer.name,
    consumer.position === null ? "none" : number(consumer.position),
    consumer.lag ? counted(consumer.lag, "record") : "nothing",
    consumer.lag_ms === null ? "" : time(consumer.lag_ms),
  ]);
  showTable(section, ["Consumer", "Position", "Lag (records)", "Lag (time)"], rows);
}

export async function drawSealing() {
  /** @type {{ sealing: import("./api.js").Sealing[] }} */
  const { sealing } = await get("v1/sealing?only-plans=true");
  const rows = sealing.map(({ state, problem }) => [
    String(state?.state ?? "unknown"),
    shown(state?.sealed_block ?? "none"),
    shown(state?.unsealed_records ?? ""),
    String(state?.reason ?? problem),
  ]);
  showTable("#sealing", ["State", "Sealed to block", "Unsealed records", "Reason"], rows);
}

/** @param {string | number} value */
function shown(value) {
  return typeof value === "number" ? number(value) : value;
}
