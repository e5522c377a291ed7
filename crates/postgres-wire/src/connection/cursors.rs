//! SQL cursors. `DECLARE` binds a portal and starts its query, and `FETCH` executes that portal with a row limit.
//!
//! The engine encodes the rows, so a cursor has one set of formats. Only the first `FETCH` tells which the client wants.
//! If they are not those of the declaration, the query starts again.

use std::ops::Range;

use pgwire::messages::extendedquery::PortalSuspended;
use pgwire::messages::response::CommandComplete;
use query_wire::{PostgresAction, PostgresParameter, Protocol, ValueFormat};

use super::Connection;
use super::extended::cannot_run;
use super::run::Goal;
use crate::error::{FEATURE_NOT_SUPPORTED, SqlError};
use crate::prepared::{Binding, Portal, PortalState, Statement};
use crate::result::{Column, QueryResult, RowCount, Shape};
use crate::sql::{CursorOptions, Declare, Direction, Fetch, Route};

/// The progress of a `FETCH` or a `MOVE`.
#[derive(Debug)]
pub(super) struct Fetching {
    pub(super) cursor: String,
    is_move: bool,
    /// The portal of the `FETCH` itself, which the simple protocol lacks.
    portal: Option<String>,
    formats: Vec<ValueFormat>,
    /// The cursor's rows that it covers, counted from 0.
    rows: Range<u64>,
    /// The part of them that this message reads.
    count: RowCount,
    /// The columns of a cursor whose query has started again, which must not have changed.
    earlier_columns: Option<Vec<Column>>,
    has_checked_columns: bool,
}

impl Connection {
    pub(super) fn declare(
        &mut self,
        statement: &Statement,
        declare: Declare,
        parameters: Vec<PostgresParameter>,
    ) -> Result<(), SqlError> {
        if !declare.options.is_holdable && !self.is_in_batch() {
            self.session.ensure_in_block("DECLARE CURSOR")?;
        }
        let statement = statement.query_of(&declare);
        let action = PostgresAction::Execute { parameters, result_formats: own_formats(declare.options) };
        let query = self.query_for(&statement, action);
        let portal = self.prepared.add_portal(&declare.cursor, "", statement.clone(), Binding::default())?;
        portal.state = PortalState::Used;
        portal.options = declare.options;
        portal.output_formats = Some(self.session.output_formats());
        portal.unread_query = Some(query.clone());
        let result = self.start(query);
        self.start_run(statement, result, Goal::Declare(declare.cursor));
        Ok(())
    }

    /// Returns what a `FETCH` would return now. As in `PostgreSQL`, it has no columns if its cursor does not exist.
    pub(super) fn shape_of(&mut self, fetch: &Fetch, formats: &[ValueFormat]) -> Result<Shape, SqlError> {
        match self.prepared.portal(&fetch.cursor).map(|cursor| &cursor.state) {
            _ if fetch.is_move => Ok(Shape::NoData),
            Ok(PortalState::Open(result)) if let Some(shape) = result.shape() => {
                Ok(Shape::Rows(shape.in_formats(formats)))
            }
            Ok(PortalState::Bound(_)) => {
                let message = "a FETCH cannot be described before its portal is";
                Err(SqlError::new(FEATURE_NOT_SUPPORTED, message).hint("describe or execute that portal"))
            }
            _ => Ok(Shape::NoData),
        }
    }

    pub(super) fn describe_fetch(&mut self, portal: &str, fetch: &Fetch) -> Result<(), SqlError> {
        let formats = match &self.prepared.portal(portal)?.state {
            PortalState::Bound(Binding { result_formats: formats, .. })
            | PortalState::Fetching(_, formats) => formats.clone(),
            _ => Vec::new(),
        };
        let shape = self.shape_of(fetch, &formats)?;
        if matches!(shape, Shape::Rows(_)) {
            self.prepared.announce_columns(portal, &shape.columns());
            self.prepared.ensure_columns(portal, &shape.columns())?;
        }
        shape.describe(&mut self.output);
        Ok(())
    }

    pub(super) fn fetch_in_batch(&mut self, fetch: Fetch) -> Result<(), SqlError> {
        let formats = own_formats(self.cursor(&fetch.cursor)?.options);
        let Some(rows) = self.claim_rows(&fetch)? else { return Ok(()) };
        self.start_fetch(Fetching::new(fetch, formats, rows))
    }

    /// A `FETCH` whose `Execute` has a row limit leaves the rest of its rows to the next one.
    pub(super) fn execute_fetch(
        &mut self,
        name: String,
        fetch: Fetch,
        limit: Option<u64>,
    ) -> Result<(), SqlError> {
        // A driver that prepares the statement again must find its cursor intact.
        if let Ok(shape @ Shape::Rows(_)) = self.shape_of(&fetch, &[]) {
            self.prepared.ensure_columns(&name, &shape.columns())?;
        }
        let (rows, formats) =
            match std::mem::replace(&mut self.prepared.portal(&name)?.state, PortalState::Used) {
                PortalState::Bound(binding) => (self.claim_rows(&fetch)?, binding.result_formats),
                PortalState::Fetching(rows, formats) => (Some(rows), formats),
                _ => return Err(cannot_run(&name)),
            };
        let Some(rows) = rows else { return Ok(()) };
        let mut fetching = Fetching { portal: Some(name), ..Fetching::new(fetch, formats, rows) };
        if let Some(limit) = limit.filter(|_| !fetching.is_move) {
            fetching.count.limit = fetching.count.limit.min(Some(limit));
        }
        self.start_fetch(fetching)
    }

    fn cursor(&mut self, name: &str) -> Result<&mut Portal, SqlError> {
        let missing = || SqlError::new("34000", format!("cursor \"{name}\" does not exist"));
        self.prepared.portal(name).ok().filter(|_| !name.is_empty()).ok_or_else(missing)
    }

    /// Returns the rows that a `FETCH` covers. `None` for a `MOVE` that stays where it is, whose response has been
    /// sent.
    fn claim_rows(&mut self, fetch: &Fetch) -> Result<Option<Range<u64>>, SqlError> {
        let (position, rows_read) = match &self.cursor(&fetch.cursor)?.state {
            PortalState::Open(result) => (result.position, result.rows_read),
            _ => (0, 0),
        };
        let is_on_row = position > 0 && position == rows_read;
        let ending_at = |number: u64| number - 1..number;
        Ok(Some(match fetch.direction {
            Direction::Forward(count @ 1..) => position..position.saturating_add(count),
            Direction::Relative(distance @ 1..) => ending_at(position.saturating_add(distance)),
            Direction::Absolute(number) if number > position => ending_at(number),
            Direction::Absolute(0) if position == 0 => position..position,
            Direction::Forward(0) | Direction::Relative(0) if !is_on_row => position..position,
            Direction::Forward(0) | Direction::Relative(0) if fetch.is_move => {
                self.output.send(&CommandComplete::new("MOVE 1".to_owned()));
                return Ok(None);
            }
            _ => return Err(only_forward()),
        }))
    }

    fn start_fetch(&mut self, mut fetching: Fetching) -> Result<(), SqlError> {
        let output_formats = self.session.output_formats();
        let cursor = self.cursor(&fetching.cursor)?;
        if !fetching.is_move
            && cursor.output_formats.as_ref().is_some_and(|declared| *declared != output_formats)
        {
            let message = "a setting for the format of values has changed since the cursor was declared";
            return Err(
                SqlError::new(FEATURE_NOT_SUPPORTED, message).hint("declare the cursor after the SET")
            );
        }
        let route = cursor.statement.route()?;
        if !matches!(route, Route::Engine | Route::Show(_)) {
            return Err(cannot_run(&fetching.cursor));
        }

        let unread_query = cursor.unread_query.take();
        match &mut cursor.state {
            PortalState::Open(result) if result.rows_read > fetching.rows.start => return Err(only_forward()),
            _ if fetching.is_move => {}
            PortalState::Bound(binding) => binding.result_formats.clone_from(&fetching.formats),
            PortalState::Open(result)
                if let Some(shape) = result.shape().filter(|shape| !shape.has_formats(&fetching.formats)) =>
            {
                let Some(mut query) = unread_query.filter(|_| result.rows_read == 0) else {
                    let message =
                        "the rows of a cursor cannot change their format after the first FETCH or MOVE";
                    return Err(SqlError::new(FEATURE_NOT_SUPPORTED, message).hint(
                        "fetch in one format, and before a MOVE, declare a BINARY cursor for the binary one",
                    ));
                };
                if let Protocol::Postgres(request) = &mut query.protocol
                    && let PostgresAction::Execute { result_formats, .. } = &mut request.action
                {
                    result_formats.clone_from(&fetching.formats);
                }
                fetching.earlier_columns = Some(shape.columns());
                let id = result.id;
                self.drop_result(id);
                let restarted = self.start(query);
                self.cursor(&fetching.cursor)?.state = PortalState::Open(restarted);
            }
            _ => {}
        }

        let (statement, result) = self.take_result(&fetching.cursor, &route)?;
        self.start_run(statement, result, Goal::Fetch(fetching));
        Ok(())
    }

    /// Sends the rows that have arrived. Returns whether the response is complete.
    pub(super) fn continue_fetch(
        &mut self,
        fetching: &mut Fetching,
        result: &mut QueryResult,
    ) -> Result<bool, SqlError> {
        if !std::mem::replace(&mut fetching.has_checked_columns, true) {
            self.check_columns(fetching, result.shape())?;
        }
        let Fetching { is_move, portal, formats, rows, count, .. } = fetching;
        let output = &mut self.output;
        let send = |bytes: &[u8]| {
            if !*is_move {
                output.forward(bytes);
            }
        };
        if !result.skip_to(rows.start)? || !result.take_rows(count, send)? {
            return Ok(false);
        }
        result.position = result.position.max(rows.end);
        let rest = rows.start.saturating_add(count.sent)..rows.end;
        let is_suspended = count.limit == Some(count.sent) && !rest.is_empty();
        if let Some(Ok(portal)) = portal.as_ref().map(|name| self.prepared.portal(name))
            && is_suspended
        {
            portal.state = PortalState::Fetching(rest, std::mem::take(formats));
            self.output.send(&PortalSuspended::new());
        } else {
            let command = if *is_move { "MOVE" } else { "FETCH" };
            self.output.send(&CommandComplete::new(format!("{command} {}", count.sent)));
        }
        Ok(true)
    }

    /// Compares a cursor's columns with those that the client knows, or else describes them.
    fn check_columns(&mut self, fetching: &Fetching, shape: Option<&Shape>) -> Result<(), SqlError> {
        let Some(shape @ Shape::Rows(_)) = shape else { return Err(cannot_run(&fetching.cursor)) };
        let columns = shape.columns();
        if fetching.earlier_columns.as_ref().is_some_and(|earlier| *earlier != columns) {
            let message = "the columns of the cursor's query have changed since it was declared";
            return Err(SqlError::new(FEATURE_NOT_SUPPORTED, message).hint("declare the cursor again"));
        }
        match &fetching.portal {
            _ if fetching.is_move => {}
            Some(portal) => self.prepared.ensure_columns(portal, &columns)?,
            None => shape.describe(&mut self.output),
        }
        Ok(())
    }
}

impl Fetching {
    fn new(Fetch { cursor, is_move, .. }: Fetch, formats: Vec<ValueFormat>, rows: Range<u64>) -> Fetching {
        let count = RowCount { limit: Some(rows.end - rows.start), sent: 0 };
        Fetching {
            cursor,
            is_move,
            portal: None,
            formats,
            rows,
            count,
            earlier_columns: None,
            has_checked_columns: false,
        }
    }
}

fn own_formats(options: CursorOptions) -> Vec<ValueFormat> {
    vec![if options.is_binary { ValueFormat::Binary } else { ValueFormat::Text }]
}

fn only_forward() -> SqlError {
    SqlError::new("55000", "cursor can only scan forward").hint("close the cursor, and declare it again")
}
