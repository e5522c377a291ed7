//! Heuristics on JSON keys: whether a key gets a column, its SQL name, and whether it suggests a timestamp or an id.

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

/// Before the word `time`, these name a duration. Counters of milliseconds or nanoseconds often grow to the size of a
/// Unix time.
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

/// Returns a column name that differs from all `others`, ignoring case as SQL does.
pub(super) fn new_name<'a>(
    key: &str,
    others: impl Iterator<Item = &'a str>,
    is_at_top: bool,
    has_rule_2: bool,
) -> String {
    let system = RESERVED_TOP_LEVEL_NAMES.into_iter().filter(|_| is_at_top).map(str::to_owned);
    let plain = plain_name(key);
    let taken: Vec<String> = others.map(str::to_lowercase).chain(system).collect();
    // ClickHouse rejects a whole table that has a struct field `null`. SQL still finds `Null` by that name.
    let plain = if plain == "null" && !is_at_top && has_rule_2 { "Null".to_owned() } else { plain };
    let numbered = (2..=taken.len() + 2).map(|number| format!("{plain}_{number}"));
    let free = [plain.clone()].into_iter().chain(numbered).find(|name| !taken.contains(&name.to_lowercase()));
    free.expect("there are more names than taken ones")
}

/// Returns whether a key ends with a word such as `time`, which a unit may follow, and does not name a duration.
pub(super) fn is_time_key(key: &str, unit: &str) -> bool {
    let mut words = words(key);
    words.pop_if(|last| last == unit);
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match words.as_slice() {
        // `read_time` and `write_time` are disk counters, but `last_write_time` is a timestamp.
        [] | ["read" | "write", "time"] => false,
        [.., before, "time"] => !DURATION_WORDS.contains(before),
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

/// Returns the words of `created_at`, `createdAt` or `HTTPTime`, in lower case.
fn words(key: &str) -> Vec<String> {
    let mut words = Vec::new();
    for run in key.split(|letter: char| !letter.is_ascii_alphabetic()) {
        let is_upper = |at: usize| run.as_bytes().get(at).map(u8::is_ascii_uppercase);
        let begins = |at: &usize| {
            is_upper(*at) == Some(true)
                && (is_upper(at - 1) == Some(false) || is_upper(at + 1) == Some(false))
        };
        let mut start = 0;
        for end in (1..run.len()).filter(begins).chain([run.len()]) {
            words.extend(run.get(start..end).filter(|word| !word.is_empty()).map(str::to_ascii_lowercase));
            start = end;
        }
    }
    words
}
