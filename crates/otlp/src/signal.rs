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

/// Paths as pins have them, by their types.
type Columns = &'static [(&'static str, &'static [&'static str])];

const OF_ALL: Columns = &[
    ("time", &["time"]),
    ("long", &["nanos", "flags"]),
    ("text", &["service_name", "scope_name", "scope_version"]),
    ("json", &["attributes", "resource", "scope_attributes"]),
];

const OF_LOGS: Columns = &[
    ("time", &["observed_time"]),
    ("long", &["severity_number"]),
    ("text", &["severity_text", "event_name", "body", "trace_id", "span_id"]),
];

const OF_TRACES: Columns = &[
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

const OF_METRICS: Columns = &[
    ("time", &["start_time"]),
    ("text", &["name", "description", "unit", "type", "temporality"]),
    ("bool", &["is_monotonic"]),
    ("double", &["value", "sum", "min", "max", "explicit_bounds[]"]),
    ("long", &["count", "bucket_counts[]"]),
    ("json", &["exemplars", "metadata"]),
];

impl Signal {
    /// All of them.
    pub const ALL: [Signal; 3] = [Signal::Logs, Signal::Traces, Signal::Metrics];

    /// Returns the stream that gets it unless the sender names another.
    pub fn stream(self) -> &'static str {
        self.choose(["otel_logs", "otel_traces", "otel_metrics"])
    }

    /// Returns the path that exporters add to their endpoint over HTTP.
    pub fn path(self) -> &'static str {
        self.choose(["/v1/logs", "/v1/traces", "/v1/metrics"])
    }

    /// Returns the path of its method in gRPC.
    pub fn grpc_path(self) -> &'static str {
        self.choose([
            "/opentelemetry.proto.collector.logs.v1.LogsService/Export",
            "/opentelemetry.proto.collector.trace.v1.TraceService/Export",
            "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export",
        ])
    }

    /// Returns the paths and the types of the columns that its table has from the start.
    pub fn columns(self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let by_type = self.choose([OF_LOGS, OF_TRACES, OF_METRICS]).iter().chain(OF_ALL);
        by_type.flat_map(|(kind, paths)| paths.iter().map(|path| (*path, *kind)))
    }

    /// Returns the fields that lead from a request to its resources, their scopes, and the items of these.
    pub(crate) fn fields(self) -> [Field; 3] {
        let [resources, scopes, items] = self.choose([
            ["resourceLogs", "scopeLogs", "logRecords"],
            ["resourceSpans", "scopeSpans", "spans"],
            ["resourceMetrics", "scopeMetrics", "metrics"],
        ]);
        [Field(1, resources), Field(2, scopes), Field(2, items)]
    }

    /// Returns the key that the scopes had in JSON before version 0.15 of the protocol.
    pub(crate) fn old_scopes(self) -> Field {
        Field(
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
