// Numbers as people read them.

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
