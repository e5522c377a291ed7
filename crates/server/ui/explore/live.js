// Live tail: whether the rows may be refreshed now, and the button that says so.

import { asOfInAddress, navigate, optionsInAddress } from "../address.js";
import { find, write } from "../elements.js";
import { discardEdit, editedSql } from "./editor.js";
import { namedRange } from "./range.js";

/** Returns why the rows stand still, or null if they follow the stream. */
export function pauseReason() {
  const options = optionsInAddress();
  const isTyped = options.has("sql");
  const selection = getSelection();
  /** @type {[boolean, string][]} */
  const reasons = [
    [asOfInAddress() !== null, "Paused at a fixed time"],
    [options.get("live") === "0", "Paused"],
    // A typed query may be expensive.
    [isTyped && options.get("live") !== "1", "Paused for your own SQL"],
    [!isTyped && options.has("around"), "Paused at a record's neighbours"],
    [!isTyped && options.has("to"), "Paused at a fixed time range"],
    [editedSql() !== null, "Paused while you edit the SQL"],
    [!find("#record").hidden, "Paused while a row is open"],
    [find("#values").hasAttribute("open"), "Paused while values are shown"],
    [selection?.type === "Range" && find("#rows").contains(selection.anchorNode), "Paused while text is selected"],
    [find("#rows").scrollTop > 0, "Paused while you scroll"],
  ];
  return reasons.find(([applies]) => applies)?.[1] ?? null;
}

export function drawLive() {
  const reason = pauseReason();
  write("#live-state", reason ?? "Live");
  find("#live-state").className = reason ? "paused" : "live";
  write("#live", reason ? "Go live" : "Pause");
}

/** Pauses the live tail, or removes every reason for its pause. */
export function toggleLive() {
  if (pauseReason() === null) {
    navigate({ live: "0" }, "replace");
    return;
  }
  const options = optionsInAddress();
  const isTyped = options.has("sql");
  const range = !isTyped && (options.has("to") || options.has("around")) ? namedRange(options.get("range")) : {};
  discardEdit();
  getSelection()?.removeAllRanges();
  find("#rows").scrollTop = 0;
  navigate({ ...range, at: null, live: isTyped ? "1" : null, row: null });
}

find("#rows").addEventListener("scroll", drawLive);
find("#sql").addEventListener("input", drawLive);
find("#values").addEventListener("toggle", drawLive);
document.addEventListener("selectionchange", drawLive);
