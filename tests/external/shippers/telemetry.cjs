// The program of `telemetry.py`, with OpenTelemetry's SDK for Node.js. The environment chooses its exporters.

const { logs, metrics, trace, SpanKind, SpanStatusCode } = require("@opentelemetry/api");
const { NodeSDK } = require("@opentelemetry/sdk-node");

const sdk = new NodeSDK({ autoDetectResources: true });
sdk.start();
const [tracer, logger, meter] = [trace.getTracer("app", "1.0"), logs.getLogger("app"), metrics.getMeter("app")];
const [requests, sizes] = [meter.createCounter("requests"), meter.createHistogram("sizes", { unit: "By" })];
for (let number = 0; number < 600; number += 1) {
  tracer.startActiveSpan("GET /é", { kind: SpanKind.SERVER, attributes: { n: number, tags: ["a", "b"] } }, (span) => {
    span.setStatus({ code: SpanStatusCode.ERROR, message: "sold out" });
    logger.emit({ body: `request ${number}`, severityText: "WARN" });
    requests.add(1);
    sizes.record(number);
    console.log(JSON.stringify([span.spanContext().traceId, span.spanContext().spanId]));
    span.end();
  });
}
sdk.shutdown();
