//! `Tokens`: a cursor over the tokens of a statement.

use datafusion::error::{DataFusionError, Result};
use datafusion::sql::sqlparser::parser::ParserError;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use engine_rows::postgres::sql_error;

/// The tokens that have not been read yet, without whitespace and comments.
#[derive(Clone, Copy)]
pub(super) struct Tokens<'a> {
    pub(super) rest: &'a [TokenWithSpan],
}

/// An option of `COPY` or `EXPLAIN`. Names and unquoted words are in lower case.
pub(super) struct Setting {
    pub(super) name: String,
    pub(super) values: Vec<String>,
}

impl<'a> Tokens<'a> {
    /// Returns the next token in capitals if it is an unquoted word, and otherwise an empty string.
    pub(super) fn peek_word(&self) -> String {
        self.rest.first().map_or_default(word_of)
    }

    /// Reads the next token if it is this word, which is in capitals.
    pub(super) fn take_word(&mut self, word: &str) -> bool {
        self.peek_word() == word && self.rest.split_off_first().is_some()
    }

    /// Reads the next token if it is this one.
    pub(super) fn take(&mut self, token: &Token) -> bool {
        self.rest.first().is_some_and(|next| next.token == *token) && self.rest.split_off_first().is_some()
    }

    /// Reads a word, a string, a number or `*`.
    pub(super) fn value(&mut self) -> Result<String> {
        let value = match self.rest.first().map(|next| &next.token) {
            Some(Token::Word(word)) => word.value.clone(),
            Some(Token::SingleQuotedString(text) | Token::Number(text, _)) => text.clone(),
            Some(Token::Mul) => "*".to_owned(),
            _ => return Err(self.expected("a word or a string")),
        };
        self.rest.split_off_first();
        Ok(value)
    }

    /// Reads values with `separator` between them.
    pub(super) fn values(&mut self, separator: &Token) -> Result<Vec<String>> {
        let mut values = vec![self.value()?];
        while self.take(separator) {
            values.push(self.value()?);
        }
        Ok(values)
    }

    /// If the next token is `(`, reads up to the matching `)`, and returns what is between them.
    pub(super) fn parenthesized(&mut self) -> Result<Option<Tokens<'a>>> {
        if !self.take(&Token::LParen) {
            return Ok(None);
        }
        let mut depth = 1;
        let length = self.rest.iter().position(|next| {
            depth += i32::from(next.token == Token::LParen) - i32::from(next.token == Token::RParen);
            depth == 0
        });
        let Some(inside) = length.and_then(|length| self.rest.split_off(..length)) else {
            return Err(Tokens { rest: &[] }.expected(")"));
        };
        self.rest.split_off_first();
        Ok(Some(Tokens { rest: inside }))
    }

    /// Reads all tokens as a list of options, each with no value, one value, or values in parentheses.
    pub(super) fn settings(mut self) -> Result<Vec<Setting>> {
        let mut settings = Vec::new();
        loop {
            let name = self.value()?;
            let mut values = Vec::new();
            if let Some(mut list) = self.parenthesized()? {
                values = list.values(&Token::Comma)?;
                list.ensure_end()?;
            } else if self.rest.first().is_some_and(|next| next.token != Token::Comma) {
                values.push(self.value()?);
            }
            settings.push(Setting { name, values });
            if !self.take(&Token::Comma) {
                self.ensure_end()?;
                return Ok(settings);
            }
        }
    }

    pub(super) fn ensure_end(&self) -> Result<()> {
        if self.rest.is_empty() { Ok(()) } else { Err(self.expected("end of statement")) }
    }

    /// Returns a syntax error at the next token, in the words of the SQL parser.
    pub(super) fn expected(&self, expected: &str) -> DataFusionError {
        let found = self.rest.first().map_or("EOF".to_owned(), |next| format!("{next}{}", next.span.start));
        ParserError::ParserError(format!("Expected: {expected}, found: {found}")).into()
    }
}

impl Setting {
    pub(super) fn text(&self) -> Result<&str> {
        match self.values.as_slice() {
            [value] => Ok(value),
            _ => Err(sql_error("42601", format!("{} requires one value", self.name))),
        }
    }

    pub(super) fn is_on(&self) -> Result<bool> {
        if self.values.is_empty() {
            return Ok(true);
        }
        match self.text()?.to_lowercase().as_str() {
            "true" | "on" | "1" => Ok(true),
            "false" | "off" | "0" => Ok(false),
            _ => Err(sql_error("42601", format!("{} requires a Boolean value", self.name))),
        }
    }
}

/// Returns an unquoted word in capitals, and an empty string for any other token.
pub(super) fn word_of(token: &TokenWithSpan) -> String {
    match &token.token {
        Token::Word(word) if word.quote_style.is_none() => word.value.to_ascii_uppercase(),
        _ => String::new(),
    }
}
