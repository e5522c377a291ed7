//! `EventHeaders`: the request headers that are stored with a record: the attributes of a binary `CloudEvent`, and the
//! event type and delivery id of a GitHub webhook. No I/O.

use chrono::DateTime;
use hyper::header::{CONTENT_TYPE, HeaderMap};
use percent_encoding::percent_decode;
use sealer::Envelope;

const GITHUB_HEADERS: [&str; 2] = ["x-github-event", "x-github-delivery"];

/// The names and values of a request's `CloudEvent` and GitHub webhook headers, in request order.
#[derive(Debug)]
pub(crate) struct EventHeaders(Vec<(String, Vec<u8>)>);

impl EventHeaders {
    /// Extracts the `CloudEvent` and GitHub webhook headers. Returns `None` if the request has none.
    pub(crate) fn extract(headers: &HeaderMap) -> Option<EventHeaders> {
        if !headers
            .keys()
            .any(|name| name.as_str().starts_with("ce-") || GITHUB_HEADERS.contains(&name.as_str()))
        {
            return None;
        }
        let is_cloud_event = headers.contains_key("ce-specversion");
        let kept = headers.iter().filter_map(|(name, value)| {
            let value = match name.as_str() {
                attribute if attribute.starts_with("ce-") => percent_decode(value.as_bytes()).collect(),
                // In binary mode, `Content-Type` carries the `CloudEvent` attribute `datacontenttype`.
                _ if name == CONTENT_TYPE && is_cloud_event => value.as_bytes().to_vec(),
                other if GITHUB_HEADERS.contains(&other) => value.as_bytes().to_vec(),
                _ => return None,
            };
            Some((name.to_string(), value))
        });
        Some(EventHeaders(kept.collect()))
    }

    /// Returns whether the request is a binary-mode `CloudEvent`, whose whole body is the data of one event, whatever
    /// its media type.
    pub(crate) fn is_binary_cloud_event(&self) -> bool {
        self.get("ce-specversion").is_some()
            && !self
                .get("content-type")
                .is_some_and(|media_type| media_type.starts_with(b"application/cloudevents"))
    }

    /// Returns whether the request is a GitHub webhook in its default encoding: a form with the JSON in the field
    /// `payload`.
    pub(crate) fn is_github_form(&self, headers: &HeaderMap) -> bool {
        self.get(GITHUB_HEADERS[0]).is_some()
            && headers.get(CONTENT_TYPE).is_some_and(|media_type| {
                media_type.as_bytes().starts_with(b"application/x-www-form-urlencoded")
            })
    }

    /// Returns the envelope (headers and producer timestamp) to store with each record.
    pub(crate) fn envelope(&self) -> Envelope<'_> {
        let mut envelope = Envelope::default();
        envelope.headers = self.0.iter().map(|(name, value)| (name.as_bytes(), Some(&value[..]))).collect();
        let time = self
            .get("ce-time")
            .and_then(|time| DateTime::parse_from_rfc3339(str::from_utf8(time).ok()?).ok());
        envelope.sent_at_ms =
            time.map(|time| time.timestamp_millis()).filter(|time| Envelope::TIMES.contains(time));
        envelope
    }

    fn get(&self, name: &str) -> Option<&[u8]> {
        self.0.iter().find(|(key, _)| key == name).map(|(_, value)| &value[..])
    }
}

/// Decodes a form body with the field `payload`, as GitHub webhooks send it. Returns `None` for any other body, such as
/// JSON that curl sent with its default form media type.
pub(crate) fn form_payload(form: &[u8]) -> Option<Vec<u8>> {
    let spaced: Vec<u8> =
        form.strip_prefix(b"payload=")?.iter().map(|byte| if *byte == b'+' { b' ' } else { *byte }).collect();
    Some(percent_decode(&spaced).collect())
}
