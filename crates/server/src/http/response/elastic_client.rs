//! `ElasticClient`: tells Elasticsearch's clients apart, because no form of backpressure is retried by all of them.

use http_server::header;
use hyper::header::{CONTENT_TYPE, HeaderMap, USER_AGENT};

/// rsyslog sends no `User-Agent`, and always this `Content-Type`.
const RSYSLOG_CONTENT_TYPE: &str = "application/json; charset=utf-8";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ElasticClient {
    /// Retries the items that got 429: Logstash, and the bulk helper for JavaScript, which pino-elasticsearch uses.
    /// That helper stops for good after a few responses with 503.
    RetriesItems,
    /// Retries a request that got 503, but drops items that got 429: Vector, and Fluentd with its client for Ruby.
    RetriesRequests,
    /// Repeats the whole request if an item fails, or if the response exceeds its buffer.
    FluentBit,
    /// Its older versions ignore the status, and retry only if the transfer fails.
    Rsyslog,
    Unknown,
}

impl ElasticClient {
    pub(crate) fn detect(headers: &HeaderMap) -> ElasticClient {
        let agent = header(headers, USER_AGENT).unwrap_or_default().to_ascii_lowercase();
        let agent_has = |names: &[&str]| names.iter().any(|name| agent.contains(name));
        let is_javascript_helper = header(headers, "x-elastic-client-meta")
            .is_some_and(|meta| meta.contains(",js=") && meta.contains(",h=bp"));
        if is_javascript_helper || agent_has(&["logstash"]) {
            ElasticClient::RetriesItems
        } else if agent_has(&["fluent-bit"]) {
            ElasticClient::FluentBit
        } else if agent_has(&["vector", "fluentd", "ruby", "faraday"]) {
            ElasticClient::RetriesRequests
        } else if agent_has(&["rsyslog"])
            || (agent.is_empty() && header(headers, CONTENT_TYPE) == Some(RSYSLOG_CONTENT_TYPE))
        {
            ElasticClient::Rsyslog
        } else {
            ElasticClient::Unknown
        }
    }
}
