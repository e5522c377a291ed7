// Fields: the columns of a table or a result, and the values inside them that a path reaches.

import { literal, pathOf, quoted } from "../sql.js";

/**
 * @typedef {"text" | "number" | "boolean" | "time" | "local_time" | "date" | "json" | "json_value" | "struct" | "list"
 *   | "other"} Kind A `json_value` is extracted from JSON, so SQL sees it as a string whatever its type.
 * @typedef {object} Field
 * @property {string} name
 * @property {string} sql
 * @property {Kind} kind
 * @property {Path} path
 * @property {string} [key] The path in the records, such as `@timestamp` for the column `timestamp`.
 * @property {Kind} [items] The kind of a list's items.
 * @property {string} [note] Says which values the column lacks.
 * @property {import("../api.js").Column["sent_as"]} [sentAs]
 * @property {Field} [exact] Its values that were sent in another spelling.
 * @property {"original" | "message" | "pattern" | "level" | "level_in_message"} [role] What the page computes it for.
 * @property {Field[]} [sources] What it is computed from.
 * @typedef {(string | number)[]} Path Keys, and indexes from 0.
 */

/** One key or index of a path such as `attributes."http.route"` or `items[0].sku`. */
const STEP = /\[(\d+)\]|(?:^|\.)(?:"((?:[^"]|"")*)"|([^\s."[\]=!<>:]+))/gy;

/** The columns that every table has. @type {import("../api.js").Heading[]} */
const SYSTEM_COLUMNS = [
  { name: "_record", type: "long" },
  { name: "_appended_at", type: "time" },
];

const SYSTEM_JSON = ["_rest", "_exact", "_headers"];

/** Each kind, by the names that its types have in a stream's schema and in a result. @type {[Kind, RegExp][]} */
const KINDS = [
  ["list", /^list$|\[\]$/],
  ["struct", /^struct/i],
  ["text", /^(text|VARCHAR)$/],
  ["json", /^json$/],
  ["number", /^(long|double|decimal.*|U?BIGINT|INTEGER|FLOAT)$/i],
  ["boolean", /^(bool|BOOLEAN)$/],
  ["time", /^(time|TIMESTAMP WITH TIME ZONE)$/],
  ["local_time", /^(local_time|TIMESTAMP)$/],
  ["date", /^date$/i],
];

/**
 * @param {string} type
 * @returns {Kind}
 */
export function kindOf(type) {
  return KINDS.find(([, pattern]) => pattern.test(type))?.[0] ?? "other";
}

/** @param {Kind} kind */
export function isTemporal(kind) {
  return ["time", "local_time", "date"].includes(kind);
}

/**
 * Returns whether a field can be compared with a value. A list can if its items can.
 * @param {Field} field
 */
export function isComparable({ kind, items }) {
  return !["struct", "list", "other"].includes(items ?? kind);
}

/**
 * @param {import("../api.js").Stream} stream
 * @param {import("../api.js").Heading[]} all The columns of `SELECT *`. Only they include the system columns, such as
 *   Kafka's key, and the pinned ones that have no value yet.
 * @returns {Field[]}
 */
export function fieldsOfStream(stream, all = SYSTEM_COLUMNS) {
  const { columns } = stream;
  const types = new Map(columns.map(({ name, type }) => [name, type]));
  const own = columns
    .filter(({ name }) => !name.includes("[]"))
    .map(({ name, type, path, misfits, sent_as: sentAs }) => {
      const items = types.get(`${name}[]`);
      const note = misfits
        ? `Values that do not fit the type of ${name} are NULL there. Search them as _rest.${path}.`
        : undefined;
      const field = { name, sql: pathOf(name), kind: kindOf(type), path: name.split("."), key: path, note, sentAs };
      return items ? { ...field, items: kindOf(items) } : field;
    });
  return [...own, ...fieldsOfResult(all, stream).filter(({ name }) => !types.has(name))];
}

/**
 * Returns the part of `_exact` for a column.
 * @param {Field[]} fields
 * @param {string} path As the server writes it: a key with a dot, a bracket or a quote is a JSON string.
 */
export function exactOf(fields, path) {
  const keys = path.match(/"(?:[^"\\]|\\.)*"|[^.]+/g) ?? [];
  return fieldAt(fields, ["_exact", ...keys.map((key) => (key.startsWith('"') ? JSON.parse(key) : key))]);
}

/**
 * Returns the strings that pins have split into fields, each with the column of its fields. That is `""` for lines.
 * @param {import("../api.js").Stream} stream
 * @param {Field[]} fields
 * @returns {{ parent: string, original: Field }[]}
 */
export function originalsOf({ pins, columns }, fields) {
  const paths = pins.filter(({ type }) => type.startsWith("fields(")).map(({ path }) => path);
  const outermost = paths.filter((path) => !paths.some((other) => path.startsWith(`${other}.`)));
  const strings = outermost.flatMap((path) => {
    const [parent, exact] = [columns.find((column) => column.path === path)?.name, exactOf(fields, path)];
    return path !== "_text" && parent && exact
      ? [{ parent, original: { ...exact, role: /** @type {const} */ ("original") } }]
      : [];
  });
  const sql = "decode_lossy(_raw)";
  /** @type {Field} */
  const line = { name: sql, sql, kind: "text", path: ["_raw", "text"], key: "_raw.text", role: "original" };
  return paths.includes("_text") ? [...strings, { parent: "", original: line }] : strings;
}

/**
 * Returns a note for each column such as `_text`, by its name, that says where SQL finds the strings which it lacks.
 * @param {import("../api.js").Stream} stream
 */
export function notesOnUnparsed(stream) {
  const originals = originalsOf(stream, fieldsOfStream(stream, [{ name: "_exact", type: "json" }]));
  return new Map(
    originals.map(({ parent, original }) => [
      parent ? `${parent}._text` : "_text",
      `NULL in parsed rows, whose text is ${sqlName(original)}`,
    ]),
  );
}

/**
 * A result does not say which strings are JSON, so a column counts as JSON if the stream's column of its name does.
 * @param {import("../api.js").Heading[]} columns
 * @param {import("../api.js").Stream} stream
 * @returns {Field[]}
 */
export function fieldsOfResult(columns, stream) {
  const json = [...SYSTEM_JSON, ...stream.columns.flatMap(({ name, type }) => (type === "json" ? [name] : []))];
  return columns.map(({ name, type }) => {
    const kind = kindOf(type) === "text" && json.includes(name) ? "json" : kindOf(type);
    const field = { name, sql: quoted(name), kind, path: [name] };
    return kind === "list" ? { ...field, items: kindOf(type.slice(0, -2)) } : field;
  });
}

/**
 * Reads the path at the start of a text, and returns it with the rest of the text.
 * @param {string} text
 * @returns {{ path: Path, rest: string }}
 */
export function parsePath(text) {
  const steps = [...text.matchAll(STEP)];
  const path = steps.map(([, index, inQuotes, bare]) =>
    index ? Number(index) : (bare ?? inQuotes.replaceAll('""', '"')),
  );
  return { path, rest: text.slice(steps.reduce((length, [step]) => length + step.length, 0)) };
}

/**
 * The inverse of `parsePath`.
 * @param {Path} path
 */
export function pathText(path) {
  return labelOf(
    path.map((step) =>
      typeof step === "number" || /^[\p{L}\p{N}_]+$/u.test(step) ? step : `"${step.replaceAll('"', '""')}"`,
    ),
  );
}

/**
 * Returns a path for reading, without quotes.
 * @param {Path} path
 */
export function labelOf(path) {
  return path.map((step, at) => (typeof step === "number" ? `[${step}]` : at ? `.${step}` : step)).join("");
}

/**
 * Returns what SQL calls a field. A key inside JSON has a name only in the search syntax, so that is its expression.
 * @param {Field} field
 */
export function sqlName({ name, sql, kind }) {
  return kind === "json_value" ? sql.replace(/^\((.*)\)$/s, "$1") : name;
}

/**
 * Returns the field at a path: the longest column that it starts with, and then keys inside that column.
 * @param {Field[]} fields
 * @param {Path} path
 * @returns {Field | null}
 */
export function fieldAt(fields, path) {
  for (let length = path.length; length > 0; length -= 1) {
    const name = labelOf(path.slice(0, length));
    const column =
      fields.find((field) => field.name === name) ??
      fields.find((field) => field.name.toLowerCase() === name.toLowerCase()) ??
      fields.find((field) => field.key === name);
    if (column) {
      return length === path.length ? column : inside(column, path.slice(length));
    }
  }
  return null;
}

/**
 * Like `fieldAt`, for a path in the address.
 * @param {Field[]} fields
 * @param {string | null} text
 */
export function fieldNamed(fields, text) {
  const { path, rest } = parsePath(text ?? "");
  return rest ? null : fieldAt(fields, path);
}

/**
 * @param {Field} column
 * @param {Path} keys
 * @returns {Field | null}
 */
function inside(column, keys) {
  const isReachable =
    column.kind === "list" ? typeof keys[0] === "number" : ["text", "json", "struct"].includes(column.kind);
  if (!isReachable) {
    return null;
  }
  /** @param {Path} steps */
  const extract = (steps) => {
    const [key] = steps;
    // A key that starts with `$` or `/` would be read as a path, so it needs a JSON Pointer too.
    const isPlainKey = steps.length === 1 && typeof key === "string" && /^[^$/]/.test(key);
    const pointer = steps.map((step) => `/${String(step).replaceAll("~", "~0").replaceAll("/", "~1")}`).join("");
    return `${column.sql}->>${literal(isPlainKey ? key : pointer)}`;
  };
  // `attributes.http.route` can mean one key with a dot, as in OpenTelemetry, or nested objects.
  const isAmbiguous = keys.length > 1 && column.kind !== "struct" && keys.every((key) => typeof key === "string");
  const sql = isAmbiguous ? `coalesce(${extract([keys.join(".")])}, ${extract(keys)})` : `(${extract(keys)})`;
  const path = [...column.path, ...keys];
  return { name: labelOf(path), sql, kind: "json_value", path };
}
