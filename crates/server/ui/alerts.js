// The alert rules of the config file, and what is firing.

import { addressOf } from "./address.js";
import { element, showTable } from "./elements.js";
import { number, oneLine, time } from "./words.js";

/** Of each rule. */
const FIRING_MAX = 10;

/** @param {import("./api.js").Overview} now */
export function drawAlerts({ alerts, unix_ms: nowMs }) {
  const rows = alerts.flatMap((rule) => {
    const { name, stream, sql, error, firing } = rule;
    const link = () =>
      stream ? element("a", { href: addressOf(stream, { sql }) }, name) : element("span", { title: sql }, name);
    /** @param {string} state */
    const tag = (state) => element("span", { class: "tag care" }, state);
    const lines = firing.slice(0, FIRING_MAX).map(({ labels, value, summary, since_unix_ms: sinceMs }) => {
      const facts = [...Object.entries(labels).map((label) => label.join("=")), value && `value ${value}`];
      const text = [facts.filter(Boolean).join(", "), summary].filter(Boolean).join(": ");
      return [link(), tag(`firing for ${time(Math.max(nowMs - sinceMs, 0))}`), oneLine(text)];
    });
    if (firing.length > FIRING_MAX) {
      lines.push([link(), tag("firing"), `${number(firing.length - FIRING_MAX)} more`]);
    }
    if (error !== null) {
      lines.unshift([link(), tag("fails"), oneLine(error)]);
    }
    const state = rule.evaluated_unix_ms === null ? "not evaluated yet" : "not firing";
    return lines.length ? lines : [[link(), state, `every ${time(rule.every_ms)}, to ${rule.receivers.join(" and ")}`]];
  });
  showTable("#alerts", ["Rule", "State", "Details"], rows);
}
