//! Detects from a table's schema that whole batches were appended as single records, and suggests how to send them
//! instead. No I/O.

use quantity::shell_word;
use sealer::{Kind, ShapedColumn};

use crate::reports::protocol::EACH_ADVICE;

/// Lower-case keys under which well-known senders nest their events. `items` is absent, because single records such as
/// orders have it too.
const BATCH_KEYS: [&str; 13] = [
    "records",
    "batch",
    "events",
    "logevents",
    "logs",
    "metrics",
    "messages",
    "entries",
    "alerts",
    "features",
    "results",
    "data",
    "value",
];

/// Returns a hint for the user if the columns look like OTLP requests, Elasticsearch bulk actions, or wrapped batches.
pub fn hint(columns: &[ShapedColumn]) -> Option<String> {
    let has = |path: &str| columns.iter().any(|column| column.path == path);
    if ["resourceLogs", "resourceSpans", "resourceMetrics"].into_iter().any(has) {
        return Some(
            "records look like whole OpenTelemetry requests: set the exporter's endpoint to the \
            server's address, without a path"
                .to_owned(),
        );
    }
    if has("index._index") || has("create._index") {
        return Some(
            "records look like the actions of Elasticsearch's _bulk: send such a body to /_bulk".to_owned(),
        );
    }
    if has("streams[].values") {
        return Some(format!(
            "records look like whole Loki requests: for one row per line, send them with {EACH_ADVICE}streams[].values"
        ));
    }

    let leaves = columns.iter().filter(|column| !matches!(column.kind, Kind::Struct | Kind::List));
    let is_batch = |key: &&str| {
        let prefix = format!("{key}[].");
        let (within, others): (Vec<_>, Vec<_>) =
            leaves.clone().partition(|column| column.path.starts_with(&prefix));
        !within.is_empty()
            && (others.is_empty()
                || (BATCH_KEYS.contains(&&*key.to_ascii_lowercase()) && 2 * within.len() >= others.len()))
    };
    let key = columns
        .iter()
        .filter(|column| column.kind == Kind::List && !column.path.contains('['))
        .map(|column| column.path.as_str())
        .find(is_batch)?;

    Some(format!(
        "records look like batches wrapped in an object: for one row per element, send them with \
         {EACH_ADVICE}{key}, or with `loghold append --each {}`",
        shell_word(key)
    ))
}
