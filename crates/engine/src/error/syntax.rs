//! Locates syntax errors in a query, and suggests corrections.

use datafusion::sql::sqlparser::parser::ParserError;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use query_wire::{QueryError, QueryErrorKind, UNEXPECTED_TOKEN};

use crate::error::constructs::syntax_construct_error;
use crate::error::tokens::{is_word, start_of, tokenize};

/// The keywords that may be suggested for a misspelled word.
const KEYWORDS: &str = "SELECT DISTINCT FROM JOIN WHERE AND OR NOT LIKE BETWEEN GROUP HAVING ORDER BY ASC DESC LIMIT OFFSET AS ON";

pub(super) fn syntax_error(error: &ParserError, sql: &str) -> QueryError {
    let (ParserError::TokenizerError(text) | ParserError::ParserError(text)) = error else {
        return QueryError::new(QueryErrorKind::Query, "the query is nested too deeply");
    };

    let tokens = tokenize(sql);
    // Detects `LIMIT a, b` from the tokens, because in a subquery the parser backtracks and reports an earlier
    // position.
    if let Some([.., comma]) = limit_clauses(&tokens).find(|[.., next]| next.token == Token::Comma) {
        let error = QueryError::new(QueryErrorKind::Query, "LIMIT takes one number")
            .hint("to skip rows, write LIMIT 20 OFFSET 10");
        return QueryError { place: Some(start_of(comma)), ..error };
    }

    let (message, location) = text.rsplit_once(" at Line: ").unwrap_or((text, ""));
    let position = location
        .split_once(", Column: ")
        .and_then(|(line, column)| Some((line.parse().ok()?, column.parse().ok()?)));
    let end = match tokens.last() {
        Some(last) if message.ends_with("EOF") => Some((last.span.end.line, last.span.end.column)),
        _ => None,
    };

    let message = message
        .replace("Expected: end of statement, found: ", UNEXPECTED_TOKEN)
        .replace("Expected: ", "syntax error: expected ")
        .replace("found: EOF", "found the end of the query")
        .replace(", found: ", ", found ");
    let reported = tokens.iter().position(|token| Some(start_of(token)) == position);
    if let Some(error) = reported.and_then(|index| syntax_construct_error(&tokens, index)) {
        return error;
    }

    let hint = reported.and_then(|index| suggest_keyword(&tokens, index));
    QueryError { hint, place: position.or(end), ..QueryError::new(QueryErrorKind::Query, message) }
}

/// Suggests a keyword for the token at index `reported`, or for the one before it. The parser reads a misspelled
/// keyword as an alias if it can, and then reports the next token.
fn suggest_keyword(tokens: &[TokenWithSpan], reported: usize) -> Option<String> {
    let back = |steps: usize| Some(&tokens.get(reported.checked_sub(steps)?)?.token);
    let may_be_alias = back(2).is_some_and(|before| match before {
        Token::Word(word) => !is_keyword(&word.value),
        other => matches!(other, Token::RParen | Token::Number(..) | Token::SingleQuotedString(_)),
    });
    let previous = if may_be_alias { back(1) } else { None };
    [previous, back(0)].into_iter().flatten().find_map(|token| {
        let Token::Word(word) = token else { return None };
        let typed = word.value.to_uppercase();
        if is_keyword(&typed) {
            return None;
        }
        let is_near = |keyword: &&str| keyword.len() > 2 && strsim::osa_distance(&typed, keyword) == 1;
        let near = KEYWORDS.split(' ').filter(is_near);
        // Suggest a keyword that starts like the misspelled word if there is one, because people rarely mistype the
        // first letter.
        let keyword = near.min_by_key(|keyword| keyword.chars().next() != typed.chars().next())?;
        Some(format!("did you mean {keyword} for {word}?"))
    })
}

fn is_keyword(word: &str) -> bool {
    KEYWORDS.split(' ').any(|keyword| keyword.eq_ignore_ascii_case(word))
}

/// Rewords the errors for a `LIMIT` or `OFFSET` that is not a 64-bit integer. The originals mention types that the user
/// never wrote.
pub(super) fn invalid_limit_error(message: &str, sql: &str) -> Option<QueryError> {
    if !message.contains("to type Int64") && !message.contains("to be an integer or null") {
        return None;
    }
    let is_invalid =
        |number: &Token| matches!(number, Token::Number(text, _) if text.parse::<i64>().is_err());
    let tokens = tokenize(sql);
    let [clause, _] = tokens
        .array_windows()
        .find(|[clause, number]| is_word(clause, &["LIMIT", "OFFSET"]) && is_invalid(&number.token))?;
    let message =
        format!("{} takes an integer of at most {}", clause.token.to_string().to_uppercase(), i64::MAX);
    Some(QueryError { place: Some(start_of(clause)), ..QueryError::new(QueryErrorKind::Query, message) })
}

/// Returns each `LIMIT` with its number and the token after that.
fn limit_clauses(tokens: &[TokenWithSpan]) -> impl Iterator<Item = &[TokenWithSpan; 3]> {
    tokens
        .array_windows()
        .filter(|[limit, number, _]| is_word(limit, &["LIMIT"]) && matches!(number.token, Token::Number(..)))
}
