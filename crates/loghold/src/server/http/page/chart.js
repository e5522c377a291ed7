// Draws a result whose first column has times, and whose others have numbers.

import { drawn, element } from "./elements.js";
import { isNumber, isTime } from "./sql.js";

const [WIDTH, HEIGHT] = [1000, 100];

/** Each line has a colour and dashes of its own. */
const LINES_MAX = 4;

/**
 * Returns the parts of the chart, or none if the result has another form.
 * @param {import("./api.js").Rows} result
 * @returns {Element[]}
 */
export function chart({ columns: [first, ...others], rows }) {
  const fits = first && isTime(first.type) && others.length > 0 && others.every(({ type }) => isNumber(type));
  /** A time without a zone is drawn as if it were UTC. @param {string} time */
  const ms = (time) => Date.parse(/T[^Z+]*$/.test(time) ? `${time}Z` : time);
  const timed = fits ? rows.filter(([time]) => Number.isFinite(ms(time ?? ""))) : [];
  timed.sort(([one], [other]) => ms(one ?? "") - ms(other ?? ""));
  const lines = others.slice(0, LINES_MAX).map(({ name }, at) => {
    const points = timed.map((row) => [ms(row[0] ?? ""), Number(row[at + 1] ?? Number.NaN)]);
    return { name, points: points.filter(([, value]) => Number.isFinite(value)) };
  });
  const values = lines.flatMap(({ points }) => points.map(([, value]) => value));
  if (values.length === 0) {
    return [];
  }
  const [from, until] = [timed[0][0] ?? "", timed.at(-1)?.[0] ?? ""];
  const [least, most] = [Math.min(0, ...values), Math.max(0, ...values)];
  /** @param {number[]} point */
  const place = ([time, value]) => {
    const x = from === until ? 0.5 : (time - ms(from)) / (ms(until) - ms(from));
    return `${(x * WIDTH).toFixed(1)} ${(HEIGHT - ((value - least) / (most - least || 1)) * HEIGHT).toFixed(1)}`;
  };
  const words = `From ${from} to ${until}, with values from ${least} to ${most}.`;
  const paths = lines.map(({ points }, at) =>
    drawn("path", { class: `line-${at}`, d: points.length ? `M${points.map(place).join("L")}h0` : "" }),
  );
  const box = { role: "img", "aria-label": words, viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none" };
  const names = lines.map(({ name }, at) => element("span", { class: `line-${at}` }, name));
  return [drawn("svg", box, ...paths), element("p", { class: "more" }, ...names, words)];
}
