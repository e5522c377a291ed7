//! Parses SQL text into a syntax tree.

use std::any::TypeId;

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{Expr, Select, Statement, UnaryOperator, Value};
use datafusion::sql::sqlparser::dialect::{Dialect, DuckDbDialect, Precedence};
use datafusion::sql::sqlparser::keywords::{Keyword, RESERVED_FOR_TABLE_ALIAS};
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};

use crate::dialect::asof::with_match_conditions;
use crate::dialect::materialized::MaterializedCtes;
use crate::dialect::shorthands::{expand_shorthands, keyword};
use crate::dialect::walk::rewrite_exprs;
use crate::error::invalid_query;

/// `DuckDB`'s grammar, except that `->` and `->>` are always JSON operators and bind tighter than arithmetic. Otherwise
/// `f(_rest->'a')` would parse as a lambda, and `_rest->>'a' || 'b'` would look up the key `ab`.
#[derive(Debug)]
pub(super) struct LogholdDialect;

macro_rules! with_syntax {
    ($($name:ident)*) => {
        $(fn $name(&self) -> bool { true })*
    };
}

/// The syntax that both grammars have.
macro_rules! loghold_syntax {
    () => {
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
            supports_string_escape_constant
            supports_window_function_null_treatment_arg
        }
    };
}

pub(super) use {loghold_syntax, with_syntax};

impl Dialect for LogholdDialect {
    fn dialect(&self) -> TypeId {
        TypeId::of::<DuckDbDialect>()
    }

    fn is_identifier_start(&self, ch: char) -> bool {
        ch.is_alphabetic() || ch == '_'
    }

    fn is_identifier_part(&self, ch: char) -> bool {
        ch.is_alphanumeric() || ch == '_' || ch == '$'
    }

    fn get_next_precedence(&self, parser: &Parser<'_>) -> Option<Result<u8, ParserError>> {
        match parser.peek_token_ref().token {
            Token::Arrow | Token::LongArrow => Some(Ok(self.prec_value(Precedence::DoubleColon))),
            // In `DuckDB`, `^` is exponentiation and not XOR.
            Token::Caret => Some(Ok(self.prec_value(Precedence::AtTz))),
            // As in `DuckDB` and `PostgreSQL`, these have the precedence of `|`, below that of `+`.
            Token::StringConcat | Token::Ampersand | Token::ShiftLeft | Token::ShiftRight => {
                Some(Ok(self.prec_value(Precedence::Pipe)))
            }
            _ => None,
        }
    }

    /// Unary minus binds tighter than `^`, so `-2 ^ 2` is 4, as in `DuckDB` and `PostgreSQL`.
    fn parse_prefix(&self, parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        if is_interval_column(parser) {
            return Some(parser.parse_identifier().map(Expr::Identifier));
        }
        if !parser.consume_token(&Token::Minus) {
            return None;
        }
        let operand = parser.parse_subexpr(self.prec_value(Precedence::AtTz));
        Some(operand.map(|operand| Expr::UnaryOp { op: UnaryOperator::Minus, expr: Box::new(operand) }))
    }

    /// Parses `value [NOT] IN list`, where the list has no parentheses.
    fn parse_infix(
        &self,
        parser: &mut Parser<'_>,
        value: &Expr,
        precedence: u8,
    ) -> Option<Result<Expr, ParserError>> {
        let negated = keyword(&parser.peek_token_ref().token) == Keyword::NOT;
        let token = |index| &parser.peek_nth_token_ref(usize::from(negated) + index).token;
        if keyword(token(0)) != Keyword::IN
            || *token(1) == Token::LParen
            || keyword(token(1)) == Keyword::UNNEST
        {
            return None;
        }
        for _ in 0..=usize::from(negated) {
            parser.advance_token();
        }
        Some(parser.parse_subexpr(precedence).and_then(|list| list_membership(value, list, negated)))
    }

    loghold_syntax!();
}

/// Returns whether the next token is the word `interval`, and no value of an interval follows it.
fn is_interval_column(parser: &Parser<'_>) -> bool {
    use Keyword as K;
    let ends_operand = |token: &Token| match keyword(token) {
        K::AND
        | K::AS
        | K::ASC
        | K::BETWEEN
        | K::DESC
        | K::ELSE
        | K::FROM
        | K::ILIKE
        | K::IN
        | K::IS
        | K::LIKE
        | K::NOT
        | K::NULLS
        | K::OR
        | K::RANGE
        | K::ROWS
        | K::THEN
        | K::WHEN => true,
        other => RESERVED_FOR_TABLE_ALIAS.contains(&other),
    };
    let is_value = |token: &Token| match token {
        Token::Word(_) => !ends_operand(token),
        Token::DollarQuotedString(_)
        | Token::EscapedStringLiteral(_)
        | Token::LParen
        | Token::Number(..)
        | Token::Placeholder(_)
        | Token::SingleQuotedString(_) => true,
        _ => false,
    };
    match [0, 1, 2, 3].map(|ahead| &parser.peek_nth_token_ref(ahead).token) {
        [word, ..] if keyword(word) != K::INTERVAL => false,
        // A unit tells `INTERVAL -1 DAY` from `interval - 1`.
        [_, Token::Minus | Token::Plus, operand, unit] => {
            matches!(operand, Token::Number(..) | Token::Word(_)) && !is_value(unit)
        }
        [_, next, ..] => !is_value(next),
    }
}

/// Builds `value IN list`. Unlike `IN (…)`, it ignores the NULLs of the list. A list of constants has none, and becomes
/// `IN (…)`, which can prune files.
fn list_membership(value: &Expr, list: Expr, negated: bool) -> Result<Expr, ParserError> {
    let is_constant = |element: &Expr| matches!(element, Expr::Value(it) if matches!(it.value, Value::Number(..) | Value::SingleQuotedString(_)));
    match list {
        Expr::Array(array) if !array.elem.is_empty() && array.elem.iter().all(is_constant) => {
            Ok(Expr::InList { expr: Box::new(value.clone()), list: array.elem, negated })
        }
        list => {
            let sql = if negated { "(NOT array_has($1, $2))" } else { "array_has($1, $2)" };
            fill_template(sql, &[&list, value]).map_err(|error| ParserError::ParserError(error.to_string()))
        }
    }
}

pub(crate) fn parse(sql: &str) -> Result<Statement> {
    let tokens = Tokenizer::new(&LogholdDialect, sql).tokenize_with_location().map_err(ParserError::from)?;
    parse_statement(&LogholdDialect, tokens)
}

pub(super) fn parse_statement(grammar: &dyn Dialect, tokens: Vec<TokenWithSpan>) -> Result<Statement> {
    let mut tokens = with_match_conditions(expand_shorthands(tokens));
    let materialized = MaterializedCtes::take_from(&mut tokens);

    let mut statements = Parser::new(grammar).with_tokens_with_locations(tokens).parse_statements()?;
    match (statements.pop(), statements.len()) {
        (Some(mut statement), 0) => materialized.mark(&mut statement).map(|()| statement),
        (Some(_), others) => {
            Err(invalid_query(format!("a query must be one statement, but this text has {}", others + 1)))
        }
        (None, _) => Err(invalid_query("the query is empty")),
    }
}

/// Parses an expression that the engine generated.
pub(super) fn parse_expr(sql: &str) -> Result<Expr> {
    Ok(Parser::new(&LogholdDialect).try_with_sql(sql)?.parse_expr()?)
}

/// Parses a `SELECT` that the engine generated.
pub(super) fn parse_select(sql: &str) -> Result<Select> {
    Ok(Parser::new(&LogholdDialect).try_with_sql(sql)?.parse_select()?)
}

/// Parses an expression template, and substitutes `arguments` for `$1`, `$2` and so on.
pub(super) fn fill_template(sql: &str, arguments: &[&Expr]) -> Result<Expr> {
    let mut expr = parse_expr(sql)?;
    rewrite_exprs(&mut expr, |node| {
        if let Expr::Value(value) = node
            && let Value::Placeholder(placeholder) = &value.value
            && let Some((_, argument)) =
                (1..).zip(arguments).find(|(number, _)| *placeholder == format!("${number}"))
        {
            *node = (*argument).clone();
        }
        Ok(())
    })?;
    Ok(expr)
}
