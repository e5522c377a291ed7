// The buckets that engines read through the daemon.

import { element, find, put, showTable, write } from "./elements.js";
import { bytes, number } from "./words.js";

/** Engines read the tables of named streams under this name. It is no bucket of the user's. */
const OF_STREAMS = "loghold";

/** @param {import("./api.js").Overview} now */
export function usersBuckets({ buckets, has_streams }) {
  return buckets.filter((bucket) => !(has_streams && bucket.name === OF_STREAMS));
}

/** @param {import("./api.js").Overview} now */
export function drawBuckets(now) {
  const rows = usersBuckets(now).map(({ name, answered, refused, failed }) => [
    name,
    ...[answered, refused, failed].map(number),
  ]);
  showTable("#cache", ["Bucket", "Succeeded", "Client errors", "Server errors"], rows);
  if (now.cache) {
    const { local_bytes: local, source_bytes: source, disk_bytes: held, held_bytes_max: most } = now.cache;
    const share = local + source ? ` (${Math.round((100 * local) / (local + source))} %)` : "";
    write("#cache p", `Served ${bytes(local)} from the cache${share}, and downloaded ${bytes(source)} from buckets.`);
    const meter = element("meter", { "aria-label": "Cache size", max: most, value: held });
    put(find("#cache .rows"), [element("div", {}, meter, `${bytes(held)} of ${bytes(most)} used`)]);
  }
}
