//! Parses *descriptors*: the JSON in which users describe chunks and where their files come from. `loghold help chunk
//! get` explains the format. The deserializers are written by hand, so that errors name the key and suggest a fix.
//!
//! ```
//! use data_manager::descriptor::parse_descriptors;
//!
//! let text = format!(
//!     r#"{{"id": "0x{:064}", "dataset_id": "trial", "block_range": {{"start": 0, "end": 36}},
//!         "files": {{"blocks.parquet": "https://data.example/blocks.parquet"}}}}"#,
//!     1
//! );
//! let descriptors = parse_descriptors(text.as_bytes())?;
//! assert_eq!(descriptors[0].chunk().block_range, 0..36);
//! # Ok::<(), String>(())
//! ```

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::ops::Range;

use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{self, MapAccess, SeqAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use crate::data_chunk::{ChunkId, DataChunk, hex_id, id_text};
use crate::dataset::Dataset;
use crate::suggestion::nearest;
use crate::text::quoted;

pub use crate::file_name::{FILES_MAX, check_file_name};

/// The size limit of an input, in bytes. An input of this size has fewer than [`CHUNKS_MAX`] chunks, however short
/// their descriptors are.
pub const INPUT_BYTES_MAX: usize = 64 << 20;

/// The maximum number of chunks in one input.
pub const CHUNKS_MAX: usize = 1_000_000;

/// Each valid key, with wrong keys that users often write for it. They differ too much to be found by edit distance.
const SYNONYMS: [(&str, &[&str]); 7] = [
    ("id", &["chunk_id", "chunk", "hash"]),
    ("dataset_id", &["dataset"]),
    ("block_range", &["range", "blocks"]),
    ("files", &["urls"]),
    ("priority", &["weight"]),
    ("start", &["first", "from", "first_block"]),
    ("end", &["last", "to", "last_block"]),
];

/// One chunk, as described by the user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Descriptor {
    /// Identifies the content.
    #[serde(with = "id_text")]
    pub id: ChunkId,
    /// The dataset that the chunk belongs to.
    #[serde(rename = "dataset_id")]
    pub dataset: Dataset,
    /// The blocks in the chunk, half-open and not empty.
    pub block_range: Range<u64>,
    /// The URL of each file, by file name.
    pub files: BTreeMap<String, String>,
    /// Chunks with a higher priority are downloaded first.
    #[serde(skip_serializing_if = "is_default")]
    pub priority: i32,
}

impl Descriptor {
    /// Returns the chunk to request from the data manager.
    pub fn chunk(&self) -> DataChunk {
        DataChunk {
            id: self.id,
            dataset_id: self.dataset.id,
            block_range: self.block_range.clone(),
            files: self.files.iter().map(|(name, url)| (name.clone(), url.clone())).collect(),
        }
    }

    /// Returns the sum of the sizes given in the URLs, or `None` if a URL has none.
    pub fn bytes(&self) -> Option<u64> {
        self.files.values().try_fold(0u64, |sum, url| {
            let (_, fragment) = url.rsplit_once('#')?;
            let size = fragment.split('&').find_map(|part| part.strip_prefix("size="))?;
            sum.checked_add(size.parse().ok()?)
        })
    }
}

/// Parses one descriptor, an array of them, or several in a row (JSON Lines).
///
/// A duplicate descriptor is ignored. The same id with different content is an error.
///
/// # Errors
/// Returns the position in the text, and what is wrong there.
pub fn parse_descriptors(text: &[u8]) -> Result<Vec<Descriptor>, String> {
    if text.len() > INPUT_BYTES_MAX {
        return Err(format!("the input is longer than {} MiB: split it", INPUT_BYTES_MAX >> 20));
    }

    let text = std::str::from_utf8(text).map_err(|error| {
        let line = text.iter().take(error.valid_up_to()).filter(|byte| **byte == b'\n').count() + 1;
        format!("line {line}: the text is not UTF-8: save it in that encoding")
    })?;
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);

    let mut descriptors = Vec::new();
    for value in serde_json::Deserializer::from_str(text).into_iter::<OneOrMany>() {
        descriptors.extend(value.map_err(|error| with_position(&error))?.0);
    }
    without_duplicates(descriptors)
}

/// Removes duplicate descriptors. Returns an error if one id appears with different content.
fn without_duplicates(descriptors: Vec<Descriptor>) -> Result<Vec<Descriptor>, String> {
    let mut positions: HashMap<ChunkId, usize> = HashMap::with_capacity(descriptors.len());
    let mut unique: Vec<Descriptor> = Vec::with_capacity(descriptors.len());
    for (number, descriptor) in (1..).zip(descriptors) {
        let position = *positions.entry(descriptor.id).or_insert(unique.len());
        match unique.get(position) {
            None => unique.push(descriptor),
            Some(earlier) if *earlier == descriptor => {}
            Some(_) => {
                let id = hex_id(&descriptor.id);
                return Err(format!("descriptor {number}: id {id} was already given with different content"));
            }
        }
    }
    Ok(unique)
}

/// Returns the error's message with the position first.
fn with_position(error: &serde_json::Error) -> String {
    let message = error.to_string();
    match message.rsplit_once(" at line ") {
        Some((what, _)) => format!("line {}, column {}: {what}", error.line(), error.column()),
        None => message,
    }
}

/// A value of the input: an object is one descriptor, an array is many.
struct OneOrMany(Vec<Descriptor>);

impl<'de> Deserialize<'de> for OneOrMany {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<OneOrMany, D::Error> {
        struct OneOrManyVisitor;
        impl<'de> Visitor<'de> for OneOrManyVisitor {
            type Value = OneOrMany;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a descriptor (an object) or an array of descriptors")
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<OneOrMany, A::Error> {
                Descriptor::deserialize(MapAccessDeserializer::new(map)).map(|one| OneOrMany(vec![one]))
            }

            fn visit_seq<A: SeqAccess<'de>>(self, array: A) -> Result<OneOrMany, A::Error> {
                Vec::deserialize(SeqAccessDeserializer::new(array)).map(OneOrMany)
            }
        }
        deserializer.deserialize_any(OneOrManyVisitor)
    }
}

impl<'de> Deserialize<'de> for Descriptor {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Descriptor, D::Error> {
        struct OneVisitor;
        impl<'de> Visitor<'de> for OneVisitor {
            type Value = Descriptor;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a descriptor (an object)")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Descriptor, A::Error> {
                let mut id = None;
                let mut dataset = None;
                let mut block_range = None;
                let mut files = None;
                let mut priority = None;
                while let Some(key) = map.next_key::<String>()? {
                    match key.as_str() {
                        "id" => read_once(&mut id, &key, &mut map)?,
                        "dataset_id" => read_once(&mut dataset, &key, &mut map)?,
                        "block_range" => read_once(&mut block_range, &key, &mut map)?,
                        "files" => read_once(&mut files, &key, &mut map)?,
                        "priority" => read_once(&mut priority, &key, &mut map)?,
                        _ => {
                            let valid_keys = ["id", "dataset_id", "block_range", "files", "priority"];
                            return Err(unknown_key(&key, &valid_keys));
                        }
                    }
                }

                let IdField(id) = required(id, "id")?;
                let dataset = required(dataset, "dataset_id")?;
                let RangeField(block_range) = required(block_range, "block_range")?;
                let FilesField(files) = required(files, "files")?;
                Ok(Descriptor { id, dataset, block_range, files, priority: priority.unwrap_or_default() })
            }
        }
        deserializer.deserialize_map(OneVisitor)
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Reads the value of a key. An error message begins with the key.
fn read_value<'de, T: Deserialize<'de>, A: MapAccess<'de>>(key: &str, map: &mut A) -> Result<T, A::Error> {
    map.next_value().map_err(|error| de::Error::custom(format!("{key}: {error}")))
}

/// Reads the value of a key that may be given only once.
fn read_once<'de, T: Deserialize<'de>, A: MapAccess<'de>>(
    slot: &mut Option<T>,
    key: &str,
    map: &mut A,
) -> Result<(), A::Error> {
    match slot.replace(read_value(key, map)?) {
        None => Ok(()),
        Some(_) => Err(de::Error::custom(format!("{key} is given twice"))),
    }
}

fn required<T, E: de::Error>(value: Option<T>, key: &str) -> Result<T, E> {
    value.ok_or_else(|| E::custom(format!("{key} is missing")))
}

/// Returns the error for an unknown key, with the key that was probably meant.
fn unknown_key<E: de::Error>(key: &str, valid_keys: &[&'static str]) -> E {
    let synonym = SYNONYMS
        .iter()
        .find(|(intended_key, words)| valid_keys.contains(intended_key) && words.contains(&key));
    let advice = match synonym.map(|(intended_key, _)| *intended_key).or_else(|| nearest(key, valid_keys)) {
        Some(intended_key) => format!("did you mean {intended_key:?}?"),
        None => format!("known are {}", valid_keys.join(", ")),
    };
    E::custom(format!("unknown key {}: {advice}", quoted(key)))
}

#[derive(Deserialize)]
struct IdField(#[serde(with = "id_text")] ChunkId);

/// `{"start": 0, "end": 36}`.
struct RangeField(Range<u64>);

impl<'de> Deserialize<'de> for RangeField {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<RangeField, D::Error> {
        struct RangeVisitor;
        impl<'de> Visitor<'de> for RangeVisitor {
            type Value = RangeField;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(r#"{"start": FIRST, "end": LAST + 1}"#)
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<RangeField, A::Error> {
                let mut start = None;
                let mut end = None;
                while let Some(key) = map.next_key::<String>()? {
                    match key.as_str() {
                        "start" => read_once(&mut start, &key, &mut map)?,
                        "end" => read_once(&mut end, &key, &mut map)?,
                        _ => return Err(unknown_key(&key, &["start", "end"])),
                    }
                }

                let Block(start) = required(start, "start")?;
                let Block(end) = required(end, "end")?;
                if start >= end {
                    let problem = format!("the block range {start}..{end} is empty (end is exclusive)");
                    return Err(de::Error::custom(problem));
                }
                Ok(RangeField(start..end))
            }
        }
        deserializer.deserialize_map(RangeVisitor)
    }
}

/// A block number. `36.0` and `"36"` are accepted too, because tables are often exported that way.
struct Block(u64);

impl<'de> Deserialize<'de> for Block {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Block, D::Error> {
        // From 2^53 on, a float may differ from the number that was written.
        let is_exact = |number: &f64| (0.0..9_007_199_254_740_992.0).contains(number);
        let expected = &"a block number";
        match Value::deserialize(deserializer)? {
            Value::Number(number) => {
                // A float is converted through its text, so a fraction fails to parse. `abs` turns `-0.0` into `0.0`.
                let float_as_integer = || number.as_f64().filter(is_exact)?.abs().to_string().parse().ok();
                let block = number.as_u64().or_else(float_as_integer).map(Block);
                block
                    .ok_or_else(|| de::Error::invalid_value(Unexpected::Other(&number.to_string()), expected))
            }
            Value::String(text) => {
                let block = text.trim().parse().map(Block);
                block.map_err(|_| de::Error::invalid_type(Unexpected::Str(&text), expected))
            }
            other => Err(de::Error::invalid_type(Unexpected::Other(&other.to_string()), expected)),
        }
    }
}

/// `{"blocks.parquet": "https://..."}`.
struct FilesField(BTreeMap<String, String>);

impl<'de> Deserialize<'de> for FilesField {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<FilesField, D::Error> {
        struct FilesVisitor;
        impl<'de> Visitor<'de> for FilesVisitor {
            type Value = FilesField;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object of file names and URLs")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<FilesField, A::Error> {
                let mut files = BTreeMap::new();
                while let Some(name) = map.next_key::<String>()? {
                    check_file_name(&name).map_err(de::Error::custom)?;
                    let quoted_name = quoted(&name);
                    let url: String = read_value(&quoted_name, &mut map)?;
                    check_url(&url)
                        .map_err(|problem| de::Error::custom(format!("{quoted_name}: {problem}")))?;
                    if files.insert(name, url).is_some() {
                        return Err(de::Error::custom(format!("{quoted_name} is given twice")));
                    }
                    if files.len() > FILES_MAX {
                        return Err(de::Error::custom(format!("a chunk has at most {FILES_MAX} files")));
                    }
                }

                if files.is_empty() {
                    return Err(de::Error::custom("a chunk has at least one file"));
                }
                Ok(FilesField(files))
            }
        }
        deserializer.deserialize_map(FilesVisitor)
    }
}

fn check_url(url: &str) -> Result<(), String> {
    if url.starts_with('/') {
        return Ok(());
    }
    // The message omits the URL, because it may contain credentials.
    url::Url::parse(url).map(drop).map_err(|problem| {
        format!("not a URL ({problem}): use an absolute URL, such as https://data.example/blocks.parquet")
    })
}

#[cfg(test)]
#[path = "../tests/unit/descriptor.rs"]
mod tests;
