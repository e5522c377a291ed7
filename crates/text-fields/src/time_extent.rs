//! Finds where the timestamp at the start of a text ends. Only its layout counts, so `01.03.2026 09:30` is one, although a
//! format has to say which number is the month.

use std::sync::LazyLock;

use regex::Regex;

static DATE_AND_CLOCK: LazyLock<Regex> = LazyLock::new(|| {
    let weekday = "(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun)";
    let month = "(?i:Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec)";
    let clock = r"\d\d?:\d\d?(?::\d\d?(?:[.,:]\d{1,9})?)?(?: [AP]M\b)?";
    let dates = [
        format!(r"\d{{1,4}}[-/.](?:\d\d?|{month})(?:[-/.]\d{{1,4}})?"),
        r"\d{8}".to_owned(),
        format!(r"\d\d? {month} \d{{4}}"),
        format!(r"{month} +\d\d?(?:,? \d{{4}})?"),
    ];
    let layouts = [
        // C's asctime, and the output of `date`.
        format!(r"{weekday} {month} +\d\d? {clock}(?: [A-Z]{{3,4}})? \d{{4}}\b"),
        format!("(?:{weekday},? +)?(?:{})(?:,? +|[T:_-]){clock}", dates.join("|")),
        r"\d{6}(?:\d\d)?[ T]\d{6}\b".to_owned(),
    ];
    Regex::new(&format!("(?-u)^(?:{})", layouts.join("|"))).expect("the expression is valid")
});

static ZONE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?-u)^(?:Z| ?(?:UTC|GMT)| ?[+-]\d\d:?\d\d|[+-]\d\d)\b").expect("the expression is valid")
});

/// Returns the length of the timestamp with its zone, and without it, because a pattern may have the zone as a literal.
pub(crate) fn lengths(text: &str) -> Option<[usize; 2]> {
    let end = DATE_AND_CLOCK.find(text)?.end();
    let zone = ZONE.find(text.get(end..)?).map_or(0, |zone| zone.len());
    Some([end + zone, end])
}
