//! Checks that the generated pages of `docs/reference` (settings, metrics, error codes) match the code.
//! `LOGHOLD_WRITE=1 cargo test --lib reference` regenerates them.

use std::path::Path;

use api::reports::protocol::ERROR_CODES;
use clap::Arg;
use cli::args::serve::STREAM_DEFAULTS;
use object_cache::Counters;
use prometheus_client::encoding::text::encode;

use crate::http::monitor::metrics::MetricsSnapshot;
use crate::http::monitor::stream_metrics::StreamMetrics;

const SETTINGS: &str = "\
# Server configuration

Each setting is a `loghold serve` option and, except for `config` and `take-over`, a key in the \
[configuration file](../service.md#configuration-file).
The data directory for streams is the argument DIR, or the key `dir`. This page is generated from the code.

| option or key | environment variable | default | description |
|---|---|---|---|
";

const METRICS: &str = "\
# Prometheus metrics

The server exposes these [metrics](../service.md#monitoring) at `/metrics`. Counter names have the suffix \
`_total`.
For a named stream, the label `dataset` is the stream name. This page is generated from the code.

| name | type | description |
|---|---|---|
";

const ERROR_CODES_PAGE: &str = "\
# HTTP error codes

Each error response of the [HTTP API](http.md) has one of these values in its `code` field.
This page is generated from the code.

| code | status | description |
|---|---|---|
";

fn row(cells: &[String]) -> String {
    format!("| {} |\n", cells.iter().map(|cell| cell.replace('|', "\\|")).collect::<Vec<_>>().join(" | "))
}

fn code(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!("`{text}`") }
}

fn settings() -> String {
    let root = cli::args::command();
    let args = root.find_subcommand("serve").unwrap().get_arguments();
    let is_setting = |arg: &&Arg| {
        let name = arg.get_long().unwrap_or_default();
        !arg.is_hide_set() && !["", "help", "version", "output", "json", "color"].contains(&name)
    };
    let text = |arg: &Arg| {
        let default =
            arg.get_default_values().iter().map(|value| value.to_string_lossy()).collect::<Vec<_>>();
        let variable = arg.get_env().map_or_default(|name| name.to_string_lossy().into_owned());
        let help = arg.get_help().map_or_default(ToString::to_string);
        let stream_default = STREAM_DEFAULTS.iter().find(|(name, _)| Some(*name) == arg.get_long());
        let default = if arg.get_action().takes_values() { default.join(", ") } else { String::new() };
        let default = stream_default.map_or(default, |(_, value)| (*value).to_owned());
        row(&[code(arg.get_long().unwrap_or_default()), code(&variable), code(&default), help])
    };
    let mut rows: Vec<String> = args.filter(is_setting).map(text).collect();
    rows.sort();
    rows.concat()
}

fn metrics() -> String {
    let mut text = String::new();
    encode(&mut text, &MetricsSnapshot::with_all_metrics().registry()).unwrap();
    let mut rows = String::new();
    for line in text.lines().filter_map(|line| line.strip_prefix("# HELP ")) {
        let (name, help) = line.split_once(' ').unwrap();
        let kind = text.lines().find_map(|line| line.strip_prefix(&format!("# TYPE {name} ")));
        rows += &row(&[code(name), kind.unwrap().to_owned(), help.trim_end_matches('.').to_owned()]);
    }
    rows
}

fn codes() -> String {
    let rows = ERROR_CODES
        .iter()
        .map(|(name, status, _, title)| row(&[code(name), status.to_string(), (*title).to_owned()]));
    rows.collect()
}

impl MetricsSnapshot {
    /// Returns sample values for a metrics scrape with all optional parts set, so that every metric appears in the
    /// reference.
    fn with_all_metrics() -> MetricsSnapshot {
        MetricsSnapshot {
            cache: Some(Counters::default()),
            log: Some(Box::default()),
            streams: Some(StreamMetrics::default()),
            endpoint: Some(s3_endpoint::Endpoint::new([])),
            log_free_bytes: Some(1),
            appends_rejected: Some(0),
            fleet: Some(fleet::FleetHealth::default()),
            queries: vec![("answered", 0)],
            query_states: vec![("running", 0)],
            ..MetricsSnapshot::default()
        }
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the page is no part of a data directory")]
fn the_reference_says_what_the_code_does() {
    for (name, head, rows) in [
        ("settings", SETTINGS, settings()),
        ("metrics", METRICS, metrics()),
        ("errors", ERROR_CODES_PAGE, codes()),
    ] {
        let page = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../docs/reference/{name}.md"));
        let text = format!("{head}{rows}");
        if std::env::var_os("LOGHOLD_WRITE").is_some() {
            std::fs::write(&page, &text).unwrap();
        }
        let on_disk = std::fs::read_to_string(&page).unwrap_or_default();
        assert!(on_disk == text, "{name}.md is outdated: LOGHOLD_WRITE=1 cargo test --lib reference");
    }
}
