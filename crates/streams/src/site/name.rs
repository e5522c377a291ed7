//! The names of streams and namespaces, and the table that each name stands for.

use std::hash::{BuildHasher, RandomState};

use crate::error::Error;

/// The name of the consumer that seals a stream.
pub const SEALER: &str = "sealer";

/// What the table of a stream is called within its store.
pub(crate) const RECORDS: &str = "records";

/// A folder has only so much of its table's name before an id, because a name in a directory has 255 bytes at most.
const STEM_BYTES_MAX: usize = 200;

/// The longest name of one of Kafka's topics.
const NAME_BYTES_MAX: usize = 249;
const NAMESPACE_BYTES_MAX: usize = 64;

/// Returns the name of a stream's table. Some engines ignore upper and lower case, some take a dot for the end of a
/// namespace, and all need quotes for a hyphen. So a table's name has none of these.
pub fn table_of(stream: &str) -> String {
    stream.to_ascii_lowercase().replace(['.', '-'], "_")
}

/// Returns the folder for the table of a stream whose name another one has had before. No table has a hyphen, so this is not
/// the folder of any first stream.
pub(crate) fn later_folder(table: &str, id: &str) -> String {
    format!("{}-{id}", stem_of(table))
}

/// Returns the part of a table's name that all its folders begin with.
pub(crate) fn stem_of(table_or_folder: &str) -> &str {
    let table = table_or_folder.split('-').next().unwrap_or_default();
    table.get(..STEM_BYTES_MAX).unwrap_or(table)
}

/// Returns the table of a folder, if the folder's name has all of it.
pub(crate) fn table_in(folder: &str) -> Option<&str> {
    match folder.split_once('-') {
        None => Some(folder),
        Some((stem, _)) => (stem.len() < STEM_BYTES_MAX).then_some(stem),
    }
}

/// Returns 64 random bits as digits.
pub(crate) fn random_id() -> String {
    format!("{:016x}", RandomState::new().hash_one(0))
}

/// Checks that a stream can have this name. These are the names that Kafka's topics can have.
///
/// # Errors
/// [`Error::Invalid`].
pub fn expect_stream_name(name: &str) -> Result<(), Error> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_plain) && !matches!(name, "." | "..")
    {
        return Ok(());
    }
    Err(Error::Invalid(format!(
        "{name:?} is no name for a stream, which has 1 to {NAME_BYTES_MAX} of A-Z a-z 0-9 . _ -"
    )))
}

/// Reads the name of a namespace.
///
/// # Errors
/// Says which names there can be.
pub fn parse_namespace(name: &str) -> Result<String, String> {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
    let begins_well = name.starts_with(|first: char| first.is_ascii_lowercase());
    match name {
        "main" | "information_schema" | "pg_catalog" => {
            Err(format!("DuckDB keeps the name {name} for itself"))
        }
        _ if begins_well && name.len() <= NAMESPACE_BYTES_MAX && name.bytes().all(is_plain) => {
            Ok(name.to_owned())
        }
        _ => {
            Err(format!("a namespace has up to {NAMESPACE_BYTES_MAX} of a-z 0-9 _, and begins with a letter"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_is_named_like_a_topic_and_its_table_needs_no_quotes() {
        assert_eq!(table_of("Web-Logs.v2"), "web_logs_v2");
        for name in ["a", "Web-Logs.v2", "...", "__consumer_offsets", &"x".repeat(249)] {
            assert!(expect_stream_name(name).is_ok(), "{name}");
        }
        for name in ["", ".", "..", "a/b", "a b", "é", &"x".repeat(250)] {
            assert!(expect_stream_name(name).is_err(), "{name}");
        }
    }
}
