// The records of the last hour, as one bar for each minute.

import { drawn } from "./elements.js";
import { counted, number } from "./words.js";

const HEIGHT = 100;

/** A minute with a single record must not look like one without any. */
const HEIGHT_MIN = 6;

/**
 * @param {number[]} minutes The oldest comes first.
 * @returns {SVGElement}
 */
export function plot(minutes) {
  const most = Math.max(...minutes, 1);
  const bars = minutes.map((records, at) => {
    const height = Math.max(Math.round((records / most) * HEIGHT), HEIGHT_MIN);
    return records ? `M${at + 0.1} ${HEIGHT}v${-height}h0.8v${height}z` : "";
  });
  const attributes = {
    class: "plot",
    role: "img",
    "aria-label": plotInWords(minutes),
    viewBox: `0 0 ${minutes.length} ${HEIGHT}`,
    preserveAspectRatio: "none",
  };
  return drawn("svg", attributes, drawn("title", {}, plotInWords(minutes)), drawn("path", { d: bars.join("") }));
}

/** @param {number[]} minutes */
export function plotInWords(minutes) {
  const all = minutes.reduce((sum, records) => sum + records, 0);
  const busiest = `The busiest minute had ${number(Math.max(...minutes))}.`;
  return all ? `${counted(all, "record")} received. ${busiest}` : "No records received.";
}
