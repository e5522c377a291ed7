//! The simple query protocol: a `Query` message with any number of statements.

use std::sync::Arc;

use pgwire::messages::response::EmptyQueryResponse;

use super::Connection;
use super::run::Goal;
use crate::error::SqlError;
use crate::prepared::{Binding, Statement};
use crate::result::RowCount;
use crate::sql::{Route, count_statements, next_statement};

/// The text of a `Query` message, and how far it has been executed.
#[derive(Debug)]
pub(super) struct Batch {
    text: Arc<str>,
    offset: usize,
    has_several_statements: bool,
}

impl Batch {
    pub(super) fn held_bytes(&self) -> usize {
        self.text.len()
    }
}

impl Connection {
    /// Returns whether the running statement is one of several in a message. They count as a transaction block for
    /// `SET LOCAL` and `DECLARE`.
    pub(super) fn is_in_batch(&self) -> bool {
        self.batch.as_ref().is_some_and(|batch| batch.has_several_statements)
    }

    pub(super) fn start_batch(&mut self, text: String) -> Result<(), SqlError> {
        self.prepared.remove_statement("");
        self.drop_portal("");
        self.session.ensure_readable(&text)?;
        let count = count_statements(&text)?;
        if count == 0 {
            self.output.send(&EmptyQueryResponse::new());
        }
        self.batch = Some(Batch { text: text.into(), offset: 0, has_several_statements: count > 1 });
        Ok(())
    }

    /// Starts the next statement, or ends the batch.
    pub(super) fn continue_batch(&mut self) -> Result<(), SqlError> {
        let Some(batch) = &mut self.batch else { return Ok(()) };
        let Some(span) = next_statement(&batch.text, batch.offset)? else {
            self.batch = None;
            self.sync();
            return Ok(());
        };
        batch.offset = span.end;
        let statement = Statement::new(Arc::clone(&batch.text), span, Vec::new());
        let route = statement.route()?;
        self.session.ensure_allowed(&route)?;
        match route {
            Route::Command(command) => return self.run_command(command),
            Route::Declare(declare) => return self.declare(&statement, declare, Vec::new()),
            Route::Fetch(fetch) => return self.fetch_in_batch(fetch),
            Route::Engine | Route::Show(_) => {}
        }
        let result = self.open_result(&statement, &route, Binding::default())?;
        self.start_run(statement, result, Goal::Query(RowCount::default()));
        Ok(())
    }
}
