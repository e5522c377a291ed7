//! Finds words in the text of a query.

use datafusion::sql::sqlparser::dialect::DuckDbDialect;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};

pub(super) fn is_word(token: &TokenWithSpan, keywords: &[&str]) -> bool {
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

pub(super) fn start_of(token: &TokenWithSpan) -> (u64, u64) {
    (token.span.start.line, token.span.start.column)
}

/// Tokenizes a query, dropping whitespace and comments.
pub(super) fn tokenize(sql: &str) -> Vec<TokenWithSpan> {
    let mut tokens = Tokenizer::new(&DuckDbDialect, sql).tokenize_with_location().unwrap_or_default();
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    tokens
}
