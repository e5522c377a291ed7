//! Starts queries, and reads their results for as long as one message of the client needs them.

use pgwire::messages::data::NoData;
use pgwire::messages::response::CommandComplete;
use query_wire::{LOCAL_PREFIX, PostgresAction, PostgresRequest, Protocol, Query};

use super::Connection;
use super::cursors::Fetching;
use crate::error::SqlError;
use crate::prepared::{Binding, PortalState, Statement};
use crate::request::{Request, ResultId};
use crate::result::{QueryResult, RowCount, Shape};
use crate::sql::{Assignment, Route, Scope};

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
    /// A `Parse` that was not followed by the statement's execution, or a `Bind` that needs the types of its parameters.
    Check(String),
    DescribeStatement(String),
    /// `Describe` of a statement that declares a cursor, and so returns no rows itself.
    DescribeParameters(String),
    DescribePortal(String),
    Execute(String, RowCount),
    Query(RowCount),
    /// A `DECLARE` of this cursor.
    Declare(String),
    Fetch(Fetching),
}

impl Goal {
    /// Returns whether the engine only plans the statement.
    fn is_description(&self) -> bool {
        matches!(self, Goal::Check(_) | Goal::DescribeStatement(_) | Goal::DescribeParameters(_))
    }

    /// Returns the portal that keeps the rest of the result.
    fn portal(&self) -> Option<&str> {
        match self {
            Goal::DescribePortal(name) | Goal::Execute(name, _) | Goal::Declare(name) => Some(name),
            Goal::Fetch(fetching) => Some(&fetching.cursor),
            _ => None,
        }
    }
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
        let query = self.query_for(statement, action);
        self.start(query)
    }

    pub(super) fn query_for(&self, statement: &Statement, action: PostgresAction) -> Query {
        let sql = statement.sql().to_owned();
        let request = PostgresRequest {
            session: self.session.for_engine(self.options.key.process_id, self.prepared.cursors()),
            parameter_types: statement.parameter_types.clone(),
            declared_types: statement.declared_types.clone(),
            action,
            described_query: self.described_queries.copied_by(&sql),
        };
        Query { sql, protocol: Protocol::Postgres(Box::new(request)) }
    }

    pub(super) fn start(&mut self, query: Query) -> QueryResult {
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
            if let Some(name) = run.goal.portal()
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
        let Run { statement, result, goal } = run;
        if goal.is_description() {
            let Some((parameters, shape)) = result.read_description()? else { return Ok(false) };
            self.acknowledge_unchecked();
            if let Goal::DescribeStatement(name) | Goal::DescribeParameters(name) = &*goal {
                self.output.send(&parameters);
                if matches!(goal, Goal::DescribeStatement(_)) {
                    self.describe(statement, &shape);
                } else {
                    self.output.send(&NoData::new());
                }
                self.prepared.set_description(name, parameters.types, shape.columns());
            } else if let Goal::Check(name) = goal {
                self.prepared.set_checked_types(name, parameters.types);
            }
            return Ok(true);
        }

        if result.shape().is_none() {
            let Some(shape) = result.read_shape()? else { return Ok(false) };
            self.acknowledge_unchecked();
            self.accept_shape(statement, goal, shape)?;
        }

        match goal {
            Goal::Execute(_, rows) | Goal::Query(rows) => {
                self.apply_changed_settings(result)?;
                return result.send_rows(rows, &mut self.output);
            }
            Goal::Fetch(fetching) => {
                self.apply_changed_settings(result)?;
                return self.continue_fetch(fetching, result);
            }
            Goal::Declare(_) => self.output.send(&CommandComplete::new("DECLARE CURSOR".to_owned())),
            _ if let Some(shape) = result.shape() => self.describe(statement, shape),
            _ => {}
        }
        Ok(true)
    }

    fn accept_shape(&mut self, statement: &Statement, goal: &Goal, shape: &Shape) -> Result<(), SqlError> {
        match goal {
            Goal::DescribePortal(name) => {
                let columns = shape.columns();
                self.prepared.announce_columns(name, &columns);
                return self.prepared.ensure_columns(name, &columns);
            }
            Goal::Execute(name, _) => return self.prepared.ensure_columns(name, &shape.columns()),
            // A portal that `Bind` has made may have been described before its query started.
            Goal::Fetch(fetching) => return self.prepared.ensure_columns(&fetching.cursor, &shape.columns()),
            Goal::Query(_) if matches!(shape, Shape::Rows(_)) => self.describe(statement, shape),
            _ => {}
        }
        Ok(())
    }

    /// Sends a `RowDescription`, or `NoData`.
    fn describe(&mut self, statement: &Statement, shape: &Shape) {
        shape.describe(&mut self.output);
        if matches!(shape, Shape::Rows(_)) {
            self.described_queries.add(statement.sql(), shape);
        }
    }

    fn apply_changed_settings(&mut self, result: &mut QueryResult) -> Result<(), SqlError> {
        for setting in std::mem::take(&mut result.changed_settings) {
            let (scope, name) = match setting.name.strip_prefix(LOCAL_PREFIX) {
                Some(name) => (Scope::Transaction, name.to_owned()),
                None => (Scope::Session, setting.name),
            };
            let assignment = Assignment { name, values: vec![setting.value], is_verbatim: true };
            self.session.set(scope, &[assignment], &mut self.output)?;
        }
        Ok(())
    }

    pub(super) fn fail_run(&mut self, error: &SqlError) {
        let Some(run) = self.run.take() else { return };
        self.drop_result(run.result.id);
        if error.is_about_statement() || run.goal.is_description() {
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
