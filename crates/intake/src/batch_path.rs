//! Unwraps batches: finds an array within a wrapper object, and turns each of its elements into a record.

use std::fmt::{self, Display, Formatter};
use std::str::FromStr;

use crate::credential::without_credential;
use crate::error::{Error, format_limit};
use crate::raw_json::{self, entries};

/// The JSON key under which each unwrapped record gets the fields of its wrapper object, other than the array of
/// records.
const WRAPPER_KEY: &[u8] = br#""_wrapper":"#;

/// The maximum number of JSON keys in the path to a batch's array of records, and of keys listed in an error message.
const KEYS_MAX: usize = 8;

/// The path to the array of records within a wrapper object, such as `Records` or `data.items`. A key that contains a
/// dot needs double quotes. In `streams[].values`, each element of one array is a wrapper of records itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchPath {
    keys: Vec<String>,
    /// The keys after `[]`. Empty if the elements are the records.
    nested_keys: Vec<String>,
    /// The wrapper's values that contain this are left out.
    credential: Option<String>,
}

/// Turns each element of the array in a wrapper object, such as `{"items":[…]}`, into a record. Handles one wrapper at
/// a time.
#[derive(Debug)]
pub(crate) struct Unwrapper {
    path: BatchPath,
    record_bytes_max: usize,
    /// The array of records from the JSON object that is being unwrapped, and the number of its bytes that are still
    /// unread.
    array: Vec<u8>,
    unread_bytes: usize,
    /// The JSON object that is being unwrapped, without its array of records. Empty if it has no other fields.
    other_fields: Vec<u8>,
    record: Vec<u8>,
    /// Unwraps the current element, if the path continues within it.
    nested: Option<Box<Unwrapper>>,
}

impl BatchPath {
    /// Keeps the request's credential out of the wrapper that each record gets.
    #[must_use]
    pub fn omitting(self, credential: Option<String>) -> BatchPath {
        BatchPath { credential, ..self }
    }
}

impl FromStr for BatchPath {
    type Err = String;

    fn from_str(text: &str) -> Result<BatchPath, String> {
        let invalid = || {
            format!(
                "expected a path of up to {KEYS_MAX} keys, such as Records, data.items, streams[].values or \"a.b\""
            )
        };

        // Accept a path in jq syntax too, as in `.items[]`.
        let text = text.strip_prefix('.').unwrap_or(text);
        let mut keys = Vec::new();
        let mut nested_from = None;
        let mut rest = text.strip_suffix("[]").unwrap_or(text);
        while keys.len() < KEYS_MAX {
            let (key, after) = match rest.strip_prefix('"') {
                Some(quoted) => quoted.split_once('"').ok_or_else(invalid)?,
                None => rest.split_at(rest.find(['.', '[']).unwrap_or(rest.len())),
            };
            if key.is_empty() {
                return Err(invalid());
            }
            keys.push(key.to_owned());

            if after.is_empty() {
                let nested_keys = keys.split_off(nested_from.unwrap_or(keys.len()));
                return Ok(BatchPath { keys, nested_keys, credential: None });
            }
            rest = match after.strip_prefix("[].") {
                Some(nested) if nested_from.is_none() => {
                    nested_from = Some(keys.len());
                    nested
                }
                _ => after.strip_prefix('.').ok_or_else(invalid)?,
            };
        }
        Err(invalid())
    }
}

impl Display for BatchPath {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        out.write_str(&self.keys.join("."))?;
        if !self.nested_keys.is_empty() {
            write!(out, "[].{}", self.nested_keys.join("."))?;
        }
        Ok(())
    }
}

impl Unwrapper {
    pub(crate) fn new(path: BatchPath, record_bytes_max: usize) -> Unwrapper {
        let nested = (!path.nested_keys.is_empty()).then(|| {
            let nested_path = BatchPath {
                keys: path.nested_keys.clone(),
                nested_keys: Vec::new(),
                credential: path.credential.clone(),
            };
            Box::new(Unwrapper::new(nested_path, record_bytes_max))
        });
        Unwrapper {
            nested,
            path,
            record_bytes_max,
            array: Vec::new(),
            unread_bytes: 0,
            other_fields: Vec::new(),
            record: Vec::new(),
        }
    }

    /// Extracts the array from `wrapper`, a JSON object. Its elements become the next records.
    pub(crate) fn begin(&mut self, wrapper: &[u8]) -> Result<(), Error> {
        self.other_fields.clear();
        let array = extract_array(wrapper, &self.path.keys, &mut self.other_fields)
            .map_err(|reason| Error::Malformed(format!("there is no array at {}: {reason}", self.path)))?;
        if let Some(credential) = &self.path.credential
            && let Some(rest) = without_credential(&self.other_fields, credential, KEYS_MAX)
        {
            self.other_fields = if rest == b"{}" { Vec::new() } else { rest };
        }
        array.clone_into(&mut self.array);
        self.unread_bytes = array.strip_prefix(b"[").map_or(0, <[u8]>::len);
        Ok(())
    }

    /// Builds a record from the next array element of the JSON object that is being unwrapped. Returns `false` when the
    /// array is exhausted.
    pub(crate) fn advance(&mut self) -> Result<bool, Error> {
        let element = loop {
            if let Some(nested) = &mut self.nested
                && nested.advance()?
            {
                return Ok(true);
            }
            let mut rest = self.array.get(self.array.len() - self.unread_bytes..).unwrap_or_default();
            let Some(element) = raw_json::next_item(&mut rest) else { return Ok(false) };
            self.unread_bytes = rest.len();
            let Some(nested) = &mut self.nested else { break element };
            nested.begin(element)?;
            // Copy this wrapper only if a record gets it, so that the limit on the output also limits the work.
            if !self.other_fields.is_empty() && raw_json::elements(&nested.array).next().is_some() {
                add_wrapper(&mut nested.other_fields, &self.other_fields);
            }
        };

        self.record.clear();
        match element {
            [open @ .., b'}'] => self.record.extend_from_slice(open.trim_ascii_end()),
            _ => self.record.extend([br#"{"value":"#, element].concat()),
        }
        self.record.push(b'}');
        if !self.other_fields.is_empty() {
            add_wrapper(&mut self.record, &self.other_fields);
        }

        if self.record.len() > self.record_bytes_max {
            let limit = format_limit(self.record_bytes_max);
            return Err(Error::TooLarge(format!("an element of {} is larger than {limit}", self.path)));
        }
        Ok(true)
    }

    pub(crate) fn record(&self) -> &[u8] {
        self.nested.as_ref().map_or(&self.record, |nested| &nested.record)
    }
}

/// Adds the key `_wrapper` to a JSON object. No bytes count as an empty object.
fn add_wrapper(object: &mut Vec<u8>, wrapper: &[u8]) {
    object.pop();
    match object.len() {
        0 => object.push(b'{'),
        1 => {}
        _ => object.push(b','),
    }
    object.extend_from_slice(WRAPPER_KEY);
    object.extend_from_slice(wrapper);
    object.push(b'}');
}

/// Returns the array (or null) at `path`, and appends the rest of the object to `others`.
fn extract_array<'a>(value: &'a [u8], path: &[String], others: &mut Vec<u8>) -> Result<&'a [u8], String> {
    let Some((key, below)) = path.split_first() else {
        // Go serializes a nil slice as null, so null counts as an empty batch.
        if value.starts_with(b"[") || value == b"null" {
            return Ok(value);
        }
        return Err("the value has another type".to_owned());
    };

    let mut found = None;
    let start = others.len();
    for entry in entries(value) {
        let before = others.len();
        others.push(if before == start { b'{' } else { b',' });
        others.extend_from_slice(entry.key);
        others.push(b':');
        if found.is_some() || !entry.has_key(key) {
            others.extend_from_slice(entry.value);
            continue;
        }
        let opened = others.len();
        found = Some(extract_array(entry.value, below, others)?);
        if others.len() == opened {
            others.truncate(before);
        }
    }
    if others.len() > start {
        others.push(b'}');
    }

    found.ok_or_else(|| {
        let short = entries(value).filter(|entry| entry.key.len() <= 64).take(KEYS_MAX);
        let keys: Vec<_> = short.map(|entry| String::from_utf8_lossy(entry.key)).collect();
        if keys.is_empty() {
            format!("no object has the key {key:?}")
        } else {
            format!("the object has the keys {}", keys.join(", "))
        }
    })
}
