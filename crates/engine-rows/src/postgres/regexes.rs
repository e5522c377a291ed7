//! `PostgreSQL`'s functions for regular expressions.
//!
//! Of the matches at the leftmost position, `PostgreSQL` returns the longest, and the `regex` crate the first that its
//! alternatives and quantifiers reach. So each match is compared with the longest one, and its groups with those that
//! the opposite order of the alternatives gives.

use std::cell::RefCell;
use std::iter;
use std::ops::Range;
use std::rc::Rc;

use datafusion::error::{DataFusionError, Result};
use regex_automata::meta::{BuildError, Config, Regex};
use regex_automata::util::captures::Captures;
use regex_automata::{Anchored, Input, MatchKind};

use crate::postgres::conversions::Value;
use crate::postgres::patterns::{Preference, similar_to_regex, translate};
use crate::postgres::scalar::Kind::{Int, Matches, Text, Texts};
use crate::postgres::scalar::{Row, RowFunction, function};
use crate::postgres::sql_error;
use crate::postgres::strings::{borrowed, owned, signed};

/// The number of compiled expressions that each thread keeps.
const CACHED_MAX: usize = 8;

const DO_NOT_MIX: &str = "do not mix greedy and non-greedy parts";

thread_local! {
    static CACHE: RefCell<Vec<Rc<Compiled>>> = const { RefCell::new(Vec::new()) };
}

/// `regex_syntax` is not a function of `PostgreSQL`: it returns the pattern for `DataFusion`'s `regexp_like`.
pub static REGEX_FUNCTIONS: &[RowFunction] = &[
    function("regex_syntax", &[Text, Text], Text, |row| {
        let pattern = translate(row.text(0), row.text(1))?.pattern;
        regex_automata::util::syntax::parse(&pattern).map_err(|_| invalid_pattern(row.text(0)))?;
        Ok(owned(pattern))
    }),
    function("similar_to_escape", &[Text, Text], Text, |row| {
        similar_to_regex(row.text(0), row.text(1)).map(owned)
    }),
    function("substring", &[Text, Text], Text, |row| {
        let first = first_match(row)?.and_then(|groups| *groups.first()?);
        Ok(first.map_or(Value::Null, borrowed))
    }),
    function("regexp_match", &[Text, Text], Texts, |row| {
        Ok(first_match(row)?.map_or(Value::Null, Value::Texts))
    }),
    function("regexp_match", &[Text, Text, Text], Texts, |row| {
        Ok(first_match(row)?.map_or(Value::Null, Value::Texts))
    }),
    function("regexp_matches", &[Text, Text], Matches, all_matches),
    function("regexp_matches", &[Text, Text, Text], Matches, all_matches),
    function("regexp_replace", &[Text, Text, Text], Text, replace),
    function("regexp_replace", &[Text, Text, Text, Text], Text, replace),
    function("regexp_split_to_array", &[Text, Text], Texts, split),
    function("regexp_split_to_array", &[Text, Text, Text], Texts, split),
    function("regexp_count", &[Text, Text], Int, |row| {
        Ok(Value::Int(signed(compiled(row.text(1), "")?.find(row.text(0), true)?.len())))
    }),
    function("regexp_substr", &[Text, Text], Text, |row| {
        let found = compiled(row.text(1), "")?.find(row.text(0), false)?;
        Ok(found.first().and_then(|found| found.group(0)).map_or(Value::Null, borrowed))
    }),
];

struct Compiled {
    pattern: String,
    flags: String,
    first: Regex,
    /// `None` if the order of the alternatives cannot change a group.
    reversed: Option<Regex>,
    /// `None` if the expression is not greedy.
    longest: Option<Regex>,
    /// Whether the first match must also be the longest.
    must_be_unique: bool,
}

struct Found<'a> {
    range: Range<usize>,
    /// The whole match, and then each parenthesized group.
    groups: Vec<Option<&'a str>>,
}

fn invalid_pattern(pattern: &str) -> DataFusionError {
    sql_error("2201B", format!("invalid regular expression: \"{pattern}\""))
}

fn ambiguous(pattern: &str, hint: &str) -> DataFusionError {
    sql_error("0A000", format!("the match of the regular expression \"{pattern}\" is ambiguous; {hint}"))
}

fn compiled(pattern: &str, flags: &str) -> Result<Rc<Compiled>> {
    CACHE.with_borrow_mut(|cache| {
        if let Some(cached) = cache.iter().find(|cached| cached.pattern == pattern && cached.flags == flags) {
            return Ok(Rc::clone(cached));
        }
        let compiled = Rc::new(Compiled::new(pattern, flags)?);
        cache.truncate(CACHED_MAX - 1);
        cache.insert(0, Rc::clone(&compiled));
        Ok(compiled)
    })
}

/// Compiles the second argument with flags that may have a `g`, and returns whether they do.
fn compiled_with_global(row: &Row<'_>, flags: &str) -> Result<(Rc<Compiled>, bool)> {
    Ok((compiled(row.text(1), &flags.replace('g', ""))?, flags.contains('g')))
}

impl Compiled {
    fn new(pattern: &str, flags: &str) -> Result<Compiled> {
        let translation = translate(pattern, flags)?;
        let build = |syntax: &str, kind| {
            let built = Regex::builder().configure(Config::new().match_kind(kind)).build(syntax);
            built.map_err(|_: BuildError| invalid_pattern(pattern))
        };
        let longest = match translation.preference {
            Preference::Longest | Preference::Unique => Some(build(&translation.pattern, MatchKind::All)?),
            Preference::Shortest => None,
            Preference::Mixed => return Err(ambiguous(pattern, DO_NOT_MIX)),
        };
        let first = build(&translation.pattern, MatchKind::LeftmostFirst)?;
        let has_choice = first.captures_len() > 1 && translation.reversed != translation.pattern;
        let reversed =
            has_choice.then(|| build(&translation.reversed, MatchKind::LeftmostFirst)).transpose()?;
        let must_be_unique = translation.preference == Preference::Unique;
        Ok(Compiled {
            pattern: pattern.to_owned(),
            flags: flags.to_owned(),
            first,
            reversed,
            longest,
            must_be_unique,
        })
    }

    /// Returns the first match, or all of them. Unlike in the `regex` crate, an empty match may follow another match.
    fn find<'a>(&self, text: &'a str, is_global: bool) -> Result<Vec<Found<'a>>> {
        let mut matches = Vec::new();
        let mut start = 0;
        let mut captures = self.first.create_captures();
        while start <= text.len() && (is_global || matches.is_empty()) {
            self.first.search_captures(&Input::new(text).range(start..), &mut captures);
            let Some(mut range) = captures.get_match().map(|found| found.range()) else { break };
            let from_match = Input::new(text).range(range.start..).anchored(Anchored::Yes);
            let longest = self.longest.as_ref().and_then(|longest| longest.search_half(&from_match));
            if self.must_be_unique && longest.is_some_and(|longest| longest.offset() != range.end) {
                return Err(ambiguous(&self.pattern, DO_NOT_MIX));
            }
            range.end = longest.map_or(range.end, |longest| longest.offset());
            if captures.group_len() > 1 && self.has_other_groups(&captures, &from_match, range.end) {
                return Err(ambiguous(
                    &self.pattern,
                    "put the longer alternative first, and avoid *? and +?",
                ));
            }
            let step = text.get(range.end..).and_then(|rest| rest.chars().next()).map_or(1, char::len_utf8);
            start = range.end + if range.is_empty() { step } else { 0 };
            let groups = captures.iter().skip(1).map(|span| text.get(span?.range()));
            matches
                .push(Found { groups: iter::once(text.get(range.clone())).chain(groups).collect(), range });
        }
        Ok(matches)
    }

    /// Returns whether `PostgreSQL`, whose match ends at `end`, may give the groups other texts. It prefers the longer
    /// text for the first group that differs.
    fn has_other_groups(&self, captures: &Captures, input: &Input<'_>, end: usize) -> bool {
        let ends_there = |captures: &Captures| captures.get_match().is_some_and(|found| found.end() == end);
        !ends_there(captures)
            || self.reversed.as_ref().is_some_and(|reversed| {
                let mut others = reversed.create_captures();
                reversed.search_captures(input, &mut others);
                let ends =
                    |captures: &Captures| captures.iter().map(|span| Some(span?.end)).collect::<Vec<_>>();
                ends_there(&others) && ends(&others) > ends(captures)
            })
    }
}

impl<'a> Found<'a> {
    fn group(&self, number: usize) -> Option<&'a str> {
        *self.groups.get(number)?
    }

    /// Returns the parenthesized groups, or the whole match if there are none.
    fn into_result(mut self) -> Vec<Option<&'a str>> {
        if self.groups.len() > 1 {
            self.groups.remove(0);
        }
        self.groups
    }
}

fn first_match<'a>(row: &Row<'a>) -> Result<Option<Vec<Option<&'a str>>>> {
    Ok(compiled(row.text(1), row.text(2))?.find(row.text(0), false)?.pop().map(Found::into_result))
}

fn all_matches<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let (regex, is_global) = compiled_with_global(row, row.text(2))?;
    Ok(Value::Matches(regex.find(row.text(0), is_global)?.into_iter().map(Found::into_result).collect()))
}

fn replace<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let (regex, is_global) = compiled_with_global(row, row.text(3))?;
    let text = row.text(0);
    let mut output = String::new();
    let mut copied = 0;
    for found in regex.find(text, is_global)? {
        output.extend(text.get(copied..found.range.start));
        copied = found.range.end;
        let mut chars = row.text(2).chars().peekable();
        while let Some(ch) = chars.next() {
            match chars.next_if(|next| ch == '\\' && matches!(next, '1'..='9' | '&' | '\\')) {
                None | Some('\\') => output.push(ch),
                Some(reference) => output.extend(found.group(reference.to_digit(10).unwrap_or(0) as usize)),
            }
        }
    }
    output.extend(text.get(copied..));
    Ok(owned(output))
}

/// An empty match does not split at either end of the text, nor directly after another match.
fn split<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let text = row.text(0);
    let mut parts = Vec::new();
    let mut start = 0;
    for Found { range, .. } in compiled(row.text(1), row.text(2))?.find(text, true)? {
        if range.start < text.len() && range.end > start {
            parts.push(text.get(start..range.start));
            start = range.end;
        }
    }
    parts.push(text.get(start..));
    Ok(Value::Texts(parts))
}
