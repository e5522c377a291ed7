// The controls of a dashboard: its views, time range and time zone. They only change the address.

import { optionsInAddress } from "../address.js";
import { element, find, put, write } from "../elements.js";
import { DAY, parseClockText, shortClockText, showsLocalTime } from "../explore/times.js";
import { absolute, DEFAULT_RANGE, dashboardWith, viewsInAddress } from "./address.js";

const ranges = /** @type {HTMLSelectElement} */ (find("#dashboard-range"));
const zones = /** @type {HTMLSelectElement} */ (find("#dashboard-zone"));
const from = /** @type {HTMLInputElement} */ (find("#dashboard-from"));
const to = /** @type {HTMLInputElement} */ (find("#dashboard-to"));
const choices = find("#view-choices");

const LIVE = { from: null, to: null, at: null };

/** The period of the panels. @type {import("./address.js").Period | null} */
let shown = null;

/**
 * @param {import("./sources.js").View[]} views
 * @param {string[]} chosen A name without a view is offered too, so that it can be removed.
 */
export function drawChoices(views, chosen) {
  const names = [...new Set([...views.map(({ name }) => name), ...chosen])];
  put(
    choices,
    names.map((name) => element("label", {}, element("input", { type: "checkbox", value: name }), name)),
  );
  for (const box of choices.querySelectorAll("input")) {
    box.checked = chosen.includes(box.value);
  }
}

/** @param {boolean} isShown */
export function unfoldChoices(isShown) {
  choices.hidden = !isShown;
  find("#choose-views").ariaExpanded = String(isShown);
}

/** @param {import("./address.js").Period | null} period Null if the address has an invalid one. */
export function drawRange(period) {
  const options = optionsInAddress();
  const isFixed = period !== null && options.has("from");
  ranges.value = period ? (isFixed ? "fixed" : (options.get("range") ?? DEFAULT_RANGE)) : "";
  zones.value = showsLocalTime() ? "local" : "utc";
  find("#dashboard-bounds").hidden = !isFixed;
  find("#dashboard-live").hidden = period?.isLive ?? true;
  find("#dashboard-state").hidden = !period;
  find("#permalink").hidden = !period;
  from.value = timeText(period?.fromMs ?? Infinity);
  to.value = timeText(period?.toMs ?? Infinity);
  from.setCustomValidity("");
}

/** @param {import("./address.js").Period} period */
export function drawMoment(period) {
  shown = period;
  const since = Number.isFinite(period.fromMs) ? `, with rows from ${timeText(period.fromMs)}` : "";
  write("#dashboard-state", period.isLive ? `Live${since}` : `Paused as of ${timeText(period.atMs)}`);
  find("#dashboard-state").className = period.isLive ? "live" : "notes";
  find("#permalink").setAttribute("href", dashboardWith(absolute(period)));
}

/** @param {number} ms */
function timeText(ms) {
  return Number.isFinite(ms) ? shortClockText(ms, showsLocalTime()) : "";
}

/** @param {import("../address.js").Changes} changes */
function navigate(changes) {
  location.assign(dashboardWith(changes));
}

function applyBounds() {
  const fromMs = parseClockText(from.value, showsLocalTime());
  const toMs = to.value.trim() ? parseClockText(to.value, showsLocalTime()) : Infinity;
  from.setCustomValidity(fromMs < toMs ? "" : "Write a start before the end, as in 2026-03-01 09:30:00.");
  if (shown && fromMs < toMs) {
    navigate({ ...absolute({ ...shown, fromMs, toMs }), at: null });
  }
}

function chooseRange() {
  if (ranges.value !== "fixed") {
    navigate({ ...LIVE, range: ranges.value });
    return;
  }
  const toMs = Math.ceil((shown?.atMs ?? Date.now()) / 1000) * 1000;
  const fromMs = shown && Number.isFinite(shown.fromMs) ? shown.fromMs : toMs - DAY;
  navigate({ from: new Date(fromMs).toJSON(), to: new Date(toMs).toJSON(), at: null });
}

// The choices are the explorer's.
ranges.append(...[...find("#range").querySelectorAll("option:not([hidden])")].map((one) => one.cloneNode(true)));
zones.append(...[...find("#zone").children].map((one) => one.cloneNode(true)));

ranges.addEventListener("change", chooseRange);
zones.addEventListener("change", () => navigate({ zone: zones.value }));
for (const bound of [from, to]) {
  bound.addEventListener("change", applyBounds);
  bound.addEventListener("keyup", ({ key }) => key === "Enter" && from.reportValidity());
}
find("#dashboard-live").addEventListener("click", () => navigate(LIVE));
find("#choose-views").addEventListener("click", () => unfoldChoices(Boolean(choices.hidden)));
choices.addEventListener("change", ({ target }) => {
  if (target instanceof HTMLInputElement) {
    const others = viewsInAddress().filter((name) => name !== target.value);
    navigate({ view: target.checked ? [...others, target.value] : others });
  }
});
