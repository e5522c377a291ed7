// Takes a row apart into its single values, also those inside structs, lists and JSON.

/** @typedef {{ path: import("./fields.js").Path, value: string | null, isEmpty?: boolean }} Leaf `isEmpty` marks `{}` and `[]`. */

/** A column with more values is shown as one text. */
const LEAVES_MAX = 1000;

/**
 * @param {import("./fields.js").Field[]} columns
 * @param {(string | null)[]} row
 * @returns {Leaf[]}
 */
export function leavesOf(columns, row) {
  return columns.flatMap(({ path, kind }, at) => {
    const whole = { path, value: row[at] };
    const isNested = ["json", "struct", "list"].includes(kind);
    const inner = (isNested || kind === "text") && /^\s*[[{]/.test(whole.value ?? "") ? inside(whole) : [];
    // A string that happens to be JSON is still shown as it was sent.
    return isNested && inner.length ? inner : [whole, ...inner.filter((leaf) => leaf.path.length > path.length)];
  });
}

/**
 * Returns the leaves of a JSON text, or none if they could not show all of it.
 * @param {Leaf} whole
 */
function inside({ path, value }) {
  const text = value ?? "";
  try {
    JSON.parse(text);
  } catch {
    return [];
  }
  // The tokens are read here, because parsed numbers lose digits, and parsed objects their order and duplicate keys.
  const tokens = [...text.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}:,]|[^\s[\]{}:,"]+/g)].map(([token]) => token);
  /** @type {Leaf[]} */
  const leaves = [];
  const current = [...path];
  for (const [at, token] of tokens.entries()) {
    const last = current.length - 1;
    if (token === "{" || token === "[") {
      current.push(token === "[" ? 0 : "");
    } else if (token === "}" || token === "]") {
      current.pop();
      if (tokens[at - 1] === "{" || tokens[at - 1] === "[") {
        leaves.push({ path: [...current], value: tokens[at - 1] + token, isEmpty: true });
      }
    } else if (token === "," && typeof current[last] === "number") {
      current[last] += 1;
    } else if (tokens[at + 1] === ":") {
      current[last] = JSON.parse(token);
    } else if (token !== "," && token !== ":") {
      leaves.push({ path: [...current], value: token.startsWith('"') || token === "null" ? JSON.parse(token) : token });
    }
    if (leaves.length > LEAVES_MAX) {
      return [];
    }
  }
  return leaves;
}
