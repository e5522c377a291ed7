"""A program with OpenTelemetry's SDK, which only the environment tells where to send. It prints the ids of its spans.

Its argument is the package of its exporters: `http` or `grpc`.
"""

import importlib
import json
import sys

from opentelemetry.sdk.logs import LoggerProvider
from opentelemetry.sdk.logs.export import BatchLogRecordProcessor
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import PeriodicExportingMetricReader
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from opentelemetry.trace import SpanKind, StatusCode

of_traces, of_logs, of_metrics = (
    importlib.import_module(f"opentelemetry.exporter.otlp.proto.{sys.argv[1]}.{name}_exporter") for name in ("trace", "_log", "metric")
)
traces, logs, metrics = TracerProvider(), LoggerProvider(), MeterProvider([PeriodicExportingMetricReader(of_metrics.OTLPMetricExporter())])
traces.add_span_processor(BatchSpanProcessor(of_traces.OTLPSpanExporter()))
logs.add_log_record_processor(BatchLogRecordProcessor(of_logs.OTLPLogExporter()))
tracer, logger, meter = traces.get_tracer("app", "1.0"), logs.get_logger("app"), metrics.get_meter("app")
requests, sizes = meter.create_counter("requests"), meter.create_histogram("sizes", unit="By")
for number in range(600):
    with tracer.start_as_current_span("GET /é", kind=SpanKind.SERVER, attributes={"n": number, "tags": ["a", "b"]}) as span:
        span.set_status(StatusCode.ERROR, "sold out")
        logger.emit(body=f"request {number}", severity_text="WARN")
        requests.add(1)
        sizes.record(number)
        print(json.dumps([f"{span.get_span_context().trace_id:032x}", f"{span.get_span_context().span_id:016x}"]))
traces.shutdown()
logs.shutdown()
metrics.shutdown()
