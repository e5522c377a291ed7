// The SQL that the page writes. Names and values come from users, so each is quoted here.

const NEWEST_ROWS = 100;

/** The first query names at most this many of the user's columns. */
const COLUMNS_MAX = 60;

/** Words that ordinary keys have, and that SQL takes for something else. */
const KEYWORDS =
  /^(all|and|any|array|as|asc|between|by|case|cast|current_\w+|default|desc|distinct|else|end|except|exclude|false|fetch|for|from|group|having|in|interval|into|is|join|like|limit|local\w+|not|null|offset|on|or|order|position|select|session_user|table|then|top|true|union|user|using|values|view|when|where|window|with)$/i;

/** @param {string} name */
export function quoted(name) {
  return /^[A-Za-z_]\w*$/.test(name) && !KEYWORDS.test(name) ? name : `"${name.replaceAll('"', '""')}"`;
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
 * Returns the query for the newest rows. Each field of a struct is a column of its own, so that a click can filter by it.
 * @param {import("./api.js").Stream} stream
 */
export function newestRows(stream) {
  const own = stream.columns
    .filter(({ name, type }) => type !== "struct" && !name.includes("[]"))
    .slice(0, COLUMNS_MAX);
  const named = own.map(({ name }) => (name.includes(".") ? `${pathOf(name)} AS "${name}"` : quoted(name)));
  const others = stream.misfits ? ["_rest", "_raw"] : [];
  const columns = ["_record", ...named, ...others, "_appended_at"].join(", ");
  return `SELECT ${columns}\nFROM ${tableOf(stream)}\nORDER BY _record DESC\nLIMIT ${NEWEST_ROWS}`;
}

/** @param {string} type */
export function isNumber(type) {
  return /^(U?BIGINT|INTEGER|DOUBLE|FLOAT|DECIMAL\(.*\))$/.test(type);
}

/** @param {string} type */
export function isTime(type) {
  return /^(DATE|TIMESTAMP( WITH TIME ZONE)?)$/.test(type);
}

/** @param {string} type */
export function canFilter(type) {
  return isNumber(type) || isTime(type) || type === "VARCHAR" || type === "BOOLEAN";
}

/**
 * Returns a query with only those of its rows that have a value in a column.
 * @param {string} sql
 * @param {import("./api.js").Heading} column
 * @param {string | null} value
 * @param {string[]} known The columns of the table.
 */
export function filtered(sql, { name, type }, value, known) {
  const isBare = type === "BOOLEAN" || (isNumber(type) && /^-?\d/.test(value ?? ""));
  const test = value === null ? "IS NULL" : `= ${isBare ? value : `'${value.replaceAll("'", "''")}'`}`;
  // In a query of the page's own form, the condition comes before the limit, and so finds older rows too.
  const parts = sql.match(
    /^(SELECT [\p{L}\p{N}_ .,"]+\nFROM [\w"]+)((?:\nWHERE .+)?(?:\n {2}AND .+)*)(\nORDER BY .+\nLIMIT \d+)$/u,
  );
  const isOwn = parts && !/ AS (?!"[^"]+\.)/i.test(parts[1]) && !/\bOR\b|--/i.test(parts[2].replaceAll(/'[^']*'/g, ""));
  if (isOwn && (known.includes(name) || name.startsWith("_"))) {
    return `${parts[1]}${parts[2]}${parts[2] ? "\n  AND" : "\nWHERE"} ${pathOf(name)} ${test}${parts[3]}`;
  }
  return `SELECT * FROM (\n${sql.trim().replace(/;$/, "")}\n) WHERE ${quoted(name)} ${test}`;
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
