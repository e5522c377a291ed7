//! The metrics of named streams. They have the same figures as the page and `loghold status`.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use prometheus_client::encoding::EncodeMetric;
use prometheus_client::metrics::MetricType;
use streams::{ConsumerState, Figures, Streams};

use crate::health::trouble::Trouble;
use crate::server::http::metrics::{BYTES, SECONDS, Writer, count, gauge};

pub(super) const STANDBY_HELP: &str = "1 while the daemon stands by; it has no other metric then";

#[derive(Debug, Default)]
pub(super) struct StreamMetrics {
    /// Each stream with its name, and with the number of appends that its log has refused.
    streams: Vec<(String, Figures, u64)>,
    /// The number of current conditions, by stream and code.
    conditions: BTreeMap<(String, String), u64>,
    journal_behind: Duration,
}

impl StreamMetrics {
    pub(super) fn of(all: &Streams, troubles: &[Trouble]) -> StreamMetrics {
        let mut metrics = StreamMetrics {
            journal_behind: all.journal_behind().unwrap_or_default(),
            ..StreamMetrics::default()
        };
        for stream in all.named() {
            metrics.streams.push((stream.name().to_owned(), stream.figures(), stream.appends_refused()));
        }
        for trouble in troubles {
            if let Some(stream) = &trouble.stream {
                *metrics.conditions.entry((stream.clone(), trouble.code.to_string())).or_default() += 1;
            }
        }
        metrics
    }

    pub(super) fn write(&self, writer: &mut Writer<'_>) -> fmt::Result {
        let help = "How long the oldest change has waited that is not in the bucket";
        writer.write(&[
            ("journal_behind", help, SECONDS, &gauge(self.journal_behind.as_secs())),
            ("standby", STANDBY_HELP, None, &gauge(0)),
        ])?;
        let help = "Current problems of a named stream, by code; `loghold_condition` counts them too";
        let mut metric = writer.0.encode_descriptor("stream_condition", help, None, MetricType::Gauge)?;
        for ((stream, code), current) in &self.conditions {
            gauge(*current).encode(metric.encode_family(&[("stream", stream.as_str()), ("code", code)])?)?;
        }
        let rows = self.streams.iter().filter_map(|(name, figures, _)| Some((name, figures.rows?)));
        writer.gauges(("stream_rows", "Rows in the table of a named stream", None), "stream", rows)?;
        let known = self.streams.iter().filter(|(_, figures, _)| figures.rows.is_some());
        let help = "Bytes of the files of a named stream's table";
        writer.gauges(
            ("stream", help, BYTES),
            "stream",
            known.map(|(name, figures, _)| (name, figures.bytes)),
        )?;
        let help = "Records that were appended to a named stream";
        self.write_counts(writer, ("stream_records", help), |figures, _| figures.appended)?;
        let help = "Appends that the log of a named stream has not taken";
        self.write_counts(writer, ("stream_appends_refused", help), |_, refused| refused)?;
        let help = "Records that wait for a consumer of a named stream; only for its ten slowest";
        self.write_consumers(writer, ("stream_consumer_lag", help, None), |one| one.status.lag)?;
        let help = "How long the oldest unread record has waited for a consumer of a named stream";
        self.write_consumers(writer, ("stream_consumer_wait", help, SECONDS), |one| {
            one.waits.unwrap_or_default().as_secs()
        })
    }

    fn write_counts(
        &self,
        writer: &mut Writer<'_>,
        (name, help): (&str, &str),
        value: fn(&Figures, u64) -> u64,
    ) -> fmt::Result {
        let mut metric = writer.0.encode_descriptor(name, help, None, MetricType::Counter)?;
        self.streams.iter().try_for_each(|(stream, figures, refused)| {
            count(value(figures, *refused)).encode(metric.encode_family(&[("stream", stream.as_str())])?)
        })
    }

    fn write_consumers(
        &self,
        writer: &mut Writer<'_>,
        (name, help, unit): (&str, &str, Option<&prometheus_client::registry::Unit>),
        value: fn(&ConsumerState) -> u64,
    ) -> fmt::Result {
        let mut metric = writer.0.encode_descriptor(name, help, unit, MetricType::Gauge)?;
        for (stream, figures, _) in &self.streams {
            for consumer in &figures.slowest {
                let labels = [("stream", stream.as_str()), ("consumer", &consumer.status.name)];
                gauge(value(consumer)).encode(metric.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }
}
