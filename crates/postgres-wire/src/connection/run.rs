//! Starts queries, and reads their results for as long as one message of the client needs them.

use query_wire::{PostgresAction, PostgresRequest, Protocol, Query};

use super::Connection;
use crate::error::SqlError;
use crate::prepared::{Binding, PortalState, Statement};
use crate::request::{Request, ResultId};
use crate::result::{QueryResult, RowCount, Shape};
use crate::sql::Route;

/// A result that is being read.
#[derive(Debug)]
pub(super) struct Run {
    pub(super) statement: Statement,
    pub(super) result: QueryResult,
    goal: Goal,
}

/// The message that a result is read for, with the name of its statement or portal.
#[derive(Debug)]
pub(super) enum Goal {
    /// A `Parse` that was not followed by the statement's execution.
    Check,
    DescribeStatement(String),
    DescribePortal(String),
    Execute(String, RowCount),
    Query(RowCount),
}

impl Connection {
    pub(super) fn open_result(
        &mut self,
        statement: &Statement,
        route: &Route,
        binding: Binding,
    ) -> Result<QueryResult, SqlError> {
        let Binding { parameters, result_formats } = binding;
        if let Route::Show(setting) = route {
            return self.session.show(setting.as_deref(), &result_formats).map(QueryResult::complete);
        }
        Ok(self.start_query(statement, PostgresAction::Execute { parameters, result_formats }))
    }

    pub(super) fn start_query(&mut self, statement: &Statement, action: PostgresAction) -> QueryResult {
        let request = PostgresRequest {
            session: self.session.for_engine(self.options.key.process_id),
            parameter_types: statement.parameter_types.clone(),
            declared_types: statement.declared_types.clone(),
            action,
        };
        let query =
            Query { sql: statement.sql().to_owned(), protocol: Protocol::Postgres(Box::new(request)) };
        self.results_started += 1;
        let result = ResultId(self.results_started);
        self.activate(result);
        self.requests.push_back(Request::Start { result, query, timeout: self.session.statement_timeout() });
        QueryResult::pending(result)
    }

    pub(super) fn start_run(&mut self, statement: Statement, result: QueryResult, goal: Goal) {
        // The driver learns of each fetch, even if the rows that have arrived are enough for it.
        if let Some(id) = result.id.filter(|id| self.active_result != Some(*id)) {
            self.activate(id);
            self.requests
                .push_back(Request::Resume { result: id, timeout: self.session.statement_timeout() });
        }
        self.run = Some(Run { statement, result, goal });
    }

    /// Sends what has arrived of the result, or requests more.
    pub(super) fn continue_run(&mut self) -> Option<Request> {
        let mut run = self.run.take()?;
        let progress = self.send_result(&mut run);
        if matches!(progress, Ok(true)) {
            if let Goal::DescribePortal(name) | Goal::Execute(name, _) = &run.goal
                && let Ok(portal) = self.prepared.portal(name)
            {
                portal.state = PortalState::Open(run.result);
            }
            return None;
        }
        let id = run.result.id;
        self.run = Some(run);
        if let Err(error) = progress {
            self.fail_run(&error);
            return None;
        }
        let result = id.expect("a result that has ended needs no further piece");
        // The rows that were just added may have filled the output.
        Some(self.output.take_due().map_or(Request::Fetch(result), Request::Write))
    }

    /// Returns whether the goal is reached.
    fn send_result(&mut self, run: &mut Run) -> Result<bool, SqlError> {
        let Run { result, goal, .. } = run;
        if matches!(goal, Goal::Check | Goal::DescribeStatement(_)) {
            let Some((parameters, shape)) = result.read_description()? else { return Ok(false) };
            self.acknowledge_unchecked();
            if let Goal::DescribeStatement(name) = goal {
                self.output.send(&parameters);
                shape.describe(&mut self.output);
                self.prepared.set_description(name, parameters.types, shape.column_types());
            }
            return Ok(true);
        }
        if result.shape().is_none() {
            let Some(shape) = result.read_shape()? else { return Ok(false) };
            self.acknowledge_unchecked();
            self.accept_shape(goal, shape)?;
        }
        if let Goal::Execute(_, rows) | Goal::Query(rows) = goal {
            return result.send_rows(rows, &mut self.output);
        }
        if let Some(shape) = result.shape() {
            shape.describe(&mut self.output);
        }
        Ok(true)
    }

    fn accept_shape(&mut self, goal: &Goal, shape: &Shape) -> Result<(), SqlError> {
        match (goal, shape) {
            (Goal::DescribePortal(name), _) => {
                let types = shape.column_types();
                self.prepared.announce_columns(name, &types);
                self.prepared.ensure_columns(name, &types)
            }
            (Goal::Execute(name, _), _) => self.prepared.ensure_columns(name, &shape.column_types()),
            (_, Shape::Rows(columns)) => {
                self.output.send(columns);
                Ok(())
            }
            (_, Shape::Copy) => Ok(()),
        }
    }

    pub(super) fn fail_run(&mut self, error: &SqlError) {
        let Some(run) = self.run.take() else { return };
        self.drop_result(run.result.id);
        if error.is_about_statement() || matches!(run.goal, Goal::Check | Goal::DescribeStatement(_)) {
            self.reject_unchecked();
        }
        self.fail(error);
    }

    /// Tells the driver to drop a result, unless it has ended and so was dropped before.
    pub(super) fn drop_result(&mut self, id: Option<ResultId>) {
        let Some(id) = id else { return };
        self.active_result.take_if(|active| *active == id);
        self.requests.push_back(Request::Drop(id));
    }

    /// Suspends the previous result first. Otherwise a connection could wait for an engine that it holds itself.
    fn activate(&mut self, result: ResultId) {
        if let Some(previous) = self.active_result.replace(result) {
            self.requests.push_back(Request::Suspend(previous));
        }
    }
}
