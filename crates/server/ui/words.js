// Numbers and text as people read them.

const UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

/** @param {number} count */
export function bytes(count) {
  let unit = 0;
  let amount = count;
  while (amount >= 1024 && unit < UNITS.length - 1) {
    amount /= 1024;
    unit += 1;
  }
  return `${unit === 0 || amount >= 100 ? Math.round(amount) : amount.toPrecision(3)} ${UNITS[unit]}`;
}

/** @param {number} count */
export function number(count) {
  return count.toLocaleString("en-US");
}

/**
 * @param {number} count
 * @param {string} noun
 * @param {string} [plural]
 */
export function counted(count, noun, plural = `${noun}s`) {
  return `${number(count)} ${count === 1 ? noun : plural}`;
}

/** @type {[number, string][]} */
const TIMES = [
  [86_400_000, "day"],
  [3_600_000, "hour"],
  [60_000, "minute"],
  [1000, "second"],
];

/**
 * A time in its largest unit.
 * @param {number} milliseconds
 */
export function time(milliseconds) {
  const [length, name] = TIMES.find(([unit]) => milliseconds >= 2 * unit) ?? [1000, "second"];
  return counted(Math.round(milliseconds / length), name);
}

/**
 * Blocks with the last one, as people count.
 * @param {{ start: number, end: number }} blocks
 */
export function range(blocks) {
  const last = number(blocks.end - 1);
  return blocks.end - blocks.start === 1 ? last : `${number(blocks.start)} to ${last}`;
}

/**
 * What people call a dataset.
 * @param {{ dataset_id: string, dataset_name: string | null }} of
 */
export function called(of) {
  const id = of.dataset_id;
  return of.dataset_name ?? (id.length > 14 ? `${id.slice(0, 14)}…` : id);
}

/** @param {number} perSecond */
export function rate(perSecond) {
  if (perSecond > 0 && perSecond < 1) {
    return `${number(Math.round(perSecond * 60))} a minute`;
  }
  return `${number(Math.round(perSecond))} a second`;
}

/**
 * Returns words of the daemon with a capital letter and a full stop.
 * @param {string} words
 */
export function sentence(words) {
  return `${words.charAt(0).toUpperCase()}${words.slice(1)}${words.endsWith(".") ? "" : "."}`;
}

/** No line of the page has room for more. */
const LINE_LENGTH_MAX = 500;

/** Control characters other than tabs and line breaks, and those that reverse the direction of the text after them. */
const INVISIBLE = /(?![\t\n]|\r\n)[\p{Cc}\u202a-\u202e\u2066-\u2069]/gu;

/** The escapes with which a terminal colours text. */
const COLOURS = new RegExp(`${String.fromCharCode(0x1b)}\\[[0-9;:]*[mK]`, "g");

/**
 * Removes colours, and writes other characters that a browser would hide or obey as escapes.
 * @param {string} text
 */
export function printable(text) {
  return text.replaceAll(COLOURS, "").replaceAll(INVISIBLE, (letter) => `\\u{${letter.charCodeAt(0).toString(16)}}`);
}

/**
 * Returns the text of a value. journald writes a message with control characters as a list of bytes.
 * @param {string} column
 * @param {string} value
 */
export function decoded(column, value) {
  const isBytes = column === "MESSAGE" && /^\[(\d{1,3},)+\d{1,3}\]$/.test(value);
  return isBytes ? new TextDecoder().decode(Uint8Array.from(value.slice(1, -1).split(","), Number)) : value;
}

/**
 * Returns the start of a text, printable and on one line.
 * @param {string} text
 */
export function oneLine(text) {
  const start = text.length > LINE_LENGTH_MAX ? `${text.slice(0, LINE_LENGTH_MAX)}…` : text;
  return printable(start).replaceAll(/\r?\n/g, " ↵ ");
}
