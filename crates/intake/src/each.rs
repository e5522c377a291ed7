//! `Each`: the place of a batch within the object that wraps it. Each element of the batch becomes a record.

use std::fmt::{self, Display, Formatter};
use std::str::FromStr;

use crate::error::{Error, size};
use crate::parts::{self, entries};

/// The key under which each record has the wrapper's other keys.
const WRAPPER: &[u8] = br#""_wrapper":"#;

/// The most keys of a path, and the most that a refusal names.
const KEYS_MAX: usize = 8;

/// The keys that lead to an array, such as `Records` or `data.items`. A key with a dot stands in double quotes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Each(Vec<String>);

/// Makes the records of one wrapper after the other.
#[derive(Debug)]
pub(crate) struct Unwrapper {
    each: Each,
    record_bytes_max: usize,
    /// The array of the present wrapper, and how many of its bytes are left.
    array: Vec<u8>,
    left: usize,
    /// The wrapper without that array. It is empty if nothing else is in it.
    others: Vec<u8>,
    record: Vec<u8>,
}

impl FromStr for Each {
    type Err = String;

    fn from_str(text: &str) -> Result<Each, String> {
        let wrong =
            || format!("it is no path of up to {KEYS_MAX} keys, such as Records, data.items or \"a.b\"");
        // People write the path as jq does.
        let text = text.strip_prefix('.').unwrap_or(text);
        let (mut keys, mut rest) = (Vec::new(), text.strip_suffix("[]").unwrap_or(text));
        while keys.len() < KEYS_MAX {
            let (key, after) = match rest.strip_prefix('"') {
                Some(quoted) => quoted.split_once('"').ok_or_else(wrong)?,
                None => rest.split_at(rest.find(['.', '[']).unwrap_or(rest.len())),
            };
            keys.push(Some(key.to_owned()).filter(|key| !key.is_empty()).ok_or_else(wrong)?);
            if after.is_empty() {
                return Ok(Each(keys));
            }
            rest = after.strip_prefix('.').ok_or_else(wrong)?;
        }
        Err(wrong())
    }
}

impl Display for Each {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        out.write_str(&self.0.join("."))
    }
}

impl Unwrapper {
    pub(crate) fn new(each: Each, record_bytes_max: usize) -> Unwrapper {
        let (array, left, others, record) = Default::default();
        Unwrapper { each, record_bytes_max, array, left, others, record }
    }

    /// Takes the next wrapper.
    pub(crate) fn begin(&mut self, wrapper: &[u8]) -> Result<(), Error> {
        self.others.clear();
        let array = take_out(wrapper, &self.each.0, &mut self.others)
            .map_err(|why| Error::Broken(format!("there is no array at {}: {why}", self.each)))?;
        array.clone_into(&mut self.array);
        self.left = array.strip_prefix(b"[").map_or(0, <[u8]>::len);
        Ok(())
    }

    /// Makes the next record of the present wrapper. Returns false if it has no more.
    pub(crate) fn advance(&mut self) -> Result<bool, Error> {
        let mut rest = self.array.get(self.array.len() - self.left..).unwrap_or_default();
        let Some(element) = parts::next(&mut rest) else { return Ok(false) };
        self.left = rest.len();
        self.record.clear();
        match element {
            [open @ .., b'}'] => self.record.extend_from_slice(open.trim_ascii_end()),
            _ => self.record.extend([br#"{"value":"#, element].concat()),
        }
        if !self.others.is_empty() {
            self.record.extend((self.record.len() > 1).then_some(b','));
            self.record.extend_from_slice(WRAPPER);
            self.record.extend_from_slice(&self.others);
        }
        self.record.push(b'}');
        if self.record.len() > self.record_bytes_max {
            let limit = size(self.record_bytes_max);
            return Err(Error::TooLarge(format!("an element of {} has more than {limit}", self.each)));
        }
        Ok(true)
    }

    pub(crate) fn record(&self) -> &[u8] {
        &self.record
    }
}

/// Returns the array at a path, or null, and adds what remains of the object to `others`.
fn take_out<'a>(value: &'a [u8], path: &[String], others: &mut Vec<u8>) -> Result<&'a [u8], String> {
    let Some((key, below)) = path.split_first() else {
        // Go writes an empty batch as null.
        return Some(value)
            .filter(|value| value.starts_with(b"[") || *value == b"null")
            .ok_or_else(|| "its value is something else".to_owned());
    };
    let (mut found, start) = (None, others.len());
    for entry in entries(value) {
        let before = others.len();
        others.push(if before == start { b'{' } else { b',' });
        others.extend_from_slice(entry.key);
        others.push(b':');
        if found.is_some() || !entry.is(key) {
            others.extend_from_slice(entry.value);
            continue;
        }
        let opened = others.len();
        found = Some(take_out(entry.value, below, others)?);
        if others.len() == opened {
            others.truncate(before);
        }
    }
    others.extend((others.len() > start).then_some(b'}'));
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
