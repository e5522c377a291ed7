//! `loghold log doctor`: measures the fsync latency in a directory, and warns if its disk may not be durable.

use std::path::Path;
use std::time::Duration;

use api::reports::path::PathReport;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::output::print_object;
use rtrans::Error;
use rtrans::doctor::{Sample, measure};
use serde::Serialize;

use crate::standalone::log::LogContext;

/// The measured latencies, in microseconds.
#[derive(Debug, Serialize)]
struct DoctorReport {
    #[serde(flatten)]
    path: PathReport,
    file_system: String,
    overwrite_p50_us: u128,
    overwrite_p99_us: u128,
    extend_p50_us: u128,
    extend_p99_us: u128,
    large_p50_us: u128,
    warnings: Vec<String>,
}

pub(crate) fn run(context: &LogContext, dir: Option<&Path>) -> CommandResult<Exit> {
    let dir = match dir {
        Some(dir) => dir,
        None => context.dir()?,
    };
    let measured = measure(dir).map_err(|error| match error {
        Error::NotALog { path } => {
            CommandError::new(Exit::NotFound, format!("{} is not a directory", path.display()))
                .hint("name the directory of an existing or planned log")
        }
        other => other.into(),
    })?;

    let report = DoctorReport {
        path: PathReport::new(&measured.path),
        file_system: measured.file_system.clone(),
        overwrite_p50_us: measured.overwrite.p50.as_micros(),
        overwrite_p99_us: measured.overwrite.p99.as_micros(),
        extend_p50_us: measured.extend.p50.as_micros(),
        extend_p99_us: measured.extend.p99.as_micros(),
        large_p50_us: measured.large.p50.as_micros(),
        warnings: measured.warnings.clone(),
    };

    let percentiles = |sample: Sample| {
        format!("{} (99th percentile {})", format_latency(sample.p50), format_latency(sample.p99))
    };
    print_object(context.format, &report, || {
        vec![
            ("path", report.path.as_str().to_string()),
            ("file system", report.file_system.clone()),
            ("4 KiB over old bytes, synced", percentiles(measured.overwrite)),
            ("4 KiB at the end, synced", percentiles(measured.extend)),
            ("4 MiB, synced", percentiles(measured.large)),
        ]
    })?;
    for warning in &report.warnings {
        context.notes.note(warning);
    }
    Ok(Exit::Done)
}

fn format_latency(latency: Duration) -> String {
    let micros = latency.as_micros();
    if micros < 1000 {
        format!("{micros} us")
    } else {
        format!("{}.{:02} ms", micros / 1000, micros % 1000 / 10)
    }
}
