//! Notices a table whose records look like whole batches, and says how to send those. Pure.

use quantity::shell_word;
use sealer::{Kind, ShapedColumn};

/// The keys under which well-known senders have their events, in lower case. An order has `items`, so that is not here.
const BATCHES: [&str; 13] = [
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

pub(super) fn note(columns: &[ShapedColumn]) -> Option<String> {
    let has = |path: &str| columns.iter().any(|column| column.path == path);
    if ["resourceLogs", "resourceSpans", "resourceMetrics"].into_iter().any(has) {
        return Some("records look like whole requests of OpenTelemetry: let the exporter's endpoint be the daemon's address, without a path".to_owned());
    }
    if has("index._index") || has("create._index") {
        return Some(
            "records look like the actions of Elasticsearch's _bulk: send such a body to /_bulk".to_owned(),
        );
    }
    let values = columns.iter().filter(|column| !matches!(column.kind, Kind::Struct | Kind::List));
    let is_batch = |key: &&str| {
        let prefix = format!("{key}[].");
        let (within, others): (Vec<_>, Vec<_>) =
            values.clone().partition(|column| column.path.starts_with(&prefix));
        !within.is_empty()
            && (others.is_empty()
                || (BATCHES.contains(&&*key.to_ascii_lowercase()) && 2 * within.len() >= others.len()))
    };
    let key = columns
        .iter()
        .filter(|column| column.kind == Kind::List && !column.path.contains('['))
        .map(|column| column.path.as_str())
        .find(is_batch)?;
    Some(format!(
        "records look like batches that are wrapped in an object: for a row of each element, send them with ?each={key}, or with `loghold append --each {}`",
        shell_word(key)
    ))
}
