//! `loghold log check`: reads a whole log, and reports all corruption and inconsistencies.

use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::meter::ProgressMeter;
use cli::terminal::output::print_rows;
use quantity::{counted, show_bytes};
use rtrans::{CheckProgress, Finding, FindingKind, Findings, Severity, check_watched};
use serde::Serialize;

use crate::standalone::log::LogContext;

/// One problem that `loghold log check` has found, in the form in which it is printed.
#[derive(Debug, Serialize)]
struct FindingReport {
    severity: &'static str,
    kind: &'static str,
    /// The path relative to the log's directory, and therefore always valid UTF-8.
    path: String,
    offset: Option<u64>,
    /// The first and the last affected record id.
    first: Option<u64>,
    last: Option<u64>,
    what: String,
}

const HEADINGS: [&str; 6] = ["SEVERITY", "KIND", "RECORDS", "FILE", "BYTE", "WHAT"];

fn finding_report(finding: &Finding) -> FindingReport {
    FindingReport {
        severity: finding.severity.name(),
        kind: finding.kind.name(),
        path: finding.at.path.display().to_string(),
        offset: finding.at.offset,
        first: finding.at.ids.map(|(first, _)| first.get()),
        last: finding.at.ids.map(|(_, last)| last.get()),
        what: finding.at.what.clone(),
    }
}

fn cells(report: &FindingReport) -> Vec<String> {
    let records = match (report.first, report.last) {
        (Some(first), Some(last)) if first == last => first.to_string(),
        (Some(first), Some(last)) => format!("{first}..={last}"),
        _ => "-".to_string(),
    };
    let offset = report.offset.map_or_else(|| "-".to_string(), |offset| offset.to_string());
    let path = if report.path.is_empty() { "-".to_string() } else { report.path.clone() };
    vec![report.severity.to_string(), report.kind.to_string(), records, path, offset, report.what.clone()]
}

pub(crate) fn run(context: &LogContext, rate: Option<u64>) -> CommandResult<Exit> {
    let disk = context.disk()?;
    let mut meter = ProgressMeter::new(&context.notes, "checked");
    let findings = check_watched(&disk, &mut |progress: CheckProgress| {
        meter.show(progress.bytes_done, Some(progress.bytes_all), String::new);
        if let Some(rate) = rate {
            meter.throttle(rate, progress.bytes_done);
        }
        Ok(())
    });
    drop(meter);
    let findings = findings?;
    print_summary(context, &findings);
    let reports: Vec<FindingReport> = findings.list.iter().map(finding_report).collect();
    print_rows(context.format, &HEADINGS, &reports, cells)?;
    match findings.worst() {
        Some(Severity::Damage) => Err(corruption_error(&findings)),
        _ => Ok(Exit::Done),
    }
}

/// Prints a note with the number of records, files and bytes that were verified.
pub(crate) fn print_summary(context: &LogContext, findings: &Findings) {
    if findings.files == 0 && !findings.list.is_empty() {
        return;
    }
    let ids = findings.ids.map_or_else(String::new, |(first, last)| format!(", ids {first} to {last}"));
    let records = counted(findings.records, "record");
    let bytes = show_bytes(findings.bytes);
    let files = counted(findings.files, "file");
    let are = if findings.records == 1 { "is intact" } else { "are intact" };
    context.notes.note(&format!("{records} in {files} ({bytes}) {are}{ids}"));
}

fn corruption_error(findings: &Findings) -> CommandError {
    let is_damage = |finding: &&Finding| finding.severity == Severity::Damage;
    let damage: Vec<&Finding> = findings.list.iter().filter(is_damage).collect();
    if damage.iter().any(|finding| finding.kind == FindingKind::Metadata) {
        let message = "the log's parameters are corrupt, so no record can be read";
        return CommandError::new(Exit::Corrupt, message)
            .hint("`loghold log repair` can often recover the parameters");
    }
    let ids = damage.iter().filter_map(|finding| finding.at.ids);
    let lost = ids.map(|(first, last)| last.get().saturating_sub(first.get()).saturating_add(1)).sum::<u64>();
    let places = counted(damage.len(), "corrupt region");
    let records = counted(lost, "record");
    CommandError::new(Exit::Corrupt, format!("{places}, {records} cannot be read"))
        .hint("restore the log from a backup, or run `loghold log repair` to see the possible repairs")
}
