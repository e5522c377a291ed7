// Parts of the page. What comes from elsewhere is text, and never markup.

/** @typedef {Record<string, string | number | null>} Attributes */

/**
 * @param {string} name
 * @param {Attributes} attributes
 * @param {...(Node | string)} content
 * @returns {HTMLElement}
 */
export function element(name, attributes, ...content) {
  return filled(document.createElement(name), attributes, content);
}

/**
 * @param {string} text
 * @param {() => unknown} action
 * @param {Attributes} attributes
 */
export function button(text, action, attributes = {}) {
  const made = element("button", { type: "button", ...attributes }, text);
  made.addEventListener("click", action);
  return made;
}

/**
 * A part of a drawing.
 * @param {string} name
 * @param {Attributes} attributes
 * @param {...(Node | string)} content
 * @returns {SVGElement}
 */
export function drawn(name, attributes, ...content) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", name);
  return filled(/** @type {SVGElement} */ (made), attributes, content);
}

/**
 * @template {Element} E
 * @param {E} made
 * @param {Attributes} attributes
 * @param {(Node | string)[]} content
 */
function filled(made, attributes, content) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== null) {
      made.setAttribute(name, String(value));
    }
  }
  made.append(...content);
  return made;
}

/**
 * What a selector finds, which has to be there.
 * @param {string} selector
 * @returns {HTMLElement}
 */
export function find(selector) {
  const found = document.querySelector(selector);
  if (!(found instanceof HTMLElement)) {
    throw new Error(`the page has no ${selector}`);
  }
  return found;
}

/**
 * Puts these into a place, and touches only what differs: what somebody reads, has selected or is clicking stays.
 * @param {Element} place
 * @param {Element[]} elements
 */
export function put(place, elements) {
  for (const [at, made] of elements.entries()) {
    const old = place.children[at];
    if (!old) {
      place.append(made);
    } else if (old.tagName === made.tagName && ["THEAD", "TBODY", "TR"].includes(made.tagName)) {
      put(old, [...made.children]);
    } else if (!old.isEqualNode(made)) {
      old.replaceWith(made);
    }
  }
  while (place.children.length > elements.length) {
    place.lastElementChild?.remove();
  }
}

/**
 * A text whose commands stand between backticks.
 * @param {string} text
 */
export function withCode(text) {
  return text.split("`").map((part, at) => (at % 2 ? element("code", {}, part) : part));
}

/** Columns whose text is broken into lines. */
const LONG = new Set(["Details", "Reason", "Last failure", "Owner", "From", "Stream", "Column", "Consumers", "Query"]);

/**
 * Shows a table in a section, or hides the section when there are no rows.
 * @param {string} section
 * @param {string[]} headings
 * @param {(Node | string)[][]} rows
 */
export function showTable(section, headings, rows) {
  find(section).hidden = rows.length === 0;
  const heading = element("tr", {}, ...headings.map((text) => element("th", { scope: "col" }, text)));
  const kinds = headings.map((text) => (LONG.has(text) ? "long" : null));
  /** @param {(Node | string)[]} cells */
  const line = (cells) =>
    cells.map((cell, at) => element("td", { class: kinds[at], "data-heading": headings[at] }, cell));
  const lines = rows.map((cells) => element("tr", {}, ...line(cells)));
  put(find(`${section} table`), [element("thead", {}, heading), element("tbody", {}, ...lines)]);
}

/**
 * Writes a text if it has changed, so that it is read aloud only then.
 * @param {string} selector
 * @param {string} text
 */
export function write(selector, text) {
  const place = find(selector);
  if (place.textContent !== text) {
    place.textContent = text;
  }
}
