// The line at the top that says whether all is well, and the conditions that need a person.

import { usersBuckets } from "./buckets.js";
import { element, find, put, withCode, write } from "./elements.js";
import { isHoldUsed } from "./hold.js";
import { linkTo } from "./streams.js";
import { counted, number, sentence, time } from "./words.js";

/** With a thousand streams in one store, an outage has a thousand conditions. */
const TROUBLES_MAX = 10;

/**
 * @param {import("./api.js").Overview} now
 * @param {import("./api.js").Listing | null} listing
 * @param {string | null} stream The stream that is looked at. Its conditions come first.
 */
export function drawVerdict(now, listing, stream) {
  /** @param {import("./api.js").Trouble} trouble */
  const rank = (trouble) => (trouble.stream === stream ? 0 : trouble.stream ? 2 : 1);
  const troubles = now.status.troubles.toSorted((one, other) => rank(one) - rank(other));
  const firing = now.alerts.flatMap((rule) => rule.firing).length;
  if (troubles.length || firing) {
    const counts = [
      troubles.length && counted(troubles.length, "problem"),
      firing && `${counted(firing, "alert")} firing`,
    ];
    say(counts.filter(Boolean).join(", "), "care");
  } else {
    say(["Healthy", ...summary(now, listing)].join(": ") + forecast(now), "well");
  }
  find("#troubles").hidden = troubles.length === 0;
  put(find("#troubles ul"), troubles.slice(0, TROUBLES_MAX).map(card));
  const hidden = troubles.length - TROUBLES_MAX;
  write("#troubles .more", hidden > 0 ? `The command loghold status also lists the other ${number(hidden)}.` : "");
}

/**
 * @param {string} text
 * @param {"well" | "care"} kind
 */
export function say(text, kind) {
  write("#verdict", text);
  find("#verdict").className = kind;
  document.title = kind === "care" ? "! Loghold" : "Loghold";
}

/** @param {import("./api.js").Trouble} trouble */
function card({ what, advice, stream }) {
  const link = stream ? [" ", linkTo(stream, `Show ${stream}`)] : [];
  const step = element("p", {}, ...withCode(advice), ...link);
  return element("li", {}, element("strong", {}, sentence(what)), step);
}

/**
 * Says what the daemon has, beginning with what is nearest to its user.
 * @param {import("./api.js").Overview} now
 * @param {import("./api.js").Listing | null} listing
 */
function summary(now, listing) {
  const { chunks } = now.status;
  if (now.has_streams && !listing) {
    return [];
  }
  /** @param {{ rows: number | null }[]} all @param {string} noun */
  const rowsIn = (all, noun) => {
    const rows = all.reduce((sum, one) => sum + (one.rows ?? Number.NaN), 0);
    return [Number.isNaN(rows) ? counted(all.length, noun) : `${counted(rows, "row")} in ${counted(all.length, noun)}`];
  };
  if (listing?.streams.length) {
    return rowsIn(listing.streams, "stream");
  }
  if (now.tables.length) {
    return rowsIn(now.tables, "table");
  }
  if (isHoldUsed(now)) {
    const coming = chunks.queued + chunks.staging;
    return [`${counted(chunks.ready, "chunk")} available${coming ? `, ${number(coming)} pending` : ""}`];
  }
  const buckets = usersBuckets(now).length;
  if (buckets) {
    return [`engines can read ${counted(buckets, "bucket")}`];
  }
  return [listing ? "no records yet" : "the log accepts records"];
}

/** Says which disk will be full first at the current rate. @param {import("./api.js").Overview} now */
function forecast(now) {
  const times = now.full_in_ms.filter((full) => full !== null);
  const soonest = Math.min(...times);
  const dir = now.status.data_dirs[now.full_in_ms.indexOf(soonest)];
  return dir ? `. The disk of ${dir.path ?? dir.path_url} will be full in ${time(soonest)} at this rate` : "";
}
