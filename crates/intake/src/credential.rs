//! Finds a request's credential in its JSON body. Some senders put it there too, and readers of the stream must not get it.

use crate::raw_json::{entries, next_item};

/// Returns the first top-level key whose value is `credential` in the object with which `json` begins, with its quotes.
pub fn key_of_credential<'j>(json: &'j [u8], credential: &str) -> Option<&'j [u8]> {
    let is_credential = |value: &[u8]| {
        value.len() > credential.len()
            && value.starts_with(b"\"")
            && serde_json::from_slice::<String>(value).is_ok_and(|text| text == credential)
    };
    entries(json).find(|entry| is_credential(entry.value)).map(|entry| entry.key)
}

/// Returns a JSON object without the values that contain `credential`, or `None` if it has none. Only objects up to this
/// `depth` keep their other values.
pub(crate) fn without_credential(object: &[u8], credential: &str, depth: usize) -> Option<Vec<u8>> {
    if !contains(object, credential) {
        return None;
    }
    let kept = entries(object).filter(|entry| !contains(entry.key, credential)).filter_map(|entry| {
        let value = match depth.checked_sub(1).filter(|_| entry.value.starts_with(b"{")) {
            Some(depth) => without_credential(entry.value, credential, depth),
            None if contains(entry.value, credential) => return None,
            None => None,
        };
        Some([entry.key, b":", value.as_deref().unwrap_or(entry.value)].concat())
    });
    Some([b"{", kept.collect::<Vec<_>>().join(&b',').as_slice(), b"}"].concat())
}

/// Returns whether any string in JSON contains `credential`, also with escapes.
fn contains(json: &[u8], credential: &str) -> bool {
    let mut rest = json;
    while let Some(start) = memchr::memchr(b'"', rest) {
        rest = rest.split_at(start).1;
        let Some(string) = next_item(&mut rest) else { break };
        let is_escaped = string.contains(&b'\\')
            && serde_json::from_slice::<String>(string).is_ok_and(|text| text.contains(credential));
        if is_escaped || memchr::memmem::find(string, credential.as_bytes()).is_some() {
            return true;
        }
    }
    false
}
