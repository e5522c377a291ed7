//! `Signal`: the three kinds of telemetry, with their names in the protocol and the columns of their tables.

use crate::encoding::Field;

/// A kind of telemetry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// Log records and events.
    Logs,
    /// Spans.
    Traces,
    /// Data points.
    Metrics,
}

/// Column paths grouped by column type. Both are written as in a pin, the setting that overrides a column's inferred
/// type.
type Columns = &'static [(&'static str, &'static [&'static str])];

const COMMON_COLUMNS: Columns = &[
    ("time", &["time"]),
    ("long", &["nanos", "flags"]),
    ("text", &["service_name", "scope_name", "scope_version"]),
    ("json", &["attributes", "resource", "scope_attributes"]),
];

const LOG_COLUMNS: Columns = &[
    ("time", &["observed_time"]),
    ("long", &["severity_number"]),
    ("text", &["severity_text", "event_name", "body", "trace_id", "span_id"]),
];

const TRACE_COLUMNS: Columns = &[
    ("long", &["duration_ns"]),
    (
        "text",
        &[
            "name",
            "kind",
            "status_code",
            "status_message",
            "trace_id",
            "span_id",
            "parent_span_id",
            "trace_state",
        ],
    ),
    ("json", &["events", "links"]),
];

const METRIC_COLUMNS: Columns = &[
    ("time", &["start_time"]),
    ("text", &["name", "description", "unit", "type", "temporality"]),
    ("bool", &["is_monotonic"]),
    ("double", &["value", "sum", "min", "max", "explicit_bounds[]"]),
    ("long", &["count", "bucket_counts[]"]),
    ("json", &["exemplars", "metadata"]),
];

impl Signal {
    /// All signals.
    pub const ALL: [Signal; 3] = [Signal::Logs, Signal::Traces, Signal::Metrics];

    /// Returns the name of the signal's default stream.
    pub fn default_stream(self) -> &'static str {
        self.choose(["otel_logs", "otel_traces", "otel_metrics"])
    }

    /// Returns the signal's OTLP/HTTP path.
    pub fn path(self) -> &'static str {
        self.choose(["/v1/logs", "/v1/traces", "/v1/metrics"])
    }

    /// Returns the path of the signal's gRPC method.
    pub fn grpc_path(self) -> &'static str {
        self.choose([
            "/opentelemetry.proto.collector.logs.v1.LogsService/Export",
            "/opentelemetry.proto.collector.trace.v1.TraceService/Export",
            "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export",
        ])
    }

    /// Returns the path and type of each column in the initial schema of the signal's table.
    pub fn columns(self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let by_type = self.choose([LOG_COLUMNS, TRACE_COLUMNS, METRIC_COLUMNS]).iter().chain(COMMON_COLUMNS);
        by_type.flat_map(|(kind, paths)| paths.iter().map(|path| (*path, *kind)))
    }

    /// Returns the three nested fields of an export request: resources, scopes and items.
    pub(crate) fn fields(self) -> [Field; 3] {
        let [resources, scopes, items] = self.choose([
            ["resourceLogs", "scopeLogs", "logRecords"],
            ["resourceSpans", "scopeSpans", "spans"],
            ["resourceMetrics", "scopeMetrics", "metrics"],
        ]);
        [Field::new(1, resources), Field::new(2, scopes), Field::new(2, items)]
    }

    /// Returns the scopes field with the JSON key that it had before OTLP 0.15.
    pub(crate) fn legacy_scopes_field(self) -> Field {
        Field::new(
            2,
            self.choose([
                "instrumentationLibraryLogs",
                "instrumentationLibrarySpans",
                "instrumentationLibraryMetrics",
            ]),
        )
    }

    pub(crate) fn choose<T>(self, [logs, traces, metrics]: [T; 3]) -> T {
        match self {
            Signal::Logs => logs,
            Signal::Traces => traces,
            Signal::Metrics => metrics,
        }
    }
}
