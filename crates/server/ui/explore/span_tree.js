// Orders the spans of a trace as a tree, each with its log lines.

/**
 * @typedef {import("./trace_data.js").Span} Span
 * @typedef {import("./trace_data.js").LogLine} LogLine
 * @typedef {{ depth: number, span: Span, selfUs: number, isOrphan: boolean }} SpanRow
 * @typedef {{ depth: number, log: LogLine }} LogRow
 */

/**
 * Returns the rows from top to bottom. Every span appears once, also if its parent is missing or its own descendant.
 * @param {import("./trace_data.js").Trace} trace
 * @returns {(SpanRow | LogRow)[]}
 */
export function treeRows({ spans, logs }) {
  // An exporter that retries can store a span twice. Zipkin's clients and servers share an id.
  const distinct = new Map(spans.map((span) => [`${span.id} ${span.startUs} ${span.service}`, span]));
  const all = [...distinct.values()].sort(byStart);
  const ids = new Set(all.map(({ id }) => id));
  const children = Map.groupBy(all, ({ parent }) => parent);
  const lines = Map.groupBy(logs, ({ span }) => (span !== null && ids.has(span) ? span : null));
  /** @type {(SpanRow | LogRow)[]} */
  const rows = [];
  /** @type {Set<Span | LogLine>} */
  const seen = new Set();
  const roots = all.filter(({ parent }) => parent === null || !ids.has(parent));
  // A trace can be deeper than the call stack.
  /** @type {{ item: Span | LogLine, depth: number }[]} */
  const pending = [...roots, ...all, ...(lines.get(null) ?? []).sort(byStart)]
    .map((item) => ({ item, depth: 0 }))
    .reverse();
  for (let next = pending.pop(); next; next = pending.pop()) {
    const { item, depth } = next;
    if (seen.has(item)) {
      continue;
    }
    seen.add(item);
    if ("text" in item) {
      rows.push({ depth, log: item });
      continue;
    }
    const own = (children.get(item.id) ?? []).filter((child) => !seen.has(child));
    rows.push({ depth, span: item, selfUs: selfTime(item, own), isOrphan: depth === 0 && item.parent !== null });
    for (const inner of [...own, ...(lines.get(item.id) ?? [])].sort(byStart).reverse()) {
      pending.push({ item: inner, depth: depth + 1 });
    }
  }
  return rows;
}

/**
 * @param {{ startUs: number }} one
 * @param {{ startUs: number }} other
 */
function byStart(one, other) {
  return one.startUs - other.startUs || 0;
}

/**
 * Returns the part of a span's duration in which none of its children ran.
 * @param {Span} span
 * @param {Span[]} children In the order of their starts.
 */
function selfTime({ startUs, durationUs }, children) {
  let [coveredUntil, covered] = [0, 0];
  for (const child of children) {
    const from = Math.max(child.startUs - startUs, coveredUntil);
    const until = Math.min(child.startUs - startUs + child.durationUs, durationUs);
    if (until > from) {
      covered += until - from;
      coveredUntil = until;
    }
  }
  return durationUs - covered;
}
