// The search field, and the controls for the time range and the time zone. They only change the address.

import { navigate } from "../address.js";
import { element, find, put } from "../elements.js";
import { viewTimeMs } from "./as_of.js";
import { Completion } from "./completion.js";
import { isTemporal, pathText } from "./fields.js";
import { searchChoice } from "./offers.js";
import { fixedRange, namedRange } from "./range.js";
import { chooseZone, HOUR, isConverted, parseClockText, shortClockText, showsLocalTime } from "./times.js";

const [terms, from, to] = ["#terms", "#from", "#to"].map((id) => /** @type {HTMLInputElement} */ (find(id)));
const [ranges, times, zones] = ["#range", "#time", "#zone"].map((id) => /** @type {HTMLSelectElement} */ (find(id)));

/** @type {import("./search.js").TableView | null} */
let view = null;

/** The bounds that the two fields show. A local time alone is ambiguous when the clocks go back. */
let bounds = { texts: ["", ""], ms: [0, 0] };

/** What the search field completes. @type {import("./fields.js").Field[]} */
let offered = [];

const completion = new Completion(terms, find("#term-names"), (before) => searchChoice(before, offered));

/** @param {import("./fields.js").Field[]} fields */
export function offerFields(fields) {
  offered = fields;
}

export function typedTerms() {
  return terms.value.trim();
}

/**
 * Shows the options of a new search. They are shown even if the search then fails.
 * @param {URLSearchParams} options
 */
export function drawOptions(options) {
  const isTyped = options.has("sql");
  terms.value = options.get("q") ?? "";
  completion.close();
  find("#leave-sql").hidden = !isTyped;
  [ranges.hidden, times.hidden] = [isTyped, isTyped];
  find("#bounds").hidden = true;
}

/** @param {import("./search.js").Search} search */
export function drawControls({ table, fields }) {
  view = table;
  zones.value = showsLocalTime() ? "local" : "utc";
  if (!table) {
    return;
  }
  const { range, time } = table;
  ranges.value = range?.type === "recent" ? range.name : (range?.type ?? "around");
  const choices = fields.filter(({ kind }) => isTemporal(kind));
  put(
    times,
    choices.map(({ name, path }) => element("option", { value: pathText(path) }, `by ${name}`)),
  );
  times.value = pathText(time.path);
  find("#bounds").hidden = range?.type !== "fixed";
  if (range?.type === "fixed") {
    const ms = [range.fromMs, range.toMs];
    bounds = { ms, texts: ms.map((one) => shortClockText(one, isConverted(time.kind))) };
    [from.value, to.value] = bounds.texts;
    to.setCustomValidity("");
    from.setCustomValidity("");
  }
}

function applyBounds() {
  const isLocal = isConverted(view?.time.kind ?? "time");
  const [fromMs, toMs] = [from, to].map(({ value }, at) =>
    value === bounds.texts[at] ? bounds.ms[at] : parseClockText(value, isLocal),
  );
  const form = "Write a time as in 2026-03-01 09:30:00.";
  from.setCustomValidity(Number.isNaN(fromMs) ? form : "");
  to.setCustomValidity(Number.isNaN(toMs) ? form : fromMs >= toMs ? "The end has to be after the start." : "");
  if (fromMs < toMs) {
    navigate(fixedRange(fromMs, toMs));
  }
}

for (const bound of [from, to]) {
  bound.addEventListener("change", applyBounds);
  // A message that took the focus on every change would keep the user from reaching the other field.
  bound.addEventListener("keyup", ({ key }) => key === "Enter" && from.reportValidity() && to.reportValidity());
}
terms.addEventListener("blur", () => completion.close());
ranges.addEventListener("change", () => {
  const lengthMs = view?.range?.type === "recent" ? view.range.lengthMs : HOUR;
  const nowMs = Math.ceil(viewTimeMs(Date.now()) / 1000) * 1000;
  navigate(ranges.value === "fixed" ? fixedRange(nowMs - lengthMs, nowMs) : namedRange(ranges.value));
});
find("#zoom-out").addEventListener("click", () => {
  const [fromMs, toMs] = bounds.ms;
  navigate(fixedRange(fromMs - (toMs - fromMs), toMs + (toMs - fromMs)));
});
times.addEventListener("change", () => navigate({ time: times.value, around: null, row: null }));
zones.addEventListener("change", () => chooseZone(zones.value));
find("#leave-sql").addEventListener("click", () =>
  navigate({ sql: null, q: null, sort: null, order: null, live: null, row: null }),
);
