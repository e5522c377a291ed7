//! The heuristics that schema inference applies to a JSON key: whether the key gets a column, which SQL name that
//! column gets, and whether the key suggests a timestamp or an id.

/// The reserved top-level names: system columns, names kept for future use, and the metadata columns of engines.
const RESERVED_TOP_LEVEL_NAMES: [&str; 17] = [
    "_record",
    "_appended_at",
    "_key",
    "_headers",
    "_sent_at",
    "_tombstone",
    "_rest",
    "_exact",
    "_raw",
    "_type",
    "_file",
    "_pos",
    "_spec_id",
    "_partition",
    "_deleted",
    "_row_id",
    "_last_updated_sequence_number",
];

/// The column that holds a record that is a line of text.
pub(super) const TEXT: &str = "_text";

const TIME_WORDS: [&str; 8] = ["time", "timestamp", "ts", "at", "date", "datetime", "created", "updated"];

/// Before the word `time`, these words name a duration, as in `cpu_time`. Such counters often grow large enough to
/// look like a Unix timestamp.
const DURATION_WORDS: [&str; 12] =
    ["io", "cpu", "gc", "up", "wall", "idle", "busy", "wait", "blocked", "steal", "elapsed", "total"];

/// Returns whether a key looks like data, such as an id, a date or a path, rather than like a field name.
pub(super) fn looks_like_data(key: &str) -> bool {
    !(1..=64).contains(&key.len())
        || key.starts_with(|first: char| first.is_ascii_digit())
        || key.contains('/')
        || key.bytes().filter(u8::is_ascii_digit).count() > 4
}

/// Returns whether a key names a map of labels, whose keys are arbitrary, such as `app` and `app.kubernetes.io/name`.
pub(super) fn is_labels_key(key: &str) -> bool {
    matches!(words(key).last().map(String::as_str), Some("labels" | "annotations"))
}

/// Returns a key's default column name, which needs no quotes in SQL.
pub(super) fn plain_name(key: &str) -> String {
    let plain = key.replace(|letter: char| !letter.is_alphanumeric(), "_");
    let plain = if key.starts_with('_') { &plain } else { plain.trim_start_matches('_') };
    // The prefix `_twin_` is reserved for hidden columns.
    let is_like_twin = plain.to_ascii_lowercase().starts_with("_twin_");
    match plain.strip_prefix('_').filter(|_| is_like_twin).unwrap_or(plain) {
        "" => "column".to_owned(),
        plain => plain.to_owned(),
    }
}

/// Returns a column name for `key` that differs from all `sibling_names`, ignoring case as SQL does. `has_rule_2`
/// says whether the record follows version 2 or later of the inference algorithm.
pub(super) fn new_name<'a>(
    key: &str,
    sibling_names: impl Iterator<Item = &'a str>,
    is_at_top: bool,
    has_rule_2: bool,
) -> String {
    let reserved_names = RESERVED_TOP_LEVEL_NAMES.into_iter().filter(|_| is_at_top).map(str::to_owned);
    let plain = plain_name(key);
    let taken_names: Vec<String> = sibling_names.map(str::to_lowercase).chain(reserved_names).collect();
    // ClickHouse rejects a whole table that has a struct field `null`. SQL still finds `Null` by that name.
    let plain = if plain == "null" && !is_at_top && has_rule_2 { "Null".to_owned() } else { plain };
    let numbered = (2..=taken_names.len() + 2).map(|number| format!("{plain}_{number}"));
    let free_name =
        [plain.clone()].into_iter().chain(numbered).find(|name| !taken_names.contains(&name.to_lowercase()));
    free_name.expect("there are more names than taken ones")
}

/// Returns whether a key suggests a timestamp: it ends with a word such as `time`, optionally followed by `unit` (as
/// in `time_ms`), and does not name a duration.
pub(super) fn is_time_key(key: &str, unit: &str) -> bool {
    let mut words = words(key);
    words.pop_if(|last| last == unit);
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match words.as_slice() {
        // `read_time` and `write_time` are disk counters, but `last_write_time` is a timestamp.
        [] | ["read" | "write", "time"] => false,
        [.., qualifier, "time"] => !DURATION_WORDS.contains(qualifier),
        [.., last] => TIME_WORDS.contains(last),
    }
}

/// Returns whether a key ends with the word `date` or `datetime`.
pub(super) fn is_date_key(key: &str) -> bool {
    words(key).last().is_some_and(|last| last == "date" || last == "datetime")
}

pub(super) fn is_id_key(key: &str) -> bool {
    words(key).last().is_some_and(|last| last == "id" || last == "ids")
}

/// Splits a key such as `created_at`, `createdAt` or `HTTPTime` into its words, in lower case.
fn words(key: &str) -> Vec<String> {
    let mut words = Vec::new();
    for run in key.split(|letter: char| !letter.is_ascii_alphabetic()) {
        let is_upper = |index: usize| run.as_bytes().get(index).map(u8::is_ascii_uppercase);
        // A capital letter begins a word if it follows or precedes a lower-case letter.
        let begins_word = |index: &usize| {
            is_upper(*index) == Some(true)
                && (is_upper(index - 1) == Some(false) || is_upper(index + 1) == Some(false))
        };
        let mut start = 0;
        for end in (1..run.len()).filter(begins_word).chain([run.len()]) {
            words.extend(run.get(start..end).filter(|word| !word.is_empty()).map(str::to_ascii_lowercase));
            start = end;
        }
    }
    words
}
