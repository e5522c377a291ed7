//! `Sent`: the headers that belong to an event: those of a binary `CloudEvent`, and the kind and id of a webhook of GitHub. Pure.

use chrono::DateTime;
use hyper::header::{CONTENT_TYPE, HeaderMap};
use percent_encoding::percent_decode;
use sealer::Envelope;

const OF_GITHUB: [&str; 2] = ["x-github-event", "x-github-delivery"];

/// The names and values, in the order of the request.
#[derive(Debug)]
pub(super) struct Sent(Vec<(String, Vec<u8>)>);

impl Sent {
    /// Returns `None` for a request without such headers.
    pub(super) fn of(headers: &HeaderMap) -> Option<Sent> {
        if !headers.keys().any(|name| name.as_str().starts_with("ce-") || OF_GITHUB.contains(&name.as_str()))
        {
            return None;
        }
        let is_cloud_event = headers.contains_key("ce-specversion");
        let kept = headers.iter().filter_map(|(name, value)| {
            let value = match name.as_str() {
                of_event if of_event.starts_with("ce-") => percent_decode(value.as_bytes()).collect(),
                // This is the event's attribute `datacontenttype`.
                _ if name == CONTENT_TYPE && is_cloud_event => value.as_bytes().to_vec(),
                other => OF_GITHUB.contains(&other).then(|| value.as_bytes().to_vec())?,
            };
            Some((name.to_string(), value))
        });
        Some(Sent(kept.collect()))
    }

    /// Returns whether the body is the data of one event, whatever its type.
    pub(super) fn is_one_event(&self) -> bool {
        self.get("ce-specversion").is_some()
            && !self.get("content-type").is_some_and(|kind| kind.starts_with(b"application/cloudevents"))
    }

    /// Returns whether the body is a form with the JSON in its field `payload`, which is GitHub's default.
    pub(super) fn is_form(&self, headers: &HeaderMap) -> bool {
        self.get(OF_GITHUB[0]).is_some()
            && headers
                .get(CONTENT_TYPE)
                .is_some_and(|kind| kind.as_bytes().starts_with(b"application/x-www-form-urlencoded"))
    }

    /// Returns the envelope that each record gets.
    pub(super) fn envelope(&self) -> Envelope<'_> {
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
        self.0.iter().find(|(own, _)| own == name).map(|(_, value)| &value[..])
    }
}

/// Returns the field `payload` of a form. `None` for any other body, such as JSON under curl's default type.
pub(super) fn payload(form: &[u8]) -> Option<Vec<u8>> {
    let spaced: Vec<u8> =
        form.strip_prefix(b"payload=")?.iter().map(|byte| if *byte == b'+' { b' ' } else { *byte }).collect();
    Some(percent_decode(&spaced).collect())
}
