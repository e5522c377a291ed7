//! Translates `PostgreSQL`'s regular expressions to the syntax of the `regex` crate, and `SIMILAR TO` to the former.
//! Back references, lookahead and lookbehind are rejected.

use std::str::Chars;

use datafusion::error::{DataFusionError, Result};

use crate::postgres::sql_error;

/// The C library does not count the no-break spaces as whitespace.
const SPACE: &str = r"[\s--[\x{85}\x{A0}\x{2007}\x{202F}]]";
const WORD: &str = r"[\p{Alphabetic}\d_]";

const CLASSES: [(&str, &str); 11] = [
    ("alnum", r"[\p{Alphabetic}\d]"),
    ("alpha", r"[\p{Alphabetic}\d--0-9]"),
    ("ascii", "[:ascii:]"),
    ("blank", r"[\t\p{Zs}--[\x{A0}\x{2007}\x{202F}]]"),
    ("digit", "[0-9]"),
    ("lower", r"\p{Lowercase}"),
    ("punct", r"[\p{P}\p{S}\p{No}\p{M}--\p{Alphabetic}]"),
    ("space", SPACE),
    ("upper", r"\p{Uppercase}"),
    ("word", WORD),
    ("xdigit", "[:xdigit:]"),
];

/// Which of the matches that start at the same position `PostgreSQL` returns. The first quantifier decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Preference {
    Longest,
    /// It has only non-greedy quantifiers, so the `regex` crate finds the same match.
    Shortest,
    /// It prefers the shortest match, but has greedy parts too.
    Mixed,
    /// It begins with a non-greedy repetition of something greedy. Its match is certain if there is no longer one.
    Unique,
}

/// A regular expression in the syntax of the `regex` crate.
pub(super) struct Translation {
    pub(super) pattern: String,
    /// The same expression with its alternatives in the opposite order.
    pub(super) reversed: String,
    pub(super) preference: Preference,
}

#[derive(Default)]
struct Options {
    ignores_case: bool,
    is_literal: bool,
    newlines: Newlines,
}

#[derive(Default)]
struct Newlines {
    /// Whether `.` and `[^…]` do not match a newline.
    are_excluded: bool,
    /// Whether `^` and `$` match at each line.
    are_anchors: bool,
}

enum Atom {
    Character(char),
    Class(String),
}

fn invalid(reason: &str) -> DataFusionError {
    sql_error("2201B", format!("invalid regular expression: {reason}"))
}

fn unsupported(form: &str) -> DataFusionError {
    sql_error("0A000", format!("{form} is not supported in a regular expression"))
}

impl Options {
    fn set(&mut self, flag: char) -> Result<()> {
        match flag {
            'i' | 'c' => self.ignores_case = flag == 'i',
            'q' => self.is_literal = true,
            't' => {}
            's' | 'n' | 'm' | 'p' | 'w' => {
                self.newlines =
                    Newlines { are_excluded: "nmp".contains(flag), are_anchors: "nmw".contains(flag) };
            }
            'b' | 'e' | 'x' => return Err(unsupported(&format!("the option \"{flag}\""))),
            _ => return Err(sql_error("22023", format!("invalid regular expression option: \"{flag}\""))),
        }
        Ok(())
    }
}

impl Atom {
    fn syntax(self) -> String {
        match self {
            Atom::Character(ch) => regex::escape(ch.encode_utf8(&mut [0; 4])),
            Atom::Class(class) => class,
        }
    }
}

pub(super) fn translate(mut pattern: &str, flags: &str) -> Result<Translation> {
    let mut options = Options::default();
    flags.chars().try_for_each(|flag| options.set(flag))?;
    if let Some((embedded, rest)) = pattern.strip_prefix("(?").and_then(|rest| rest.split_once(')'))
        && embedded.starts_with(char::is_alphabetic)
        && !options.is_literal
    {
        embedded.chars().try_for_each(|flag| options.set(flag))?;
        pattern = rest;
    }

    let prefix = if options.ignores_case { "(?i)" } else { "" };
    if options.is_literal {
        let pattern = format!("{prefix}{}", regex::escape(pattern));
        return Ok(Translation { reversed: pattern.clone(), pattern, preference: Preference::Longest });
    }

    // For each quantifier and each `|`, whether it is greedy.
    let mut choices = Vec::new();
    // For each open group, and for the operand that has just ended, the index of its first choice.
    let mut group_starts = Vec::new();
    let mut operand_start = 0;
    let mut is_overridden = false;
    let mut repeats_greedy_start = false;
    let mut parts = Vec::new();
    let mut chars = pattern.chars();
    let mut has_operand = false;

    while let Some(ch) = chars.next() {
        let is_bound = ch == '{' && chars.as_str().starts_with(|next: char| next.is_ascii_digit());
        if is_bound || "*+?".contains(ch) {
            if !has_operand {
                return Err(invalid("quantifier operand invalid"));
            }
            let mut part = String::new();
            if let Some(is_greedy) = quantifier(ch, &mut chars, &mut part)? {
                // The preference of a quantifier overrides those within its operand, which the `regex` crate cannot do.
                is_overridden |=
                    is_bound && choices.iter().skip(operand_start).any(|inner| *inner != is_greedy);
                repeats_greedy_start |= !is_greedy && operand_start == 0 && choices.first() == Some(&true);
                choices.insert(operand_start, is_greedy);
            }
            // An operand that is repeated zero times has no preference.
            if matches!(part.trim_end_matches('?'), "{0}" | "{0,0}") {
                choices.truncate(operand_start);
            }
            parts.push(part);
            has_operand = false;
            continue;
        }

        has_operand = !"(|^$".contains(ch);
        if ch == '(' {
            group_starts.push(choices.len());
        }
        operand_start = group_starts.pop_if(|_| ch == ')').unwrap_or(choices.len());
        if ch == '|' {
            // Alternatives at the top level make the whole expression greedy.
            choices.insert(if group_starts.is_empty() { 0 } else { choices.len() }, true);
        }
        parts.push(element(ch, &mut chars, &options.newlines)?);
    }

    let is_anchored = parts.last().is_some_and(|last| last == "$");
    let preference = match choices.first() {
        _ if is_overridden => Preference::Mixed,
        Some(false) if repeats_greedy_start => Preference::Unique,
        Some(false) if choices.contains(&true) && !is_anchored => Preference::Mixed,
        Some(false) => Preference::Shortest,
        _ => Preference::Longest,
    };
    let [pattern, reversed] = [parts.concat(), reversed(&parts)].map(|body| format!("{prefix}{body}"));
    Ok(Translation { pattern, reversed, preference })
}

/// Joins the parts, with the order of the alternatives reversed in each group that has no capturing group inside. So
/// the groups keep their numbers.
fn reversed(parts: &[String]) -> String {
    // For each open group, its opening, its alternatives, and whether they capture.
    let mut groups = vec![("", vec![String::new()], false)];
    let joined = |mut alternatives: Vec<String>, captures: bool| {
        if !captures {
            alternatives.reverse();
        }
        alternatives.join("|")
    };
    for part in parts {
        let (text, captures) = match part.as_str() {
            opening @ ("(" | "(?:") => {
                groups.push((opening, vec![String::new()], false));
                continue;
            }
            ")" if let Some((opening, alternatives, captures)) = groups.pop() => {
                (format!("{opening}{})", joined(alternatives, captures)), captures || opening == "(")
            }
            _ => (part.clone(), false),
        };
        let Some((_, alternatives, outer_captures)) = groups.last_mut() else { break };
        *outer_captures |= captures;
        match alternatives.last_mut() {
            Some(last) if text != "|" => last.push_str(&text),
            _ => alternatives.push(String::new()),
        }
    }
    groups.pop().map_or_default(|(_, alternatives, captures)| joined(alternatives, captures))
}

fn consume(chars: &mut Chars<'_>, prefix: &str) -> bool {
    let rest = chars.as_str().strip_prefix(prefix);
    *chars = rest.unwrap_or(chars.as_str()).chars();
    rest.is_some()
}

/// Copies a quantifier, and returns whether it is greedy. A fixed count has no preference.
fn quantifier(first: char, chars: &mut Chars<'_>, output: &mut String) -> Result<Option<bool>> {
    output.push(first);
    let mut is_fixed = false;
    if first == '{' {
        let (counts, rest) =
            chars.as_str().split_once('}').ok_or_else(|| invalid("braces {} not balanced"))?;
        output.extend([counts, "}"]);
        is_fixed = !counts.contains(',');
        *chars = rest.chars();
    }
    let is_greedy = !consume(chars, "?");
    if !is_greedy {
        output.push('?');
    }
    Ok((!is_fixed).then_some(is_greedy))
}

/// Translates the part that starts with `first`, which is not a quantifier.
fn element(first: char, chars: &mut Chars<'_>, newlines: &Newlines) -> Result<String> {
    Ok(match first {
        '(' if consume(chars, "?:") => "(?:".to_owned(),
        '(' if chars.as_str().starts_with('?') => {
            return Err(unsupported("lookahead, lookbehind or a comment"));
        }
        '^' | '$' if newlines.are_anchors => format!("(?m:{first})"),
        '.' if !newlines.are_excluded => "(?s:.)".to_owned(),
        '(' | ')' | '|' | '^' | '$' | '.' => first.to_string(),
        '[' => bracket(chars, newlines)?,
        '\\' => {
            let constraints = [
                ("A", r"\A"),
                ("Z", r"\z"),
                ("m", r"\b{start}"),
                ("M", r"\b{end}"),
                ("y", r"\b"),
                ("Y", r"\B"),
            ];
            match constraints.iter().find(|(letter, _)| consume(chars, letter)) {
                Some((_, constraint)) => (*constraint).to_owned(),
                None => escape(chars)?.syntax(),
            }
        }
        _ => Atom::Character(first).syntax(),
    })
}

/// Reads what follows a backslash.
fn escape(chars: &mut Chars<'_>) -> Result<Atom> {
    let invalid_escape = || invalid("invalid escape \\ sequence");
    let letter = chars.next().ok_or_else(invalid_escape)?;
    let class =
        |class: &str| Atom::Class(format!("[{}{class}]", if letter.is_uppercase() { "^" } else { "" }));
    Ok(Atom::Character(match letter {
        'd' | 'D' => return Ok(class("0-9")),
        's' | 'S' => return Ok(class(SPACE)),
        'w' | 'W' => return Ok(class(WORD)),
        'a' => '\x07',
        'b' => '\x08',
        'B' => '\\',
        'e' => '\x1b',
        'f' => '\x0c',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\x0b',
        'u' | 'U' | 'x' => {
            let count = match letter {
                'u' => 4,
                'U' => 8,
                _ => chars.clone().take_while(char::is_ascii_hexdigit).count(),
            };
            let digits: String = chars.by_ref().take(count).collect();
            let code = u32::from_str_radix(&digits, 16).ok().filter(|_| digits.len() == count);
            code.and_then(char::from_u32).ok_or_else(invalid_escape)?
        }
        '0'..='9' | 'c' => return Err(unsupported("a back reference, or an octal or control escape")),
        _ if letter.is_ascii_alphabetic() => return Err(invalid_escape()),
        _ => letter,
    }))
}

/// Translates what follows a `[`.
fn bracket(chars: &mut Chars<'_>, newlines: &Newlines) -> Result<String> {
    let mut output = String::from("[");
    if consume(chars, "^") {
        output.push_str(if newlines.are_excluded { r"^\n" } else { "^" });
    }
    loop {
        let first = bracket_member(chars)?;
        if !chars.as_str().starts_with("-]") && consume(chars, "-") {
            let (first @ Atom::Character(_), last @ Atom::Character(_)) = (first, bracket_member(chars)?)
            else {
                return Err(invalid("invalid character range"));
            };
            output.extend([first.syntax(), "-".to_owned(), last.syntax()]);
        } else {
            output.push_str(&first.syntax());
        }
        if consume(chars, "]") {
            return Ok(output + "]");
        }
    }
}

fn bracket_member(chars: &mut Chars<'_>) -> Result<Atom> {
    match chars.next().ok_or_else(|| invalid("brackets [] not balanced"))? {
        '\\' => escape(chars),
        '[' if chars.as_str().starts_with([':', '.', '=']) => {
            let class = CLASSES.iter().find(|(name, _)| consume(chars, &format!(":{name}:]")));
            let (_, class) = class.ok_or_else(|| unsupported("this character class or collating element"))?;
            Ok(Atom::Class((*class).to_owned()))
        }
        ch => Ok(Atom::Character(ch)),
    }
}

/// Translates the pattern of `SIMILAR TO` to a regular expression of `PostgreSQL`.
pub(super) fn similar_to_regex(pattern: &str, escape: &str) -> Result<String> {
    if escape.chars().count() > 1 {
        return Err(sql_error("22025", "invalid escape string"));
    }

    let mut output = String::from("^(?:");
    let mut chars = pattern.chars();
    let mut open_brackets = 0_u32;
    while let Some(ch) = chars.next() {
        match ch {
            _ if escape.starts_with(ch) => match chars.next() {
                Some('"') => return Err(unsupported("the separator of SIMILAR TO")),
                Some(escaped) => output.extend(['\\', escaped]),
                None => {}
            },
            '\\' => output.push_str(r"\\"),
            '[' if open_brackets == 0 || chars.as_str().starts_with([':', '.', '=']) => {
                open_brackets += 1;
                output.push(ch);
                // A leading `]` is a member.
                output.extend(["^", "]"].into_iter().filter(|member| consume(&mut chars, member)));
            }
            _ if open_brackets > 0 => {
                open_brackets -= u32::from(ch == ']');
                output.push(ch);
            }
            '%' => output.push_str(".*"),
            '_' => output.push('.'),
            '(' => output.push_str("(?:"),
            '.' | '^' | '$' => output.extend(['\\', ch]),
            _ => output.push(ch),
        }
    }

    Ok(output + ")$")
}
