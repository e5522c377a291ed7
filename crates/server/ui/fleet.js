// The fleet that this daemon is a worker of.

import { get } from "./api.js";
import { showTable, write } from "./elements.js";
import { bytes, counted, number, time } from "./words.js";

export async function drawFleet() {
  /** @type {import("./api.js").Fleet} */
  const fleet = await get("v1/fleet");
  const rows = fleet.workers.map((worker) => [
    worker.name,
    worker.state,
    `${time(worker.last_sign_ms)} ago`,
    counted(worker.chunks, "chunk"),
    worker.chunks_missing ? counted(worker.chunks_missing, "chunk") : "none",
    bytes(worker.stored_bytes),
    worker.free_bytes === null ? "" : bytes(worker.free_bytes),
    worker.rack ?? "",
    worker.address ?? "",
    worker.conditions.join(", "),
  ]);
  write(
    "#fleet p",
    fleet.plan ? fleetInWords(fleet) : "No chunk is placed yet. Start loghold fleet run on any machine.",
  );
  const headings = [
    "Worker",
    "State",
    "Heartbeat",
    "Assigned",
    "Missing",
    "Stored",
    "Free",
    "Rack",
    "Address",
    "Conditions",
  ];
  showTable("#fleet", headings, rows);
}

/** @param {import("./api.js").Fleet} fleet */
function fleetInWords({ plan, copies_missing, copies_short, copies_sharing, planner }) {
  const facts = [
    copies_missing && `${counted(copies_missing, "copy", "copies")} missing`,
    copies_short && `no disk space for ${number(copies_short)} of them`,
    copies_sharing && `${counted(copies_sharing, "copy", "copies")} sharing a rack`,
    planner?.is_stopped && `no planner for ${time(planner.last_look_ms)}`,
    planner?.is_frozen && "frozen because too many workers are silent",
  ];
  return [`Placement ${plan}`, ...facts.filter(Boolean)].join(", ");
}
