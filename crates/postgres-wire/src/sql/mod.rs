//! The little that the server understands of SQL: where statements end, and the utility commands.

mod command;
mod cursors;
mod lexer;
mod parser;

pub(crate) use command::{
    Assignment, Chain, Command, CursorOptions, Declare, Direction, Fetch, Route, Scope,
};
pub(crate) use lexer::{Span, copied_queries, count_statements, next_statement};
