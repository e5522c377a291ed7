//! The little that the server understands of SQL: where statements end, and the utility commands.

mod command;
mod lexer;
mod parser;

pub(crate) use command::{Assignment, Chain, Command, Route, Scope};
pub(crate) use lexer::{Span, count_statements, next_statement};
