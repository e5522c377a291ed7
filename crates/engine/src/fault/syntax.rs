//! Finds the word of a query at which it is wrong, and what its author may have meant.

use datafusion::sql::sqlparser::dialect::DuckDbDialect;
use datafusion::sql::sqlparser::parser::ParserError;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};
use query_wire::{Cause, Fault};

/// The keywords that are offered for a mistyped word.
const KEYWORDS: &str = "SELECT DISTINCT FROM JOIN WHERE AND OR NOT LIKE BETWEEN GROUP HAVING ORDER BY ASC DESC LIMIT OFFSET AS ON";

pub(super) fn of_syntax(error: &ParserError, sql: &str) -> Fault {
    let (ParserError::TokenizerError(text) | ParserError::ParserError(text)) = error else {
        return Fault::new(Cause::Query, "the query is nested too deeply");
    };
    let tokens = tokens(sql);
    // Within a subquery, the parser goes back and blames an earlier word.
    if let Some([.., comma]) = counts(&tokens).find(|[.., next]| next.token == Token::Comma) {
        let fault =
            Fault::new(Cause::Query, "LIMIT takes one number").hint("to skip rows, write LIMIT 20 OFFSET 10");
        return Fault { place: Some(start_of(comma)), ..fault };
    }
    let (what, place) = text.rsplit_once(" at Line: ").unwrap_or((text, ""));
    let place = place
        .split_once(", Column: ")
        .and_then(|(line, column)| Some((line.parse().ok()?, column.parse().ok()?)));
    let end = tokens
        .last()
        .filter(|_| what.ends_with("EOF"))
        .map(|last| (last.span.end.line, last.span.end.column));
    let what = what
        .replace("Expected: end of statement, found: ", "the query cannot go on with ")
        .replace("Expected: ", "the query should have ")
        .replace(", found: ", " here, and has ")
        .replace("and has EOF", "and ends");
    let hint =
        place.and_then(|place| mistyped(&tokens, tokens.iter().position(|one| start_of(one) == place)?));
    Fault { hint, place: place.or(end), ..Fault::new(Cause::Query, what) }
}

/// The parser takes a mistyped keyword for an alias if it can, and then blames the next word.
fn mistyped(tokens: &[TokenWithSpan], blamed: usize) -> Option<String> {
    let back = |steps: usize| Some(&tokens.get(blamed.checked_sub(steps)?)?.token);
    let may_be_alias = back(2).is_some_and(|before| match before {
        Token::Word(word) => !is_keyword(&word.value),
        other => matches!(other, Token::RParen | Token::Number(..) | Token::SingleQuotedString(_)),
    });
    [back(1).filter(|_| may_be_alias), back(0)].into_iter().flatten().find_map(|token| {
        let Token::Word(word) = token else { return None };
        let typed = word.value.to_uppercase();
        let is_near = |keyword: &&str| keyword.len() > 2 && strsim::osa_distance(&typed, keyword) == 1;
        // Few people mistype the first letter.
        let near = KEYWORDS.split(' ').filter(is_near).filter(|_| !is_keyword(&typed));
        let keyword = near.min_by_key(|keyword| keyword.chars().next() != typed.chars().next())?;
        Some(format!("did you mean {keyword} for {word}?"))
    })
}

fn is_keyword(word: &str) -> bool {
    KEYWORDS.split(' ').any(|keyword| keyword.eq_ignore_ascii_case(word))
}

/// Rewords the errors for a count of rows that does not fit. They speak of types that its author did not write.
pub(super) fn of_count(message: &str, sql: &str) -> Option<Fault> {
    let is_of_count = message.contains("to type Int64") || message.contains("to be an integer or null");
    let is_unfit = |number: &Token| matches!(number, Token::Number(text, _) if text.parse::<i64>().is_err());
    let tokens = tokens(sql);
    let [clause, _] = tokens.array_windows().find(|[clause, number]| {
        is_of_count && is_word(clause, &["LIMIT", "OFFSET"]) && is_unfit(&number.token)
    })?;
    let what =
        format!("{} takes a whole number of at most {}", clause.token.to_string().to_uppercase(), i64::MAX);
    Some(Fault { place: Some(start_of(clause)), ..Fault::new(Cause::Query, what) })
}

/// Rewords the error for a length of time in double quotes, which make it a name.
pub(super) fn of_interval(message: &str, sql: &str) -> Option<Fault> {
    let tokens = if message.contains("Unsupported interval argument") { tokens(sql) } else { Vec::new() };
    tokens.array_windows().find_map(|[interval, length]| {
        let Token::Word(word) = &length.token else { return None };
        (is_word(interval, &["INTERVAL"]) && word.quote_style == Some('"')).then(|| {
            let fault = Fault::new(Cause::Query, "INTERVAL takes a text or a number");
            let hint = format!("a text has single quotes: '{}'", word.value);
            Fault { place: Some(start_of(length)), ..fault.hint(hint) }
        })
    })
}

/// Returns each `LIMIT` with its number and the token after that.
fn counts(tokens: &[TokenWithSpan]) -> impl Iterator<Item = &[TokenWithSpan; 3]> {
    tokens
        .array_windows()
        .filter(|[limit, number, _]| is_word(limit, &["LIMIT"]) && matches!(number.token, Token::Number(..)))
}

fn is_word(token: &TokenWithSpan, any: &[&str]) -> bool {
    matches!(&token.token, Token::Word(word) if any.iter().any(|one| word.value.eq_ignore_ascii_case(one)))
}

/// Returns where a name first stands.
pub(super) fn place_of(name: &str, sql: &str) -> Option<(u64, u64)> {
    let is_it = |one: &&TokenWithSpan| match &one.token {
        Token::SingleQuotedString(text) | Token::Placeholder(text) => text == name,
        _ => is_word(one, &[name]),
    };
    tokens(sql).iter().find(is_it).map(start_of)
}

fn start_of(token: &TokenWithSpan) -> (u64, u64) {
    (token.span.start.line, token.span.start.column)
}

/// Returns them without blanks and comments.
fn tokens(sql: &str) -> Vec<TokenWithSpan> {
    let mut all = Tokenizer::new(&DuckDbDialect, sql).tokenize_with_location().unwrap_or_default();
    all.retain(|one| !matches!(one.token, Token::Whitespace(_)));
    all
}
