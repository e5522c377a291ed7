//! Parses `DECLARE`, `FETCH` and `MOVE`, from the token after that word.

use super::command::{CursorOptions, Declare, Direction, Fetch};
use super::lexer::Kind;
use super::parser::Parser;
use crate::error::{SYNTAX_ERROR, SqlError};

/// The longest clauses before a cursor's query, and that query's first token. The rest is for the engine to read.
pub(super) const DECLARE_TOKENS_MAX: usize = 10;

/// `from` begins a query in Loghold's SQL.
const QUERY_STARTS: [&str; 6] = ["select", "with", "values", "table", "from", "("];

/// `SCROLL` is accepted, because drivers request it in case they need it. A `FETCH` that scrolls back is rejected.
pub(super) fn declare(parser: &mut Parser<'_>) -> Result<Declare, SqlError> {
    let cursor = parser.name()?;
    if cursor.is_empty() {
        return Err(SqlError::new(SYNTAX_ERROR, "the name of a cursor must not be empty"));
    }
    let mut options = CursorOptions::default();
    while !parser.accept("cursor") {
        if parser.accept("binary") {
            options.is_binary = true;
        } else if !parser.accept_any(&["asensitive", "insensitive", "scroll", "no scroll"]) {
            return Err(parser.syntax_error());
        }
    }
    if !parser.accept("without hold") {
        options.is_holdable = parser.accept("with hold");
    }
    parser.require("for")?;
    match parser.tokens.last() {
        Some(first) if QUERY_STARTS.iter().any(|start| parser.is_at(start)) => {
            Ok(Declare { cursor, options, query_start: first.start })
        }
        _ => Err(parser.syntax_error()),
    }
}

pub(super) fn fetch(parser: &mut Parser<'_>) -> Result<Fetch, SqlError> {
    // The last word is the cursor, even if it is a keyword such as `next`.
    let direction = if parser.tokens.len() > 1 { direction(parser)? } else { Direction::Forward(1) };
    parser.accept_any(&["from", "in"]);
    Ok(Fetch { cursor: parser.name()?, direction, is_move: false })
}

fn direction(parser: &mut Parser<'_>) -> Result<Direction, SqlError> {
    if parser.accept("next") {
        Ok(Direction::Forward(1))
    } else if parser.accept("first") {
        Ok(Direction::Absolute(1))
    } else if parser.accept_any(&["prior", "last"]) {
        Ok(Direction::Backward)
    } else if parser.accept("absolute") {
        number(parser, Direction::Absolute)
    } else if parser.accept("relative") {
        number(parser, Direction::Relative)
    } else if parser.accept("backward") {
        count(parser).map(|_| Direction::Backward)
    } else {
        parser.accept("forward");
        count(parser)
    }
}

/// Parses `ALL`, a number, or nothing, which means one row.
fn count(parser: &mut Parser<'_>) -> Result<Direction, SqlError> {
    if parser.accept("all") {
        return Ok(Direction::Forward(u64::MAX));
    }
    match parser.tokens.last() {
        Some(next) if matches!(next.kind, Kind::Word | Kind::QuotedName) => Ok(Direction::Forward(1)),
        _ => number(parser, Direction::Forward),
    }
}

fn number(parser: &mut Parser<'_>, forward: fn(u64) -> Direction) -> Result<Direction, SqlError> {
    let is_negative = parser.accept("-");
    if !is_negative {
        parser.accept("+");
    }
    let not_an_integer = parser.syntax_error();
    let number = parser.take(&[Kind::Number])?.parse().map_err(|_| not_an_integer)?;
    Ok(if is_negative && number > 0 { Direction::Backward } else { forward(number) })
}
