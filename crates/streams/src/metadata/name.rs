//! Validates the names of streams and namespaces, and derives the names of tables and their folders.

use crate::error::Error;

/// The name of the consumer that seals a stream.
pub const SEALER: &str = "sealer";

/// The name of a stream's table within its folder in the store.
pub(crate) const RECORDS: &str = "records";

/// The store folder of a recreated stream is named `{table}-{id}`. The table name in it is truncated to this length,
/// because file names are limited to 255 bytes.
const STEM_BYTES_MAX: usize = 200;

/// Kafka's limit for the length of a topic name.
const NAME_BYTES_MAX: usize = 249;
const NAMESPACE_BYTES_MAX: usize = 64;

/// Returns the name of a stream's table. It has no upper case, dots or hyphens: some engines ignore case, some treat a
/// dot as a namespace separator, and all require quotes for a hyphen.
pub fn table_of(stream: &str) -> String {
    stream.to_ascii_lowercase().replace(['.', '-'], "_")
}

/// Returns the store folder for the table of a recreated stream, which ends in `-{id}`. The first stream of a name uses
/// its bare table name, which never has a hyphen, so the two cannot collide.
pub(crate) fn folder_with_id(table: &str, id: &str) -> String {
    format!("{}-{id}", stem_of(table))
}

/// Returns the prefix that all folders of a table share.
pub(crate) fn stem_of(table_or_folder: &str) -> &str {
    let table = table_or_folder.split('-').next().unwrap_or_default();
    table.get(..STEM_BYTES_MAX).unwrap_or(table)
}

/// Returns the table name in the name of a stream's store folder, or `None` if it may have been truncated there.
pub(crate) fn table_of_folder(folder: &str) -> Option<&str> {
    match folder.split_once('-') {
        None => Some(folder),
        Some((stem, _)) => (stem.len() < STEM_BYTES_MAX).then_some(stem),
    }
}

/// Parses the sequence number from the name of a claim or metadata object. Requires exactly 20 digits, so that a user's
/// file such as `2024.json` does not match.
pub(crate) fn object_number(name: &str) -> Option<u64> {
    name.strip_suffix(".json").filter(|digits| digits.len() == 20)?.parse().ok()
}

/// Returns 64 random bits in hexadecimal.
pub(crate) fn random_id() -> String {
    format!("{:016x}", getrandom::u64().expect("Linux provides random bytes"))
}

/// Validates a stream name. The rules are those for Kafka topics.
///
/// # Errors
/// [`Error::Invalid`].
pub fn ensure_stream_name(name: &str) -> Result<(), Error> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(is_allowed)
        && !matches!(name, "." | "..")
    {
        return Ok(());
    }
    Err(Error::Invalid(format!(
        "{name:?} is not a valid stream name: use 1 to {NAME_BYTES_MAX} characters from A-Z a-z 0-9 . _ -"
    )))
}

/// Parses the name of a namespace.
///
/// # Errors
/// A message that describes the valid names.
pub fn parse_namespace(name: &str) -> Result<String, String> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
    let starts_with_letter = name.starts_with(|first: char| first.is_ascii_lowercase());
    match name {
        "main" | "information_schema" | "pg_catalog" => Err(format!("the name {name} is reserved by DuckDB")),
        _ if starts_with_letter && name.len() <= NAMESPACE_BYTES_MAX && name.bytes().all(is_allowed) => {
            Ok(name.to_owned())
        }
        _ => Err(format!(
            "a namespace must start with a letter, and have at most {NAMESPACE_BYTES_MAX} characters from \
                 a-z 0-9 _"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_is_named_like_a_topic_and_its_table_needs_no_quotes() {
        assert_eq!(table_of("Web-Logs.v2"), "web_logs_v2");
        for name in ["a", "Web-Logs.v2", "...", "__consumer_offsets", &"x".repeat(249)] {
            assert!(ensure_stream_name(name).is_ok(), "{name}");
        }
        for name in ["", ".", "..", "a/b", "a b", "é", &"x".repeat(250)] {
            assert!(ensure_stream_name(name).is_err(), "{name}");
        }
    }
}
