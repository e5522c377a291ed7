//! Locates syntax errors in a query, and suggests corrections.

use datafusion::sql::sqlparser::dialect::DuckDbDialect;
use datafusion::sql::sqlparser::parser::ParserError;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};
use query_wire::{QueryError, QueryErrorKind, UNEXPECTED_TOKEN};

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
    if let Some(error) = asof_join_error(text, &tokens) {
        return error;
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
    let hint = reported.and_then(|index| suggest_keyword(&tokens, index));
    QueryError { hint, place: position.or(end), ..QueryError::new(QueryErrorKind::Query, message) }
}

/// Rewords the errors for `ASOF [LEFT] JOIN … ON`, which is `DuckDB`'s form. The parser knows only the form with
/// `MATCH_CONDITION`, and would merely name the token that it expected.
fn asof_join_error(message: &str, tokens: &[TokenWithSpan]) -> Option<QueryError> {
    if !message.starts_with("Expected: MATCH_CONDITION,") && !message.starts_with("Expected: JOIN,") {
        return None;
    }
    let [asof, _] = tokens.array_windows().find(|[asof, next]| {
        is_word(asof, &["ASOF"]) && is_word(next, &["JOIN", "INNER", "LEFT", "RIGHT", "FULL"])
    })?;
    let error = QueryError::new(QueryErrorKind::Query, "this form of ASOF JOIN is not supported").hint(
        "write a ASOF JOIN b MATCH_CONDITION (a.time >= b.time) ON a.key = b.key, which is a left join; for an \
         inner join, add WHERE b.time IS NOT NULL",
    );
    Some(QueryError { place: Some(start_of(asof)), ..error })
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

fn is_word(token: &TokenWithSpan, keywords: &[&str]) -> bool {
    matches!(&token.token, Token::Word(word) if keywords.iter().any(|keyword| word.value.eq_ignore_ascii_case(keyword)))
}

/// Returns the line and column of the first occurrence of a name in the query.
pub(super) fn position_of(name: &str, sql: &str) -> Option<(u64, u64)> {
    let is_match = |token: &&TokenWithSpan| match &token.token {
        Token::SingleQuotedString(text) | Token::Placeholder(text) => text == name,
        _ => is_word(token, &[name]),
    };
    tokenize(sql).iter().find(is_match).map(start_of)
}

fn start_of(token: &TokenWithSpan) -> (u64, u64) {
    (token.span.start.line, token.span.start.column)
}

/// Tokenizes a query, dropping whitespace and comments.
fn tokenize(sql: &str) -> Vec<TokenWithSpan> {
    let mut tokens = Tokenizer::new(&DuckDbDialect, sql).tokenize_with_location().unwrap_or_default();
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    tokens
}
