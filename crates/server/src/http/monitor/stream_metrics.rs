//! Per-stream metrics of named streams. They use the same statistics as the web UI and `loghold status`.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use api::health::condition::HealthCondition;
use prometheus_client::encoding::EncodeMetric;
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Unit;
use streams::{ConsumerState, StreamStats, Streams};

use crate::http::monitor::metrics::{BYTES, MetricsWriter, SECONDS, counter, gauge};

pub(crate) const STANDBY_HELP: &str =
    "1 while the server is a standby; its only other metric is then the condition `standby_failing`";

#[derive(Debug, Default)]
pub(crate) struct StreamMetrics {
    streams: Vec<StreamSample>,
    /// The number of active health conditions, by stream and code.
    conditions: BTreeMap<(String, String), u64>,
    journal_lag: Duration,
}

/// The values of one stream for one scrape.
#[derive(Debug)]
struct StreamSample {
    name: String,
    stats: StreamStats,
    /// Appends that the stream's log has rejected.
    rejected_appends: u64,
}

impl StreamMetrics {
    pub(crate) fn collect(streams: &Streams, conditions: &[HealthCondition]) -> StreamMetrics {
        let mut metrics = StreamMetrics {
            journal_lag: streams.replication_lag().unwrap_or_default(),
            ..StreamMetrics::default()
        };
        for stream in streams.named() {
            metrics.streams.push(StreamSample {
                name: stream.name().to_owned(),
                stats: stream.stats(),
                rejected_appends: stream.failed_appends(),
            });
        }
        for condition in conditions {
            if let Some(stream) = &condition.stream {
                *metrics.conditions.entry((stream.clone(), condition.code.to_string())).or_default() += 1;
            }
        }
        metrics
    }

    pub(crate) fn write(&self, writer: &mut MetricsWriter<'_>) -> fmt::Result {
        let help = "Replication lag: age of the oldest change that is not in the bucket";
        writer.write(&[
            ("journal_behind", help, SECONDS, &gauge(self.journal_lag.as_secs())),
            ("standby", STANDBY_HELP, None, &gauge(0)),
        ])?;
        let help = "Current problems of a named stream, by code; `loghold_condition` counts them too";
        let mut metric = writer.0.encode_descriptor("stream_condition", help, None, MetricType::Gauge)?;
        for ((stream, code), current) in &self.conditions {
            gauge(*current).encode(metric.encode_family(&[("stream", stream.as_str()), ("code", code)])?)?;
        }
        let rows = self.streams.iter().filter_map(|stream| Some((&stream.name, stream.stats.rows?)));
        writer.gauges("stream_rows", "Rows in the table of a named stream", None, "stream", rows)?;
        let with_table = self.streams.iter().filter(|stream| stream.stats.rows.is_some());
        let bytes = with_table.map(|stream| (&stream.name, stream.stats.bytes));
        let help = "Size of a named stream's table files";
        writer.gauges("stream", help, BYTES, "stream", bytes)?;
        let help = "Records appended to a named stream";
        self.write_counters(writer, "stream_records", help, |stream| stream.stats.appended)?;
        let help = "Appends rejected by the log of a named stream";
        self.write_counters(writer, "stream_appends_refused", help, |stream| stream.rejected_appends)?;
        let help = "Consumer lag in records, for the ten slowest consumers of a named stream";
        self.write_consumers(writer, "stream_consumer_lag", help, None, |consumer| consumer.status.lag)?;
        let help = "Age of the oldest unread record, for a consumer of a named stream";
        self.write_consumers(writer, "stream_consumer_wait", help, SECONDS, |consumer| {
            consumer.lag_time.unwrap_or_default().as_secs()
        })
    }

    fn write_counters(
        &self,
        writer: &mut MetricsWriter<'_>,
        name: &str,
        help: &str,
        value: fn(&StreamSample) -> u64,
    ) -> fmt::Result {
        let mut metric = writer.0.encode_descriptor(name, help, None, MetricType::Counter)?;
        for stream in &self.streams {
            counter(value(stream)).encode(metric.encode_family(&[("stream", stream.name.as_str())])?)?;
        }
        Ok(())
    }

    fn write_consumers(
        &self,
        writer: &mut MetricsWriter<'_>,
        name: &str,
        help: &str,
        unit: Option<&Unit>,
        value: fn(&ConsumerState) -> u64,
    ) -> fmt::Result {
        let mut metric = writer.0.encode_descriptor(name, help, unit, MetricType::Gauge)?;
        for stream in &self.streams {
            for consumer in &stream.stats.slowest {
                let labels = [("stream", stream.name.as_str()), ("consumer", &consumer.status.name)];
                gauge(value(consumer)).encode(metric.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }
}
