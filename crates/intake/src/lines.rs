//! Splits text into records: one for each line, or one for a log event with the lines that continue it.

use std::str::FromStr;
use std::sync::LazyLock;

use regex::bytes::Regex;

use crate::error::Error;
use crate::json::is_json_object;
use crate::window::{LineEnds, Window};

/// The lines that would make a record longer than this begin another one.
const JOINED_BYTES_MAX: usize = 1 << 20;

/// A time of day with no colon in the few bytes before it, a level, or a JSON object. The name of an exception has a colon
/// after it, so a time in its message does not count.
const USUAL_FIRST_LINE: &str = r#"(?-u)^(?:(?:[^\s:][^:]{0,39})?\d\d?:\d\d:\d\d|\[?(?:TRACE|DEBUG|INFO|WARN|WARNING|ERROR|SEVERE|CRITICAL|FATAL)\b|\{")"#;

/// `java.util.logging` writes the time, class and method on one line, and the level and message on the next.
static JAVA_HEADER: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?-u)^\w{3} \d\d, \d{4} \d\d?:\d\d:\d\d [AP]M \S+(?: \S+)?$")
        .expect("the expression is valid")
});

/// Recognizes the first line of a log event. It is parsed from a regular expression, or from `auto`.
#[derive(Clone, Debug)]
pub struct FirstLine(Regex);

/// Joins the lines of each log event.
#[derive(Clone, Debug)]
pub(crate) struct MultilineReader {
    first_line: FirstLine,
    record: Vec<u8>,
    /// The line that has ended the last record, and begins the next.
    next: Vec<u8>,
    /// Until a first line is seen, each line is a record.
    has_seen_first_line: bool,
    pub(crate) is_paused: bool,
}

impl FromStr for FirstLine {
    type Err = regex::Error;

    fn from_str(text: &str) -> Result<FirstLine, regex::Error> {
        Regex::new(if text == "auto" { USUAL_FIRST_LINE } else { text }).map(FirstLine)
    }
}

impl FirstLine {
    fn ends_record(&self, record: &[u8], line: &[u8]) -> bool {
        let is_message = || {
            self.0.as_str() == USUAL_FIRST_LINE && JAVA_HEADER.is_match(record) && !JAVA_HEADER.is_match(line)
        };
        self.0.is_match(line) && !is_message()
    }
}

impl MultilineReader {
    pub(crate) fn new(first_line: FirstLine, is_paused: bool) -> MultilineReader {
        MultilineReader {
            first_line,
            record: Vec::new(),
            next: Vec::new(),
            has_seen_first_line: false,
            is_paused,
        }
    }

    pub(crate) fn record(&self) -> &[u8] {
        &self.record
    }

    pub(crate) fn warning(&self) -> Option<String> {
        (!self.has_seen_first_line && !self.record.is_empty()).then(|| {
            "no line looks like the first of a log event, so each line is a record: give --multiline=REGEX"
                .to_owned()
        })
    }

    pub(crate) fn next(&mut self, window: &mut Window<'_>) -> Result<Option<&[u8]>, Error> {
        if self.next.is_empty() {
            let Some(line) = next_line(window)? else { return Ok(None) };
            self.next.extend_from_slice(line);
        }
        std::mem::swap(&mut self.record, &mut self.next);
        self.next.clear();
        self.has_seen_first_line = self.has_seen_first_line || self.first_line.0.is_match(&self.record);
        // Further lines would make text of a JSON object, and take its columns away.
        let is_json = self.record.starts_with(b"{") && is_json_object(&self.record);
        let is_complete = !self.has_seen_first_line || is_json || self.add_following_lines(window)?;
        Ok(is_complete.then_some(&self.record))
    }

    /// Returns `false` if the record may get more lines, because the input may grow.
    fn add_following_lines(&mut self, window: &mut Window<'_>) -> Result<bool, Error> {
        let bytes_max = JOINED_BYTES_MAX.min(window.record_bytes_max());
        // Blank lines are kept only within a record.
        let mut line_breaks = 1;
        let mut is_cut = false;
        loop {
            if window.buffered().is_empty() && window.is_idle.as_mut().is_some_and(|is_idle| is_idle()) {
                return Ok(true);
            }
            if !advance_line(window)? {
                return Ok((self.is_paused && !is_cut) || !window.leaves_record_open());
            }
            is_cut = !has_line_end(window) && window.leaves_record_open();
            let line = strip_line_ending(window.record());
            if line.trim_ascii().is_empty() {
                line_breaks += 1;
            } else if self.first_line.ends_record(&self.record, line)
                || self.record.len() + line_breaks + line.len() > bytes_max
            {
                if !is_cut {
                    self.next.extend_from_slice(line);
                }
                return Ok(true);
            } else {
                self.record.resize(self.record.len() + line_breaks, b'\n');
                self.record.extend_from_slice(line);
                line_breaks = 1;
            }
        }
    }
}

pub(crate) fn next_line<'a>(window: &'a mut Window<'_>) -> Result<Option<&'a [u8]>, Error> {
    while advance_line(window)? {
        if window.record().trim_ascii().is_empty() {
            continue;
        }
        if !has_line_end(window) && window.leaves_record_open() {
            break;
        }
        return Ok(Some(strip_line_ending(window.record())));
    }
    Ok(None)
}

/// Makes the next line the window's record. Returns `false` at the end of the input.
pub(crate) fn advance_line(window: &mut Window<'_>) -> Result<bool, Error> {
    window.begin_record();
    while window.peek().is_some() {
        let end = match window.line_ends {
            LineEnds::LineFeed => memchr::memchr(b'\n', window.buffered()),
            _ => memchr::memchr2(b'\n', b'\r', window.buffered()),
        };
        window.advance(end.map_or(window.buffered().len(), |end| end + 1));
        if end.is_some() && ends_line(window) {
            break;
        }
    }
    window.check(strip_line_ending(window.record()).len())?;
    window.count_lines(u64::from(!window.record().is_empty()));
    Ok(!window.record().is_empty())
}

/// Returns whether the LF or CR before the cursor ends the line. The first line that is not blank sets [`LineEnds`].
fn ends_line(window: &mut Window<'_>) -> bool {
    let is_line_feed = window.record().ends_with(b"\n");
    let line_ends = window.line_ends;
    match line_ends {
        LineEnds::LineFeed => true,
        LineEnds::LineFeedOrCarriageReturn => is_line_feed || window.peek() != Some(b'\n'),
        LineEnds::Undecided if window.record().trim_ascii().is_empty() => is_line_feed,
        LineEnds::Undecided if is_line_feed => {
            window.line_ends = LineEnds::LineFeed;
            true
        }
        LineEnds::Undecided if matches!(window.peek(), None | Some(b'\n' | b'\r')) => false,
        LineEnds::Undecided => {
            window.line_ends = LineEnds::LineFeedOrCarriageReturn;
            true
        }
    }
}

fn has_line_end(window: &Window<'_>) -> bool {
    match window.record().last() {
        Some(b'\r') => window.line_ends == LineEnds::LineFeedOrCarriageReturn,
        last => last == Some(&b'\n'),
    }
}

fn strip_line_ending(line: &[u8]) -> &[u8] {
    if let Some(line) = line.strip_suffix(b"\n") {
        return line.strip_suffix(b"\r").unwrap_or(line);
    }
    line.split_at(line.iter().rposition(|byte| *byte != b'\r').map_or(0, |last| last + 1)).0
}
