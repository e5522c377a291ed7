//! `/metrics`: Prometheus metrics of the data manager, the bucket cache, the logs and the fleet, in the `OpenMetrics`
//! format. Labels have low cardinality, so there are no per-chunk series.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;
use std::sync::atomic::Ordering;
use std::time::Duration;

use api::health::condition::CONDITION_CODES;
use api::reports::stream::LogReport;
use api::reports::table::ConsumerReport;
use axum::body::Body;
use budget::{Budget, MemoryPool};
use data_manager::status::{DataDirStatus, SourceStatus, Totals};
use fleet::FleetHealth;
use http_server::{LatencyHistogram, LatencySnapshot};
use hyper::Response;
use object_cache::Counters;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::{Registry, Unit};
use s3_endpoint::Endpoint;
use streams::{Backlog, Stream};

use crate::chunks::jobs::FollowerLag;
use crate::http::monitor::memory_metrics;
use crate::http::monitor::process_metrics::ProcessMetrics;
use crate::http::monitor::stream_metrics::StreamMetrics;
use crate::http::response::{OPEN_METRICS, PROMETHEUS_TEXT, Problem, text};
use crate::http::routing::context::RequestContext;
use crate::http::routing::headers::accepts;
use crate::http::routing::parameters::NoParams;
use crate::http::state::ApiState;
use crate::limits::rejections::RejectionKey;

/// Cardinality limit of the per-consumer series.
const CONSUMERS_MAX: usize = 100;

/// Microseconds in a second.
const MICROS_PER_SECOND: f64 = 1e6;

/// Cardinality limit of the series that are labelled by chunk download source.
const SOURCES_MAX: usize = 64;

pub(crate) const BYTES: Option<&Unit> = Some(&Unit::Bytes);
pub(crate) const SECONDS: Option<&Unit> = Some(&Unit::Seconds);

/// The values of all metrics for one scrape.
#[derive(Debug, Default)]
pub(crate) struct MetricsSnapshot {
    pub(crate) totals: Totals,
    pub(crate) dirs: Vec<DataDirStatus>,
    pub(crate) sources: Vec<SourceStatus>,
    pub(crate) leases: usize,
    pub(crate) cache: Option<Counters>,
    pub(crate) log: Option<Box<rtrans::Metrics>>,
    /// The metrics of the logs of named streams.
    pub(crate) named_logs: Vec<rtrans::Metrics>,
    pub(crate) log_free_bytes: Option<u64>,
    pub(crate) consumers: Vec<ConsumerReport>,
    /// The endpoint of the S3 port.
    pub(crate) endpoint: Option<Endpoint>,
    /// Response latencies of the HTTP API port.
    pub(crate) http_latencies: LatencyHistogram,
    /// The codes of all active health conditions.
    pub(crate) conditions: Vec<Cow<'static, str>>,
    pub(crate) stale_responses: u64,
    pub(crate) sealers: Vec<Backlog>,
    /// `None` if the server has no data directory for named streams.
    pub(crate) streams: Option<StreamMetrics>,
    pub(crate) appends_rejected: Option<u64>,
    /// Bytes of snapshot files (Iceberg metadata and unsealed parts) held in memory.
    pub(crate) scratch_memory_bytes: u64,
    /// Bytes of snapshot files spilled to disk.
    pub(crate) scratch_disk_bytes: u64,
    pub(crate) budget: Budget,
    pub(crate) read_requests: Option<MemoryPool>,
    pub(crate) queries: Vec<(&'static str, u64)>,
    pub(crate) query_states: Vec<(&'static str, u64)>,
    pub(crate) query_engines_started: u64,
    pub(crate) query_rows: Vec<(&'static str, u64)>,
    pub(crate) query_downloaded_bytes: u64,
    pub(crate) aggregate_cache_bytes: u64,
    pub(crate) postgres_connections: u64,
    pub(crate) rejections: Vec<(RejectionKey, u64)>,
    pub(crate) catalog_responses: [u64; 3],
    pub(crate) followers: Vec<FollowerLag>,
    /// The fleet that this worker belongs to.
    pub(crate) fleet: Option<FleetHealth>,
}

pub(crate) fn metrics(call: &RequestContext, _: NoParams) -> Result<Response<Body>, Problem> {
    let mut encoded = String::new();
    prometheus_client::encoding::text::encode(&mut encoded, &MetricsSnapshot::collect(&call.api).registry())
        .map_err(|error| Problem::new("error", error.to_string()))?;
    let accepts_open_metrics = accepts(&call.headers, "application/openmetrics-text");
    Ok(if accepts_open_metrics {
        text(OPEN_METRICS, encoded)
    } else {
        text(PROMETHEUS_TEXT, to_prometheus_text(&encoded))
    })
}

impl MetricsSnapshot {
    fn collect(api: &ApiState) -> MetricsSnapshot {
        let server = &api.server;
        let current = server.current();
        let manager = &current.worker.manager;
        let log = current.logs.appendable.as_ref();
        let engines = &current.s3;
        let consumers =
            log.and_then(|log| Some(LogReport::of(log, log.state(CONSUMERS_MAX).ok()?).consumers));
        let scratch = server.streams.objects().scratch();

        let mut sealers: Vec<Backlog> = server.streams.all().iter().flat_map(Stream::backlogs).collect();
        // Two plans may use the same dataset name, but a series must be unique. Keep the larger backlog.
        sealers.sort_by(|a, b| a.dataset.cmp(&b.dataset).then(b.records.cmp(&a.records)));
        sealers.dedup_by(|a, b| a.dataset == b.dataset);
        let conditions = server.health.conditions(manager);

        MetricsSnapshot {
            streams: server
                .streams
                .node_config()
                .is_some()
                .then(|| StreamMetrics::collect(&server.streams, &conditions)),
            named_logs: server.streams.named().iter().filter_map(|stream| stream.metrics()).collect(),
            totals: manager.totals(),
            dirs: manager.data_dirs(),
            sources: manager.sources(),
            leases: manager.leases().len(),
            cache: engines.cache().map(|(cache, _)| cache.counters()),
            log: log.and_then(Stream::metrics).map(Box::new),
            log_free_bytes: [log.and_then(|log| log.location().free_bytes()), server.streams.free_bytes()]
                .into_iter()
                .flatten()
                .min(),
            consumers: consumers.unwrap_or_default(),
            endpoint: engines.cache().is_some().then(|| Endpoint::clone(&engines.endpoint)),
            http_latencies: api.http_server.latencies(),
            conditions: conditions.into_iter().map(|condition| condition.code).collect(),
            stale_responses: engines.stale_responses(),
            sealers,
            appends_rejected: log.map(Stream::failed_appends),
            scratch_memory_bytes: scratch.memory_bytes(),
            scratch_disk_bytes: scratch.disk_bytes(),
            budget: server.budget.clone(),
            read_requests: Some(server.read_requests.clone()),
            queries: server.queries.outcomes(),
            query_states: server.queries.states(),
            query_engines_started: server.queries.engines_started(),
            query_rows: server.queries.scans.rows(),
            query_downloaded_bytes: server.queries.scans.downloaded_bytes(),
            aggregate_cache_bytes: server.current().s3.aggregates.bytes(),
            postgres_connections: server.postgres_connections.load(Ordering::Relaxed),
            rejections: server.rejections.counts(),
            catalog_responses: api.rest_catalog.responses(),
            followers: server.jobs().iter().filter_map(|job| job.lag()).collect(),
            fleet: server.health.fleet.fleet_health(),
        }
    }

    pub(crate) fn registry(self) -> Registry {
        let mut registry = Registry::default();
        registry.sub_registry_with_prefix("loghold").register_collector(Box::new(self));
        registry.sub_registry_with_prefix("process").register_collector(Box::new(ProcessMetrics));
        registry
    }
}

/// Converts `OpenMetrics` to the classic Prometheus text format, in which `HELP` and `TYPE` use the full name (with
/// `_total` or `_info`), and `UNIT` and the `info` type do not exist.
fn to_prometheus_text(open_metrics: &str) -> String {
    let lines = open_metrics.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    let types: HashMap<&str, &str> = lines.collect();
    let mut plain = String::new();
    for line in open_metrics.lines() {
        let comment = line.strip_prefix("# ").and_then(|line| line.split_once(' '));
        let line = match comment.map(|(keyword, rest)| (keyword, rest.split_once(' ').unwrap_or((rest, ""))))
        {
            None if line == "# EOF" => continue,
            Some(("UNIT", _)) => continue,
            Some((keyword @ ("HELP" | "TYPE"), (name, rest))) => {
                let (suffix, rest) = match (types.get(name), keyword) {
                    (Some(&"counter"), _) => ("_total", rest),
                    (Some(&"info"), "TYPE") => ("_info", "gauge"),
                    (Some(&"info"), _) => ("_info", rest),
                    _ => ("", rest),
                };
                format!("# {keyword} {name}{suffix} {rest}")
            }
            _ => line.to_owned(),
        };
        plain.extend([line.as_str(), "\n"]);
    }
    plain
}

/// A metric without labels: name, help text, unit and value.
pub(crate) type Metric<'a> = (&'a str, &'a str, Option<&'a Unit>, &'a dyn EncodeMetric);

pub(crate) struct MetricsWriter<'a>(pub(crate) DescriptorEncoder<'a>);

pub(crate) fn counter(value: u64) -> ConstCounter<u64> {
    ConstCounter::new(value)
}

pub(crate) fn gauge(value: u64) -> ConstGauge<i64> {
    ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX))
}

impl MetricsWriter<'_> {
    pub(crate) fn write(&mut self, metrics: &[Metric<'_>]) -> fmt::Result {
        metrics.iter().try_for_each(|(name, help, unit, value)| {
            value.encode(self.0.encode_descriptor(name, help, *unit, value.metric_type())?)
        })
    }

    /// Writes a gauge family with one label. `values` yields pairs of label value and gauge value.
    pub(crate) fn gauges(
        &mut self,
        name: &str,
        help: &str,
        unit: Option<&Unit>,
        label: &str,
        values: impl IntoIterator<Item = (impl AsRef<str>, u64)>,
    ) -> fmt::Result {
        let mut metric = self.0.encode_descriptor(name, help, unit, MetricType::Gauge)?;
        values.into_iter().try_for_each(|(label_value, value)| {
            gauge(value).encode(metric.encode_family(&[(label, label_value.as_ref())])?)
        })
    }

    /// Writes a latency histogram. The bucket bounds of `counts` are powers of two in microseconds.
    fn histogram(&mut self, name: &str, help: &str, counts: &[u64], sum_micros: u64) -> fmt::Result {
        let bounds = (0..31).map(|power| f64::from(1_u32 << power) / MICROS_PER_SECOND);
        let bounds = bounds.take(counts.len().saturating_sub(1)).chain([f64::INFINITY]);
        let buckets: Vec<(f64, u64)> = bounds.zip(counts.iter().copied()).collect();
        let mut metric = self.0.encode_descriptor(name, help, Some(&Unit::Seconds), MetricType::Histogram)?;
        let seconds = Duration::from_micros(sum_micros).as_secs_f64();
        metric.encode_histogram::<NoLabelSet>(seconds, counts.iter().sum(), &buckets, None)
    }
}

impl Collector for MetricsSnapshot {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut writer = MetricsWriter(encoder);
        let active = |code: &str| self.conditions.iter().filter(|active| **active == code).count() as u64;
        let conditions = CONDITION_CODES.iter().map(|(code, _)| (code, active(code)));
        writer.gauges("condition", "Current problems, by code", None, "code", conditions)?;
        if let Some(streams) = &self.streams {
            streams.write(&mut writer)?;
        }
        self.write_manager(&mut writer)?;
        self.write_disks(&mut writer)?;
        self.write_fleet(&mut writer)?;
        self.write_traffic(&mut writer)?;
        self.write_syncs(&mut writer)?;
        self.write_rejections(&mut writer)?;
        self.write_queries(&mut writer)?;
        memory_metrics::write(&self.budget, self.read_requests.as_ref(), &mut writer)?;
        self.write_lags(&mut writer)
    }
}

impl MetricsSnapshot {
    fn write_rejections(&self, writer: &mut MetricsWriter<'_>) -> fmt::Result {
        let help = "Appends rejected for any reason over HTTP or the Kafka protocol, by token name";
        let mut metric = writer.0.encode_descriptor("refused_appends", help, None, MetricType::Counter)?;
        self.rejections.iter().try_for_each(|(RejectionKey { stream, token, reason }, rejected)| {
            let labels = [("stream", stream.as_str()), ("token", token), ("reason", reason)];
            counter(*rejected).encode(metric.encode_family(&labels)?)
        })
    }

    fn write_queries(&self, writer: &mut MetricsWriter<'_>) -> fmt::Result {
        let help = "Authenticated clients on the PostgreSQL port";
        writer.write(&[("postgres_connections", help, None, &gauge(self.postgres_connections))])?;
        let help = "SQL queries that are running or queued";
        writer.gauges("queries_in_progress", help, None, "state", self.query_states.iter().copied())?;
        let help = "SQL engine processes started";
        writer.write(&[("query_engines_started", help, None, &counter(self.query_engines_started))])?;
        let help = "Downloaded from buckets for SQL queries";
        writer.write(&[("query_downloaded", help, BYTES, &counter(self.query_downloaded_bytes))])?;
        let help = "Memory of the cache of partial aggregates";
        writer.write(&[("aggregate_cache", help, BYTES, &gauge(self.aggregate_cache_bytes))])?;
        let help = "Rows in the tables of SQL queries: skipped by an index, cached as aggregates, or scanned";
        let mut metric = writer.0.encode_descriptor("query_rows", help, None, MetricType::Counter)?;
        for (outcome, total) in &self.query_rows {
            counter(*total).encode(metric.encode_family(&[("outcome", *outcome)])?)?;
        }
        let help =
            "SQL queries by outcome: successful, invalid, over a limit, failed, or abandoned by the client";
        let mut metric = writer.0.encode_descriptor("queries", help, None, MetricType::Counter)?;
        self.queries.iter().try_for_each(|(outcome, total)| {
            counter(*total).encode(metric.encode_family(&[("outcome", *outcome)])?)
        })
    }

    fn write_manager(&self, writer: &mut MetricsWriter<'_>) -> fmt::Result {
        let totals = &self.totals;
        let mut build = writer.0.encode_descriptor("build", "The Loghold version", None, MetricType::Info)?;
        build.encode_info(&[("version", env!("CARGO_PKG_VERSION"))])?;

        let states = [
            ("ready", totals.ready),
            ("queued", totals.queued),
            ("staging", totals.staging),
            ("failed", totals.failed),
            ("away", totals.away),
            ("retired", totals.retired),
            ("removing", totals.removing),
        ];
        writer.gauges("chunks", "Chunks by state", None, "state", states)?;

        let sum = |value: fn(&SourceStatus) -> u64| self.sources.iter().map(value).sum();
        let resting = "Sources that are temporarily paused after failures";
        let resting_now = sum(|source| source.closed_for.is_some().into());
        writer.write(&[
            ("chunk", "Size of the readable local chunks", BYTES, &gauge(totals.ready_bytes)),
            ("fetched", "Bytes received from sources", BYTES, &counter(totals.fetched_bytes)),
            ("chunks_published", "Chunks downloaded", None, &counter(totals.published)),
            ("chunks_removed", "Chunks deleted", None, &counter(totals.removed)),
            ("chunks_damaged", "Chunks found to be corrupt", None, &counter(totals.damaged)),
            ("download_failures", "Failed download attempts", None, &counter(totals.failures)),
            ("panics", "Tasks that panicked because of a bug", None, &counter(totals.panics)),
            ("requests_open", "Open requests to sources", None, &gauge(totals.connections)),
            ("requests", "Successful requests to sources", None, &counter(sum(|source| source.successes))),
            ("request_failures", "Failed requests to sources", None, &counter(sum(|source| source.failures))),
            ("sources_resting", resting, None, &gauge(resting_now)),
        ])?;

        let sources = self.sources.iter().take(SOURCES_MAX);
        let ago = sources.filter_map(|source| Some((&source.source, source.answered_ago?.as_secs())));
        writer.gauges("source_answered", "Time since a source last responded", SECONDS, "source", ago)?;
        writer.write(&[("leases", "Active leases", None, &gauge(self.leases as u64))])
    }

    fn write_disks(&self, writer: &mut MetricsWriter<'_>) -> fmt::Result {
        let dirs = |value: fn(&DataDirStatus) -> u64| {
            self.dirs.iter().map(move |dir| (dir.path.to_string_lossy(), value(dir)))
        };
        let help = "Free bytes on the disk of a data directory";
        writer.gauges("disk_free", help, BYTES, "path", dirs(|dir| dir.free_bytes))?;
        let help = "Bytes of chunks in a data directory";
        writer.gauges("disk_chunk", help, BYTES, "path", dirs(|dir| dir.ready_bytes))?;
        let help = "Bytes that downloads leave free on the disk of a data directory";
        writer.gauges("disk_kept_free", help, BYTES, "path", dirs(|dir| dir.kept_free_bytes))?;
        let help = "1 if downloads into a data directory are paused, otherwise 0";
        writer.gauges("disk_paused", help, None, "path", dirs(|dir| dir.paused.is_some().into()))
    }

    /// Writes the lag of each consumer, sealer and follower, in records and in seconds.
    fn write_lags(&self, writer: &mut MetricsWriter<'_>) -> fmt::Result {
        let consumers = self.consumers.iter();
        let help = "Consumer lag in records; with many consumers, only for those with the highest lag";
        let lags = consumers.clone().map(|consumer| (&consumer.name, consumer.lag));
        writer.gauges("log_consumer_lag", help, None, "consumer", lags)?;
        let help = "Age of a consumer's oldest unread record";
        let waits = consumers.map(|consumer| (&consumer.name, consumer.lag_ms.unwrap_or_default() / 1000));
        writer.gauges("log_consumer_wait", help, SECONDS, "consumer", waits)?;

        let sealers = self.sealers.iter();
        let lags = sealers.clone().map(|backlog| (&backlog.dataset, backlog.records));
        writer.gauges("sealer_lag", "Sealer lag in records", None, "dataset", lags)?;
        let help = "Age of the oldest unsealed record";
        let waits = sealers.clone().map(|backlog| (&backlog.dataset, backlog.age.as_secs()));
        writer.gauges("sealer_wait", help, SECONDS, "dataset", waits)?;
        let help = "Misfits: values of a table with an inferred schema that are stored in `_rest` or `_raw` \
            instead of a column";
        let misfits = sealers.clone().map(|backlog| (&backlog.dataset, backlog.misfits));
        writer.gauges("misfits", help, None, "dataset", misfits)?;
        let rejected = sealers.map(|backlog| (&backlog.dataset, backlog.rejected));
        writer.gauges(
            "records_rejected",
            "Records of a dataset that fit no table",
            None,
            "dataset",
            rejected,
        )?;

        let help = "Size of the temporary files for unsealed records and snapshots, which exist only in \
            this process";
        let scratch = [("memory", self.scratch_memory_bytes), ("disk", self.scratch_disk_bytes)];
        writer.gauges("snapshot", help, BYTES, "place", scratch)?;

        let followers = self.followers.iter();
        let help = "Records that are sealed in a store, but not yet downloaded by its follower";
        let lags = followers.clone().map(|(store, lag)| (store, lag.records));
        writer.gauges("follower_lag", help, None, "store", lags)?;
        let help = "Age of a follower's download backlog";
        let waits = followers.clone().map(|(store, lag)| (store, lag.duration.as_secs()));
        writer.gauges("follower_wait", help, SECONDS, "store", waits)?;
        let help = "Time since a store last responded to its follower";
        let ago = followers.map(|(store, lag)| (store, lag.since_last_response.as_secs()));
        writer.gauges("follower_store_answered", help, SECONDS, "store", ago)
    }

    /// Writes the fleet metrics. Every worker reports the same values, so a dashboard must aggregate with `max`, not
    /// `sum`.
    fn write_fleet(&self, writer: &mut MetricsWriter<'_>) -> fmt::Result {
        let Some(FleetHealth { planner_status, planner_idle_for, .. }) = &self.fleet else { return Ok(()) };
        let alive = planner_status
            .workers
            .saturating_sub(planner_status.workers_silent + planner_status.workers_lost);
        let states = [
            ("here", alive),
            ("silent", planner_status.workers_silent),
            ("lost", planner_status.workers_lost),
        ];
        writer.gauges("fleet_workers", "Fleet workers by state", None, "state", states)?;
        let missing = "Copies of chunks that no reachable worker has";
        let sharing =
            "Copies that share a rack with another copy of the same chunk, although other racks exist";
        let quiet = "Time since a planner last checked the fleet";
        writer.write(&[
            ("fleet_copies_missing", missing, None, &gauge(planner_status.copies_missing)),
            ("fleet_copies_sharing", sharing, None, &gauge(planner_status.copies_sharing)),
            ("fleet_planner_quiet", quiet, SECONDS, &gauge(planner_idle_for.as_secs())),
        ])
    }

    /// Writes the metrics of served traffic: the bucket cache, S3 and catalog responses, latencies, and appends to the
    /// single log.
    fn write_traffic(&self, writer: &mut MetricsWriter<'_>) -> fmt::Result {
        if let Some(cache) = &self.cache {
            let local = "Bytes served to engines from local disks";
            let source = "Bytes downloaded from buckets";
            let from_memory = "Requests served from stale cache entries while a bucket was unreachable";
            writer.write(&[
                ("cache", "Bytes of objects in the cache", BYTES, &gauge(cache.held_bytes)),
                ("cache_disk", "Disk space used by the cached objects", BYTES, &gauge(cache.disk_bytes)),
                ("cache_local", local, BYTES, &counter(cache.local_bytes)),
                ("cache_source", source, BYTES, &counter(cache.source_bytes)),
                ("answers_from_memory", from_memory, None, &counter(self.stale_responses)),
            ])?;
        }

        if let Some(endpoint) = &self.endpoint {
            let help = "S3 responses to engines, by bucket and status class";
            let mut metric = writer.0.encode_descriptor("s3_answers", help, None, MetricType::Counter)?;
            for (bucket, counts) in endpoint.responses().read() {
                for (class, responses) in ["2xx", "3xx", "4xx", "5xx"].into_iter().zip(counts) {
                    let labels = [("bucket", bucket), ("status", class)];
                    counter(responses).encode(metric.encode_family(&labels)?)?;
                }
            }
        }

        if self.endpoint.is_some() {
            let help = "Catalog responses, by status class";
            let mut metric =
                writer.0.encode_descriptor("catalog_answers", help, None, MetricType::Counter)?;
            for (class, responses) in ["2xx", "4xx", "5xx"].into_iter().zip(self.catalog_responses) {
                counter(responses).encode(metric.encode_family(&[("status", class)])?)?;
            }
        }

        if let Some(rejected) = self.appends_rejected {
            writer.write(&[(
                "log_appends_refused",
                "Appends rejected by the log",
                None,
                &counter(rejected),
            )])?;
        }

        let mut write_latencies = |name: &str, histogram: &LatencyHistogram| {
            let LatencySnapshot { buckets, sum_micros } = histogram.snapshot();
            writer.histogram(name, "Latency until a response starts", &buckets, sum_micros)
        };
        if let Some(endpoint) = &self.endpoint {
            write_latencies("s3_answer", &endpoint.latencies())?;
        }
        write_latencies("http_answer", &self.http_latencies)?;

        if let Some(free) = self.log_free_bytes {
            writer.write(&[(
                "log_disk_free",
                "Free bytes on the disk of the log or the named streams",
                BYTES,
                &gauge(free),
            )])?;
        }
        if let Some(log) = &self.log {
            writer.write(&[
                ("log_records", "Records appended", None, &counter(log.records)),
                ("log", "Bytes of records appended", BYTES, &counter(log.bytes)),
            ])?;
        }
        Ok(())
    }

    /// Writes the fsync and wake-up latencies, summed over all logs, because one histogram per stream would be too many
    /// series.
    fn write_syncs(&self, writer: &mut MetricsWriter<'_>) -> fmt::Result {
        if self.log.is_none() && self.streams.is_none() {
            return Ok(());
        }
        let mut total = rtrans::Metrics::default();
        for log in self.log.as_deref().into_iter().chain(&self.named_logs) {
            total.sync_micros += log.sync_micros;
            total.wake_micros += log.wake_micros;
            for (sum, count) in total.syncs_by_time.iter_mut().zip(&log.syncs_by_time) {
                *sum += count;
            }
            for (sum, count) in total.wakes_by_time.iter_mut().zip(&log.wakes_by_time) {
                *sum += count;
            }
        }
        writer.histogram("log_sync", "Duration of fsync calls", &total.syncs_by_time, total.sync_micros)?;
        let help = "Delay from the end of an fsync until a waiting thread resumes";
        writer.histogram("log_wake", help, &total.wakes_by_time, total.wake_micros)
    }
}
