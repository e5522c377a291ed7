//! Reads the text of a query.

use std::any::TypeId;

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{Expr, SelectItem, Statement, Value};
use datafusion::sql::sqlparser::dialect::{Dialect, DuckDbDialect, Precedence};
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Token, Tokenizer};

use crate::dialect::shorthands::spelled_out;
use crate::dialect::walk::rewrite_exprs;
use crate::fault::wrong;

/// `DuckDB`'s grammar, except that an arrow always leads into JSON and binds tighter than arithmetic. Otherwise
/// `f(_rest->'a')` would have a lambda in it, and `_rest->>'a' || 'b'` would look for the key `ab`.
#[derive(Debug)]
struct Grammar;

macro_rules! with_syntax {
    ($($name:ident)*) => {
        $(fn $name(&self) -> bool { true })*
    };
}

impl Dialect for Grammar {
    fn dialect(&self) -> TypeId {
        TypeId::of::<DuckDbDialect>()
    }

    fn is_identifier_start(&self, letter: char) -> bool {
        letter.is_alphabetic() || letter == '_'
    }

    fn is_identifier_part(&self, letter: char) -> bool {
        letter.is_alphanumeric() || letter == '_' || letter == '$'
    }

    fn get_next_precedence(&self, parser: &Parser<'_>) -> Option<Result<u8, ParserError>> {
        match parser.peek_token_ref().token {
            Token::Arrow | Token::LongArrow => Some(Ok(self.prec_value(Precedence::DoubleColon))),
            // It means a power here.
            Token::Caret => Some(Ok(self.prec_value(Precedence::AtTz))),
            _ => None,
        }
    }

    with_syntax! {
        supports_trailing_commas
        supports_filter_during_aggregation
        supports_group_by_expr
        supports_bitwise_shift_operators
        supports_named_fn_args_with_assignment_operator
        supports_dictionary_syntax
        allow_extract_single_quotes
        supports_array_typedef_with_brackets
        supports_from_first_select
        supports_order_by_all
        supports_select_wildcard_exclude
        supports_select_wildcard_replace
        supports_notnull_operator
        supports_comma_separated_trim
        supports_numeric_literal_underscores
        supports_window_function_null_treatment_arg
    }
}

pub(crate) fn parse(sql: &str) -> Result<Statement> {
    let tokens =
        spelled_out(Tokenizer::new(&Grammar, sql).tokenize_with_location().map_err(ParserError::from)?);
    let mut statements = Parser::new(&Grammar).with_tokens_with_locations(tokens).parse_statements()?;
    match (statements.pop(), statements.len()) {
        (Some(statement), 0) => Ok(statement),
        (Some(_), others) => {
            Err(wrong(format!("a query is one statement, and this text has {}", others + 1)))
        }
        (None, _) => Err(wrong("the query is empty")),
    }
}

/// Reads an expression of our own.
pub(super) fn expression(sql: &str) -> Result<Expr> {
    Ok(Parser::new(&Grammar).try_with_sql(sql)?.parse_expr()?)
}

/// Reads a list of results of our own.
pub(super) fn results(sql: &str) -> Result<Vec<SelectItem>> {
    Ok(Parser::new(&Grammar).try_with_sql(sql)?.parse_projection()?)
}

/// Reads an expression of our own, with `$1` for the first argument.
pub(super) fn filled(sql: &str, arguments: &[&Expr]) -> Result<Expr> {
    let mut expr = expression(sql)?;
    rewrite_exprs(&mut expr, |part| {
        if let Expr::Value(value) = part
            && let Value::Placeholder(mark) = &value.value
            && let Some((_, argument)) =
                (1..).zip(arguments).find(|(number, _)| *mark == format!("${number}"))
        {
            *part = (*argument).clone();
        }
        Ok(())
    })?;
    Ok(expr)
}
