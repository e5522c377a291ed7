// Offers the command that saves the query of the SQL box as a view. The page itself never writes.

import { element, find } from "./elements.js";
import { command, copyable } from "./snippets.js";
import { printable } from "./words.js";

const name = /** @type {HTMLInputElement} */ (find("#view-name"));

export function offerSaving() {
  name.addEventListener("input", drawCommand);
  find("#show-save-view").addEventListener("click", () => {
    drawCommand();
    /** @type {HTMLDialogElement} */ (find("#save-view")).showModal();
    name.focus();
    name.select();
  });
}

function drawCommand() {
  const sql = /** @type {HTMLTextAreaElement} */ (find("#sql")).value.trim();
  let shown = copyable(command("view create", [name.value, sql]));
  if (!name.validity.valid) {
    shown = element("p", { role: "alert" }, "A name consists of a-z, 0-9 and _.");
  } else if (printable(sql) !== sql) {
    // The query may come from a link, and a terminal obeys a pasted control character even between quotes.
    shown = element(
      "p",
      { role: "alert" },
      "The query has control characters, which are unsafe to paste into a shell.",
    );
  }
  find("#view-command").replaceChildren(shown);
}
