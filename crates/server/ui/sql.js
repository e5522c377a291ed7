// SQL text. Names and values come from users, so each is quoted here.

/** Words that ordinary keys have, and that SQL takes for something else. */
const KEYWORDS =
  /^(all|and|any|array|as|asc|between|by|case|cast|current_\w+|default|desc|distinct|else|end|except|exclude|false|fetch|for|from|group|having|in|interval|into|is|join|like|limit|local\w+|not|null|offset|on|or|order|position|select|session_user|table|then|top|true|union|user|using|values|view|when|where|window|with)$/i;

/** A comment, a string, a quoted name, a word, or any other character. */
const TOKEN = /--.*|\/\*[\s\S]*?\*\/|[eE]'(?:[^'\\]|\\[\s\S])*'|'[^']*'|"[^"]*"|\$\$[\s\S]*?\$\$|[\p{L}\p{N}_]+|\S/gu;

/** @param {string} name */
export function quoted(name) {
  return /^[A-Za-z_]\w*$/.test(name) && !KEYWORDS.test(name) ? name : `"${name.replaceAll('"', '""')}"`;
}

/**
 * Returns a string literal. It has no raw line break, which a text area would normalise.
 * @param {string} text
 */
export function literal(text) {
  const doubled = text.replaceAll("'", "''");
  return /[\n\r]/.test(text) ? `E'${escapeLineBreaks(doubled)}'` : `'${doubled}'`;
}

/** @param {string} text */
export function escapeLineBreaks(text) {
  return text.replaceAll("\\", "\\\\").replaceAll("\n", "\\n").replaceAll("\r", "\\r");
}

/**
 * Returns the SQL for a column such as `customer.city` or `items[].qty`.
 * @param {string} column
 */
export function pathOf(column) {
  return column.replaceAll(/[^.[\]]+/g, quoted).replaceAll("[]", "[1]");
}

/** @param {import("./api.js").Stream} stream */
export function tableOf({ table }) {
  return quoted(table.slice(table.indexOf(".") + 1));
}

/**
 * Splits a typed query before its outermost `LIMIT` or `OFFSET`, so that a condition or an order can go between the two.
 * Returns null for a statement that cannot be a subquery, such as `SHOW TABLES`.
 * @param {string} sql
 * @returns {{ body: string, limit: string } | null}
 */
export function splitAtLimit(sql) {
  const tokens = [...sql.matchAll(TOKEN)].filter(([token]) => !/^(--|\/\*|;)/.test(token));
  const last = tokens.at(-1);
  if (!last || !/^(select|from|with|values|\()$/i.test(tokens[0][0])) {
    return null;
  }
  const end = last.index + last[0].length;
  let depth = 0;
  for (const [at, { 0: token, index }] of tokens.entries()) {
    depth += Number(token === "(") - Number(token === ")");
    // A column can be called `offset`.
    if (depth === 0 && /^(limit|offset)$/i.test(token) && /^[\d(]/.test(tokens[at + 1]?.[0] ?? "")) {
      return { body: sql.slice(0, index).trim(), limit: sql.slice(index, end) };
    }
  }
  return { body: sql.slice(0, end).trim(), limit: "" };
}

/**
 * Returns the tokens of a query in lower case, without comments and without the quotes of names.
 * @param {string} sql
 */
export function wordsOf(sql) {
  const tokens = [...sql.matchAll(TOKEN)].map(([token]) => token.toLowerCase());
  return tokens.filter((token) => !/^(--|\/\*)/.test(token)).map((token) => bareName(token));
}

/**
 * Returns the name that a quoted one means if it is a stream's: `"My-app"` is the table `my_app`.
 * @param {string} token
 */
function bareName(token) {
  return /^"[\w.-]+"$/.test(token) ? token.slice(1, -1).toLowerCase().replaceAll(/[.-]/g, "_") : token;
}

/**
 * Spells these tables by their bare names, without the namespace, so that a CTE can shadow them.
 * @param {string} sql
 * @param {string[]} tables
 * @param {string} namespace
 */
export function withBareTables(sql, tables, namespace) {
  const tokens = [...sql.matchAll(TOKEN)];
  const wordAt = (/** @type {number} */ at) => bareName(tokens[at]?.[0] ?? "").toLowerCase();
  let result = "";
  let end = 0;
  for (const [at, { 0: token, index }] of tokens.entries()) {
    if (tables.includes(wordAt(at))) {
      const isQualified = wordAt(at - 1) === "." && wordAt(at - 2) === namespace;
      result += sql.slice(end, isQualified ? tokens[at - 2].index : index);
      result += /[.-]/.test(token) ? quoted(wordAt(at)) : token;
      end = index + token.length;
    }
  }
  return result + sql.slice(end);
}

/**
 * Returns whether a `_record` in the result of a typed query is certainly a record of this stream.
 * @param {string} sql
 * @param {import("./api.js").Stream} stream
 */
export function readsOnly(sql, stream) {
  const words = [...sql.matchAll(TOKEN)].map(([token]) => token.toLowerCase());
  const table = tableOf(stream).toLowerCase();
  const from = words.findIndex((word, at) => word === "from" && words[at + 1] === table);
  const isAlone = [undefined, ";", "where", "order", "limit"].includes(words[from + 2]);
  const hasOtherSource = words.some(
    (word, at) => word === "with" || (word === "from" && at !== from && words[at - 1] !== "distinct"),
  );
  const isComputed = words.some(
    (word, at) => word === "_record" && at < from && ![",", "select"].includes(words[at - 1]),
  );
  return from >= 0 && isAlone && !hasOtherSource && !isComputed;
}

/**
 * Returns the query for how many records came in each minute between two times.
 * @param {import("./api.js").Stream} stream
 * @param {number} fromMs
 * @param {number} untilMs
 */
export function recordsByMinute(stream, fromMs, untilMs) {
  const [from, until] = [fromMs, untilMs].map((ms) => new Date(ms).toISOString());
  const between = `_appended_at >= '${from}' AND _appended_at < '${until}'`;
  return `SELECT epoch_ms(_appended_at) // 60000, count(*) FROM ${tableOf(stream)} WHERE ${between} GROUP BY 1`;
}
