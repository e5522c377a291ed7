// The address of the page: `#/streams/NAME?OPTIONS`. It holds the whole state of a view, so a link reproduces it.

/** @typedef {Record<string, string | string[] | null>} Changes New values of options. Null removes one. */

const PREFIX = "#/streams/";

/** Returns the name of the stream that the address asks for. */
export function streamInAddress() {
  return location.hash.startsWith(PREFIX) ? location.hash.slice(PREFIX.length).split("?")[0] || null : null;
}

export function optionsInAddress() {
  return new URLSearchParams(location.hash.replace(/^[^?]*/, ""));
}

/** Returns the time as of which the stream in the address is shown, in RFC 3339, or null for the present. */
export function asOfInAddress() {
  return (streamInAddress() && optionsInAddress().get("at")) || null;
}

/** Returns the search and the time range, which also apply to another stream. The terms of a typed query do not. */
export function carriedOptions() {
  const options = optionsInAddress();
  const names = ["range", "from", "to", "at", "zone", ...(options.has("sql") ? [] : ["q"])];
  return new URLSearchParams([...options].filter(([name]) => names.includes(name)));
}

/**
 * @param {string} stream
 * @param {Changes} changes
 * @param {URLSearchParams} options The options to start from.
 */
export function addressOf(stream, changes = {}, options = new URLSearchParams()) {
  for (const [name, value] of Object.entries(changes)) {
    options.delete(name);
    for (const one of [value ?? []].flat()) {
      options.append(name, one);
    }
  }
  options.sort();
  return PREFIX + stream + (options.size ? `?${options}` : "");
}

/**
 * Returns the current address with these changes.
 * @param {Changes} changes
 */
export function addressWith(changes) {
  return addressOf(streamInAddress() ?? "", changes, optionsInAddress());
}

/**
 * Changes the address, and returns whether it differs. The page redraws on `hashchange`.
 * @param {Changes} changes
 * @param {"push" | "replace"} history Whether the browser's Back button returns to the current address.
 */
export function navigate(changes, history = "push") {
  const address = addressWith(changes);
  if (address === addressWith({})) {
    return false;
  }
  if (history === "push") {
    location.assign(address);
  } else {
    location.replace(address);
  }
  return true;
}
