// The browser's storage. It can be blocked or full, and a value then lasts only until the page is reloaded.

/** @typedef {"localStorage" | "sessionStorage"} Area */

/** The values that the browser has not accepted. @type {Map<string, string>} */
const unsaved = new Map();

/**
 * @param {Area} area
 * @param {string} key
 */
export function stored(area, key) {
  try {
    return unsaved.get(key) ?? window[area].getItem(key);
  } catch {
    return null;
  }
}

/**
 * @param {Area} area
 * @param {string} key
 * @param {string} value
 */
export function store(area, key, value) {
  try {
    window[area].setItem(key, value);
    unsaved.delete(key);
  } catch {
    unsaved.set(key, value);
  }
}
