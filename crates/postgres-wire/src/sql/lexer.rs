//! Splits SQL into tokens and statements by `PostgreSQL`'s rules, with `standard_conforming_strings` on.

use std::ops::Range;

use crate::error::{FEATURE_NOT_SUPPORTED, SYNTAX_ERROR, SqlError};

/// The place of a statement in a text, from its first token to its last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) start: usize,
    pub(crate) end: usize,
    /// The highest `n` of any `$n`.
    pub(crate) highest_parameter: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Word,
    QuotedName,
    String,
    EscapeString,
    DollarString,
    Number,
    Parameter,
    Symbol,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Token<'a> {
    pub(super) kind: Kind,
    pub(super) text: &'a str,
    pub(super) start: usize,
}

#[derive(Debug)]
pub(super) struct Lexer<'a> {
    text: &'a str,
    offset: usize,
}

/// Returns the first statement after a byte offset, and skips empty ones.
pub(crate) fn next_statement(text: &str, offset: usize) -> Result<Option<Span>, SqlError> {
    let mut lexer = Lexer::new(text, offset);
    let mut statement: Option<Span> = None;
    while let Some(token) = lexer.next_token()? {
        if token.text == ";" {
            if statement.is_some() {
                break;
            }
            continue;
        }
        let span = statement.get_or_insert(Span { start: token.start, ..Span::default() });
        span.end = lexer.offset;
        if token.kind == Kind::Parameter {
            // The engine reports a number that is out of range.
            span.highest_parameter = span.highest_parameter.max(token.text[1..].parse().unwrap_or(0));
        }
    }
    Ok(statement)
}

/// Counts the statements. Fails if a quote or a comment is not closed.
pub(crate) fn count_statements(text: &str) -> Result<usize, SqlError> {
    let mut count = 0;
    let mut offset = 0;
    while let Some(span) = next_statement(text, offset)? {
        count += 1;
        offset = span.end;
    }
    Ok(count)
}

/// Returns the place of the query in `COPY (query) …`, from its first token to its last, and then those of the parts that
/// it has in parentheses itself.
pub(crate) fn copied_queries(sql: &str) -> Vec<Range<usize>> {
    let mut lexer = Lexer::new(sql, 0);
    let mut next = || lexer.next_token().ok().flatten();
    if !["copy", "("].iter().all(|word| next().is_some_and(|token| token.text.eq_ignore_ascii_case(word))) {
        return Vec::new();
    }
    let mut ranges = Vec::new();
    let mut depth = 1_usize;
    let mut end = 0;
    let mut query_start = None;
    let mut part_start = None;
    while let Some(token) = next() {
        query_start.get_or_insert(token.start);
        if depth > 1 {
            part_start.get_or_insert(token.start);
        }
        match (token.text, depth) {
            (")", 1) => {
                ranges.splice(..0, query_start.map(|start| start..end));
                return ranges;
            }
            (")", 2) => ranges.extend(part_start.take().map(|start| start..end)),
            _ => {}
        }
        depth = depth + usize::from(token.text == "(") - usize::from(token.text == ")");
        end = token.start + token.text.len();
    }
    Vec::new()
}

impl<'a> Lexer<'a> {
    pub(super) fn new(text: &'a str, offset: usize) -> Lexer<'a> {
        Lexer { text, offset }
    }

    pub(super) fn next_token(&mut self) -> Result<Option<Token<'a>>, SqlError> {
        self.skip_blanks()?;
        let rest = &self.text[self.offset..];
        let bytes = rest.as_bytes();
        let (kind, length) = match bytes {
            [] => return Ok(None),
            [b'"', ..] => (Kind::QuotedName, quoted_length(bytes, Kind::QuotedName)),
            [b'\'', ..] => (Kind::String, quoted_length(bytes, Kind::String)),
            [b'e' | b'E', b'\'', ..] => (Kind::EscapeString, quoted_length(bytes, Kind::EscapeString)),
            [b'$', b'0'..=b'9', ..] => {
                (Kind::Parameter, Some(end_of(bytes, 1, |byte| byte.is_ascii_digit())))
            }
            [b'$', ..] => match dollar_quote(rest) {
                Some(quote) => {
                    (Kind::DollarString, rest[quote.len()..].find(quote).map(|inner| inner + 2 * quote.len()))
                }
                None => (Kind::Symbol, Some(1)),
            },
            [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => {
                (Kind::Number, Some(end_of(bytes, 1, |byte| byte.is_ascii_digit() || byte == b'.')))
            }
            [first, ..] if is_word_byte(*first) => {
                (Kind::Word, Some(end_of(bytes, 1, |byte| is_word_byte(byte) || byte == b'$')))
            }
            _ => (Kind::Symbol, Some(1)),
        };

        let what = if kind == Kind::QuotedName { "quoted identifier" } else { "quoted string" };
        let length = length.ok_or_else(|| self.unterminated(what))?;
        let token = Token { kind, text: &rest[..length], start: self.offset };
        self.offset += length;
        Ok(Some(token))
    }

    fn skip_blanks(&mut self) -> Result<(), SqlError> {
        loop {
            let bytes = self.text.as_bytes().get(self.offset..).unwrap_or_default();
            self.offset += match bytes {
                [b'-', b'-', ..] => end_of(bytes, 2, |byte| byte != b'\n' && byte != b'\r'),
                [b'/', b'*', ..] => comment_length(bytes).ok_or_else(|| self.unterminated("/* comment"))?,
                [first, ..] if first.is_ascii_whitespace() => 1,
                _ => return Ok(()),
            };
        }
    }

    fn unterminated(&self, what: &str) -> SqlError {
        SqlError::new(SYNTAX_ERROR, format!("unterminated {what}")).at(self.text, self.offset)
    }
}

impl Token<'_> {
    /// Returns the content of a quoted token, or else the token in lower case.
    pub(super) fn value(&self) -> Result<String, SqlError> {
        let text = self.text;
        let inner = |opening: usize, closing: usize| &text[opening..text.len() - closing];
        Ok(match self.kind {
            Kind::QuotedName => inner(1, 1).replace("\"\"", "\""),
            Kind::String => inner(1, 1).replace("''", "'"),
            Kind::EscapeString => unescape(inner(2, 1))?,
            Kind::DollarString => {
                let quote_length = dollar_quote(text).map_or(0, str::len);
                inner(quote_length, quote_length).to_owned()
            }
            _ => text.to_ascii_lowercase(),
        })
    }
}

/// Every non-ASCII character counts as a letter.
fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

/// Returns the offset of the first byte from `start` on that does not belong to the token.
fn end_of(bytes: &[u8], start: usize, belongs: impl Fn(u8) -> bool) -> usize {
    start + bytes.iter().skip(start).take_while(|byte| belongs(**byte)).count()
}

/// Returns the `$tag$` at the start of `text`.
fn dollar_quote(text: &str) -> Option<&str> {
    let end = end_of(text.as_bytes(), 1, is_word_byte);
    (text.as_bytes().get(end) == Some(&b'$')).then(|| &text[..=end])
}

fn quoted_length(bytes: &[u8], kind: Kind) -> Option<usize> {
    let quote = if kind == Kind::QuotedName { b'"' } else { b'\'' };
    let mut offset = if kind == Kind::EscapeString { 2 } else { 1 };
    loop {
        offset += match bytes.get(offset..)? {
            [b'\\', ..] if kind == Kind::EscapeString => 2,
            [first, second, ..] if *first == quote && *second == quote => 2,
            [first, ..] if *first == quote => return Some(offset + 1),
            _ => 1,
        };
    }
}

/// Block comments nest.
fn comment_length(bytes: &[u8]) -> Option<usize> {
    let mut depth = 1_usize;
    let mut offset = 2;
    while depth > 0 {
        offset += match bytes.get(offset..)? {
            [b'/', b'*', ..] => {
                depth += 1;
                2
            }
            [b'*', b'/', ..] => {
                depth -= 1;
                2
            }
            _ => 1,
        };
    }
    Some(offset)
}

fn unescape(content: &str) -> Result<String, SqlError> {
    let mut value = String::new();
    let mut characters = content.chars();
    while let Some(character) = characters.next() {
        let escaped = if matches!(character, '\\' | '\'') { characters.next() } else { None };
        value.push(match escaped {
            None => character,
            Some('b') => '\u{8}',
            Some('f') => '\u{c}',
            Some('n') => '\n',
            Some('r') => '\r',
            Some('t') => '\t',
            Some('0'..='7' | 'x' | 'u' | 'U') => {
                let message = "numeric escapes are not supported in the value of a setting";
                return Err(SqlError::new(FEATURE_NOT_SUPPORTED, message).hint("write the character itself"));
            }
            Some(other) => other,
        });
    }
    Ok(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(text: &str) -> Vec<&str> {
        let next = |offset| next_statement(text, offset).unwrap();
        std::iter::successors(next(0), |span| next(span.end))
            .map(|span| &text[span.start..span.end])
            .collect()
    }

    #[test]
    fn a_semicolon_in_quotes_or_comments_ends_no_statement() {
        for statement in [
            "a ';''; \\'",
            r"a E';\';'';\\'",
            r"some'\'",
            r#"a ";"";""#,
            "a $$;$ $;$$",
            "a $ü$;$$;$x$;$ü$",
            "a$$",
            "a /* ; /* ; */ ; */ b",
            "a -- ;\n b",
            "a $1 $ $x",
        ] {
            assert_eq!(split(&format!(" ;/*;*/{statement} -- ;\r;; ü")), [statement, "ü"]);
        }
    }

    #[test]
    fn parameters_count_only_outside_of_quotes_and_names() {
        let span = next_statement("a $2, '$7', b$8, $$ $9 $$, $1; $5", 0).unwrap().unwrap();
        assert_eq!(span.highest_parameter, 2);
    }
}
