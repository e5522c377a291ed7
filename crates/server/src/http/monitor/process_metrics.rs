//! `ProcessMetrics`: CPU time, memory and open files of this process, under the standard Prometheus `process_*` names.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::http::monitor::metrics::{BYTES, MetricsWriter, SECONDS, gauge};

/// Clock ticks per second in `/proc` (`USER_HZ`), which Linux fixes at 100.
const TICKS_PER_SECOND: f64 = 100.0;

/// Collects metrics from `/proc`. Values that cannot be read are omitted.
#[derive(Debug)]
pub(crate) struct ProcessMetrics;

impl Collector for ProcessMetrics {
    #[expect(clippy::disallowed_methods, reason = "/proc is no part of a data directory")]
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut writer = MetricsWriter(encoder);
        let read = |path| std::fs::read_to_string(path).unwrap_or_default();
        let stat = read("/proc/self/stat");
        let system_stat = read("/proc/stat");
        let status = read("/proc/self/status");

        let ticks = |field| ticks(&stat, field);
        if let Some((user, system)) = ticks(14).zip(ticks(15)) {
            let cpu = ConstCounter::new((user + system) / TICKS_PER_SECOND);
            writer.write(&[("cpu", "CPU time", SECONDS, &cpu)])?;
        }

        let booted =
            system_stat.lines().find_map(|line| line.strip_prefix("btime ")?.trim().parse::<f64>().ok());
        if let Some((booted, started)) = booted.zip(ticks(22)) {
            let help = "Process start time, in seconds since the Unix epoch";
            writer.write(&[(
                "start_time",
                help,
                SECONDS,
                &ConstGauge::new(booted + started / TICKS_PER_SECOND),
            )])?;
        }

        let bytes = |field: &str| {
            let kib = status.lines().find_map(|line| line.strip_prefix(field)?.trim().strip_suffix(" kB"))?;
            Some(gauge(kib.trim().parse::<u64>().ok()? << 10))
        };
        if let Some((resident, anonymous)) = bytes("VmRSS:").zip(bytes("RssAnon:")) {
            writer.write(&[
                ("resident_memory", "Resident memory", BYTES, &resident),
                (
                    "resident_memory_anon",
                    "Resident memory excluding the page cache; `--memory` applies to this value",
                    BYTES,
                    &anonymous,
                ),
            ])?;
        }

        if let Ok(files) = std::fs::read_dir("/proc/self/fd") {
            // Subtract the file descriptor that is open only to list `/proc/self/fd`.
            let open = gauge(files.count().saturating_sub(1) as u64);
            writer.write(&[("open_fds", "Open files and connections", None, &open)])?;
        }
        Ok(())
    }
}

/// Returns a field of `/proc/self/stat`, counted from 1. Field 2 is the program's name, which may contain
/// spaces and parentheses.
fn ticks(stat: &str, field: usize) -> Option<f64> {
    stat.rsplit_once(')')?.1.split_whitespace().nth(field.checked_sub(3)?)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_found_behind_any_name() {
        let stat = "7 (a ) b) S 1 7 7 0 -1 4194560 100 0 0 0 25 5 0 0 20 0 1 0 500 1000 10";
        assert_eq!([14, 15, 22].map(|field| ticks(stat, field)), [Some(25.0), Some(5.0), Some(500.0)]);
        assert_eq!(ticks("", 14), None);
    }
}
