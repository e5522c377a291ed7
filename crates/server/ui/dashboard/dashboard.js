// A dashboard: a panel for each view in the address.

import { optionsInAddress } from "../address.js";
import { explain } from "../api.js";
import { find, write } from "../elements.js";
import { oneLine } from "../words.js";
import { periodOf, viewsInAddress } from "./address.js";
import { drawChoices, drawMoment, drawRange, unfoldChoices } from "./controls.js";
import { Panel } from "./panel.js";
import { Refresher } from "./refresh.js";

/** An address from elsewhere could otherwise start any number of queries. */
const PANELS_MAX = 24;

/** @type {Panel[]} */
let panels = [];

/** What the panels were started for. @type {{ key: string, listing: import("../api.js").Listing, refresher: Refresher } | null} */
let state = null;

/**
 * Follows the address and the list of views, and refreshes the panels that are due.
 * @param {import("../api.js").Listing} listing
 * @param {number} nowMs The server's time.
 */
export function drawDashboard(listing, nowMs) {
  const names = viewsInAddress();
  const views = listing.views ?? [];
  drawChoices(views, names);

  let period;
  try {
    period = periodOf(optionsInAddress(), nowMs);
  } catch (error) {
    forgetDashboard();
    drawRange(null);
    write("#dashboard-problem", oneLine(explain(error)));
    return;
  }
  write("#dashboard-problem", noticeFor(names, views.length));

  const key = JSON.stringify([location.hash, views]);
  if (!state && names.length === 0) {
    unfoldChoices(true);
  }
  if (state?.key !== key || hasLostRows(state.listing, listing)) {
    state?.refresher.close();
    state = { key, listing, refresher: new Refresher(placePanels(names.slice(0, PANELS_MAX), views)) };
    drawRange(period);
  }

  state.listing = listing;
  state.refresher.tick(listing, period);
  drawMoment(state.refresher.period ?? period);
}

/** Cancels the queries and drops the results. */
export function forgetDashboard() {
  state?.refresher.close();
  state = null;
  placePanels([], []);
}

/**
 * @param {string[]} names
 * @param {number} viewCount
 */
function noticeFor(names, viewCount) {
  if (names.length === 0) {
    return viewCount
      ? "Choose the views to show."
      : "There are no views yet. The SQL editor offers to save a query as one.";
  }
  return names.length > PANELS_MAX ? `A dashboard shows only its first ${PANELS_MAX} views.` : "";
}

/**
 * Erased rows have to leave the screen even while the range is fixed.
 * @param {import("../api.js").Listing} before
 * @param {import("../api.js").Listing} now
 */
function hasLostRows(before, now) {
  const counts = new Map(now.streams.map(({ name, rows }) => [name, rows ?? Infinity]));
  return before.streams.some(({ name, rows }) => (counts.get(name) ?? 0) < (rows ?? 0));
}

/**
 * Shows a panel for each name, and returns those that have a view. An old result stays, dimmed, until the new one comes.
 * @param {string[]} names
 * @param {import("./sources.js").View[]} views
 */
function placePanels(names, views) {
  for (const panel of panels.filter(({ name }) => !names.includes(name))) {
    panel.close();
  }
  panels = names.map((name) => panels.find((panel) => panel.name === name) ?? new Panel(name));
  find("#panels").replaceChildren(...panels.map(({ element }) => element));

  const found = [];
  for (const panel of panels) {
    const view = views.find(({ name }) => name === panel.name);
    if (view) {
      panel.expire();
      found.push({ panel, view });
    } else {
      // The server lists only the views that the token may see, so the two cases look the same.
      panel.clear();
      panel.showPlan(null);
      panel.showProblem("This view does not exist, or your token may not read it.");
    }
  }
  return found;
}
