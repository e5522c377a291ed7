//! Formats the status for humans: the overall health, then the streams and tables, and the data manager if it is in
//! use.

use std::time::Duration;

use api::chunk_operations::inspect::StatusSnapshot;
use api::chunk_operations::status::{DatasetCoverage, StatusReport};
use api::reports::alerts::AlertRuleReport;
use api::reports::chunk::{BlocksReport, ChunkReport};
use api::reports::table::{PlannedTable, StreamRow, StreamsReport};
use cli::args::OutputFormat;
use cli::process::exit::{CommandResult, Exit};
use cli::terminal::output::{print, print_compact_rows, print_object};
use cli::text::block_range::{format_block_range, format_block_ranges};
use client::list::{HEADINGS, cells};
use quantity::{counted, show_bytes, show_duration};

/// How many missing chunks, streams, and alerts of one rule are listed at most.
const FIRING_SHOWN_MAX: usize = 5;
const MISSING_SHOWN_MAX: usize = 10;
const STREAMS_SHOWN_MAX: usize = 20;

/// A long stream name is shortened to about this many characters at each end.
const NAME_END_MAX: usize = 16;

/// The minutes that each bar of a sparkline covers.
const MINUTES_PER_BAR: usize = 5;
const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// Prints the output of `loghold status`. `download_rate` is shown in the section about the data manager.
pub(super) fn print_status(
    format: OutputFormat,
    snapshot: &StatusSnapshot,
    download_rate: Option<String>,
) -> CommandResult<Exit> {
    print_object(format, &snapshot.as_json(), || status_lines(snapshot, download_rate))?;
    let mut streams: Vec<&StreamRow> = match &snapshot.streams {
        Some(report) => report.streams.iter().collect(),
        None => Vec::new(),
    };
    if format != OutputFormat::Table || streams.is_empty() {
        return Ok(Exit::Done);
    }
    let hidden = streams.len().saturating_sub(STREAMS_SHOWN_MAX);
    if hidden > 0 {
        streams.sort_by_key(|row| std::cmp::Reverse(row.last_hour.iter().sum::<u64>()));
        streams.truncate(STREAMS_SHOWN_MAX);
    }
    // Use the columns of `loghold streams`, but replace TABLE with a sparkline of the last hour's record counts.
    let headings = HEADINGS.map(|heading| if heading == "TABLE" { "LAST HOUR" } else { heading });
    print(|out| writeln!(out))?;
    print_compact_rows(format, &headings, &streams, |row| {
        let [name, _, stats @ ..] = cells(row);
        [elide_name(name), sparkline(&row.last_hour)].into_iter().chain(stats).collect()
    })?;
    if hidden == 0 {
        return Ok(Exit::Done);
    }
    print(|out| {
        writeln!(out, "Showing the busiest streams. `loghold streams` also lists the other {hidden}.")
    })
}

/// Elides the middle of a long stream name, which would push the other columns off the screen. Stream names are ASCII.
fn elide_name(mut name: String) -> String {
    if name.len() > 2 * NAME_END_MAX {
        name.replace_range(
            name.floor_char_boundary(NAME_END_MAX)..name.ceil_char_boundary(name.len() - NAME_END_MAX + 1),
            "…",
        );
    }
    name
}

fn status_lines(
    StatusSnapshot { status, streams, tables, alerts, .. }: &StatusSnapshot,
    download_rate: Option<String>,
) -> Vec<(&'static str, String)> {
    let mut lines = vec![("state", if status.is_well { "well" } else { "needs care" }.to_owned())];
    lines.extend(status.troubles.iter().map(|condition| ("trouble", condition.to_string())));
    lines.extend(status.warnings.iter().map(|warning| ("warning", warning.clone())));
    lines.extend(alerts.iter().flat_map(alert_lines));
    if let Some(report) = streams {
        lines.extend(report.warnings.iter().map(|warning| ("warning", warning.clone())));
        lines.extend(stream_lines(report));
    }
    lines.extend(tables.iter().map(|table| ("table", table_line(table))));
    let is_manager_used =
        !status.datasets.is_empty() || status.missing_chunks > 0 || status.chunks.partial > 0;
    if is_manager_used || (streams.is_none() && tables.is_empty()) {
        lines.extend(manager_lines(status));
        if let Some(rate) = download_rate {
            lines.push(("coming", rate));
        }
    }
    lines
}

fn alert_lines(rule: &AlertRuleReport) -> Vec<(&'static str, String)> {
    let state = match (&rule.error, rule.firing.len()) {
        (Some(error), _) => format!("fails: {error}"),
        (None, 0) if rule.evaluated_unix_ms.is_none() => "not evaluated yet".to_owned(),
        (None, 0) => "not firing".to_owned(),
        (None, count) => format!("{count} firing"),
    };
    let every = show_duration(Duration::from_millis(rule.every_ms));
    let mut lines = vec![("alert", format!("{}, every {every}: {state}", rule.name))];
    lines.extend(rule.delivery_errors.iter().map(|error| ("delivery", format!("{}: {error}", rule.name))));
    for alert in rule.firing.iter().take(FIRING_SHOWN_MAX) {
        let description = alert.description();
        let first_line = description.lines().next().unwrap_or_default();
        lines.push(("firing", format!("{} {first_line}", rule.name)));
    }
    if rule.firing.len() > FIRING_SHOWN_MAX {
        let more = rule.firing.len() - FIRING_SHOWN_MAX;
        lines.push(("firing", format!("{more} more of {}: `loghold status -o json`", rule.name)));
    }
    lines
}

fn stream_lines(report: &StreamsReport) -> [(&'static str, String); 3] {
    let rows: Option<u64> = report.streams.iter().map(|row| row.rows).sum();
    let summary = match (report.streams.len(), rows) {
        (0, _) => "none yet; `loghold append NAME FILE` creates one".to_owned(),
        (count, Some(rows)) => format!("{count}, with {}", counted(rows, "row")),
        (count, None) => count.to_string(),
    };
    let bytes = show_bytes(report.streams.iter().map(|row| row.bytes).sum());
    let pending = match report.streams.iter().filter_map(|row| row.pending_deletion_bytes).sum() {
        0 => String::new(),
        pending => format!(", and {} waiting for deletion", show_bytes(pending)),
    };
    let free = report.free_bytes.map_or_default(|free| format!(": {} free", show_bytes(free)));
    let journal = report.journal_behind_ms.map(|behind| {
        let waits = if report.waits_for_bucket {
            "acknowledgments wait for it"
        } else {
            "acknowledgments do not wait for it"
        };
        format!("; the bucket is {behind} ms behind, and {waits}")
    });
    [
        ("streams", summary),
        ("store", format!("{}: {bytes} of tables{pending}{}", report.store, journal.unwrap_or_default())),
        ("disk", format!("{}{free}", report.dir)),
    ]
}

fn table_line(PlannedTable { table, rows, unsealed }: &PlannedTable) -> String {
    let rows = rows.map_or_else(|| "row count not known yet".to_owned(), |rows| counted(rows, "row"));
    let unsealed =
        (*unsealed > 0).then(|| format!("; its dataset has {} to seal", counted(*unsealed, "record")));
    format!("{table}: {rows}{}", unsealed.unwrap_or_default())
}

/// Renders per-minute record counts as a sparkline. A dot marks an interval without records.
fn sparkline(minutes: &[u64]) -> String {
    let sums: Vec<u64> = minutes.chunks(MINUTES_PER_BAR).map(|counts| counts.iter().sum()).collect();
    let peak = sums.iter().copied().max().unwrap_or(0).max(1);
    let bar = |sum: &u64| {
        let height = usize::try_from(sum.saturating_mul(BARS.len() as u64).div_ceil(peak)).ok()?;
        BARS.get(height.checked_sub(1)?).copied()
    };
    sums.iter().map(|sum| bar(sum).unwrap_or('·')).collect()
}

fn manager_lines(report: &StatusReport) -> Vec<(&'static str, String)> {
    let chunks = &report.chunks;
    let mut parts = vec![format!("{} ready ({})", chunks.ready, show_bytes(chunks.ready_bytes))];
    let others = [
        (chunks.queued + chunks.staging, "pending"),
        (chunks.failed, "failed"),
        (chunks.away, "away"),
        (chunks.retired + chunks.removing, "being removed"),
    ];
    parts.extend(
        others.iter().filter(|(count, _)| *count > 0).map(|(count, label)| format!("{count} {label}")),
    );
    if chunks.partial > 0 {
        parts.push(format!("{} partial ({})", chunks.partial, show_bytes(chunks.partial_bytes)));
    }

    let mut lines = vec![("chunks", parts.join(", "))];
    lines.extend(report.data_dirs.iter().map(|dir| {
        let chunks = show_bytes(dir.ready_bytes);
        let free = show_bytes(dir.free_bytes);
        let staged = if dir.staged_bytes > 0 {
            format!(" {} staged,", show_bytes(dir.staged_bytes))
        } else {
            String::new()
        };
        ("disk", format!("{}: {chunks} of chunks,{staged} {free} free", dir.path.as_str()))
    }));

    lines.extend(report.datasets.iter().map(|dataset| ("dataset", dataset_line(dataset))));
    lines.extend(
        report.missing.iter().take(MISSING_SHOWN_MAX).map(|chunk| ("missing", missing_chunk_line(chunk))),
    );
    let more = report.missing_chunks.saturating_sub(MISSING_SHOWN_MAX);
    if more > 0 {
        lines.push(("missing", format!("{} more: `loghold chunk ls`", counted(more, "chunk"))));
    }
    lines
}

fn dataset_line(dataset: &DatasetCoverage) -> String {
    let ranges: Vec<_> = dataset.blocks.iter().map(BlocksReport::range).collect();
    let name = dataset.dataset_name.as_ref().unwrap_or(&dataset.dataset_id);
    format!("{name}: blocks {}", format_block_ranges(&ranges))
}

fn missing_chunk_line(chunk: &ChunkReport) -> String {
    let blocks = format_block_range(&chunk.block_range.range());
    let name = chunk.dataset_name.as_ref().unwrap_or(&chunk.dataset_id);
    let mut text = format!("blocks {blocks} of {name}: {}", chunk.state);
    if let Some(total) = chunk.bytes_total
        && chunk.bytes > 0
    {
        text = format!("{text}, {} of {}", show_bytes(chunk.bytes), show_bytes(total));
    }
    if let Some(error) = &chunk.last_error {
        text = format!("{text}, {error}");
    }
    if let Some(next_try) = chunk.next_try_ms {
        text = format!("{text} (next try in {})", show_duration(Duration::from_millis(next_try)));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_record_shows_in_a_plot_beside_a_million() {
        let minutes = [vec![0; 5], vec![0, 1, 0, 0, 0], vec![100_000; 5], vec![200_000; 5]].concat();
        assert_eq!(sparkline(&minutes), "·▁▄█");
    }
}
