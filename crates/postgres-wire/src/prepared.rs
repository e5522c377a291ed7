//! The prepared statements and portals of a connection.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use query_wire::{PostgresCursor, PostgresParameter, Query, QueryError, ValueFormat};

use crate::error::{PROGRAM_LIMIT_EXCEEDED, SqlError};
use crate::request::ResultId;
use crate::result::{Column, QueryResult};
use crate::sql::{CursorOptions, Declare, Route, Span};

/// Twice the size of the largest statement cache that a common driver has by default.
const STATEMENTS_MAX: usize = 1024;

/// Each portal may have a half-read result, which the server has to buffer.
const PORTALS_MAX: usize = 64;

/// The limit for the texts and parameters of all statements and portals together.
const PREPARED_BYTES_MAX: usize = 16 << 20;

/// How the names of psycopg's statements begin. It prepares frequent queries unasked and never again, so an error would be
/// permanent. It needs none, because it reads each result by its own description.
const PSYCOPG_PREFIX: &str = "_pg3_";

/// The type `unknown`, with which a client leaves a type open, as with 0.
const UNKNOWN_OID: u32 = 705;

/// One SQL statement of a `Parse` or `Query` message.
#[derive(Clone, Debug)]
pub(crate) struct Statement {
    /// The message's whole text, to which error positions refer. Its address identifies a prepared statement.
    pub(crate) text: Arc<str>,
    pub(crate) span: Span,
    /// The types that the client has declared, and after `Describe` also the inferred ones.
    pub(crate) parameter_types: Vec<u32>,
    pub(crate) declared_types: Vec<u32>,
    /// The types that the engine inferred when it checked the statement, which the client has not been told.
    checked_types: Option<Vec<u32>>,
    /// The columns that the client has been told. It may read later results by them, so a change must not go unnoticed.
    known_columns: Option<Vec<Column>>,
}

/// A statement with values for its parameters.
#[derive(Debug)]
pub(crate) struct Portal {
    statement_name: String,
    /// A copy, because a portal outlives the statement's name.
    pub(crate) statement: Statement,
    pub(crate) state: PortalState,
    pub(crate) options: CursorOptions,
    /// The query of a cursor that has not been fetched from, which may have to start again in other formats.
    pub(crate) unread_query: Option<Query>,
    /// For a cursor, the settings with which its rows are printed.
    pub(crate) output_formats: Option<String>,
    /// How many portals the connection had created before it.
    number: u64,
    size_bytes: usize,
}

#[derive(Debug)]
pub(crate) enum PortalState {
    Bound(Binding),
    Open(QueryResult),
    /// It is a `FETCH` that has yet to send these rows of its cursor, counted from 0, in these formats.
    Fetching(Range<u64>, Vec<ValueFormat>),
    /// The rest of its result is lost, for this reason.
    Discarded(QueryError),
    /// It is running, has failed, or was a command without rows.
    Used,
}

/// The values and formats of a `Bind` message.
#[derive(Debug, Default)]
pub(crate) struct Binding {
    pub(crate) parameters: Vec<PostgresParameter>,
    pub(crate) result_formats: Vec<ValueFormat>,
}

#[derive(Debug, Default)]
pub(crate) struct Prepared {
    statements: BTreeMap<String, Statement>,
    /// The size of all `statements`.
    statement_bytes: usize,
    portals: BTreeMap<String, Portal>,
    pub(crate) portals_created: u64,
}

impl Statement {
    pub(crate) fn new(text: Arc<str>, span: Span, parameter_types: Vec<u32>) -> Statement {
        let declared_types = parameter_types.clone();
        Statement { text, span, parameter_types, declared_types, checked_types: None, known_columns: None }
    }

    pub(crate) fn sql(&self) -> &str {
        &self.text[self.span.start..self.span.end]
    }

    pub(crate) fn route(&self) -> Result<Route, SqlError> {
        Route::of(&self.text, self.span)
    }

    /// Returns the query of this statement, which declares a cursor.
    pub(crate) fn query_of(&self, declare: &Declare) -> Statement {
        let span = Span { start: declare.query_start, ..self.span };
        Statement { span, known_columns: None, ..self.clone() }
    }

    /// Returns the positions of the values that cannot be decoded until their type is inferred.
    fn untyped_values(&self, parameters: &[PostgresParameter]) -> Vec<usize> {
        let is_untyped = |(index, parameter): &(usize, &PostgresParameter)| {
            parameter.format == ValueFormat::Binary
                && parameter.value.is_some()
                && matches!(self.parameter_types.get(*index), None | Some(&(0 | UNKNOWN_OID)))
        };
        parameters
            .iter()
            .take(self.parameter_count())
            .enumerate()
            .filter(is_untyped)
            .map(|(index, _)| index)
            .collect()
    }

    /// Returns whether it must be checked before it can take these values.
    pub(crate) fn needs_types(&self, parameters: &[PostgresParameter]) -> bool {
        self.checked_types.is_none() && !self.untyped_values(parameters).is_empty()
    }

    /// Gives each binary value without a type the one that it had in the check. Inferred anew after a schema change, the
    /// type would give the same bytes another meaning.
    pub(crate) fn assign_types(&mut self, parameters: &[PostgresParameter]) {
        for index in self.untyped_values(parameters) {
            self.parameter_types.resize(self.parameter_count(), 0);
            let checked = self.checked_types.as_ref().and_then(|types| types.get(index));
            if let (Some(oid), Some(checked)) = (self.parameter_types.get_mut(index), checked) {
                *oid = *checked;
            }
        }
    }

    pub(crate) fn parameter_count(&self) -> usize {
        self.parameter_types.len().max(usize::from(self.span.highest_parameter))
    }

    /// Converts the engine's error, whose position is a line and a column in this statement.
    pub(crate) fn locate(&self, error: QueryError) -> SqlError {
        let Some((line, column)) = error.place else { return error.into() };
        let count_before = |number: u64| usize::try_from(number.saturating_sub(1)).unwrap_or(usize::MAX);
        let sql = self.sql();
        let line_start: usize = sql.split_inclusive('\n').take(count_before(line)).map(str::len).sum();
        let in_line: usize = sql[line_start..].chars().take(count_before(column)).map(char::len_utf8).sum();
        SqlError::from(error).at(&self.text, self.span.start + line_start + in_line)
    }

    fn size_bytes(&self) -> usize {
        let column_bytes = self.known_columns.as_deref().map_or(0, size_of_val);
        let type_count = self.parameter_count()
            + self.declared_types.len()
            + self.checked_types.as_ref().map_or(0, Vec::len);
        size_of::<Statement>() + self.text.len() + size_of::<u32>() * type_count + column_bytes
    }
}

impl Portal {
    /// Returns whether the connection created it after its first `count` portals.
    pub(crate) fn is_after(&self, count: u64) -> bool {
        self.number >= count
    }

    fn held_bytes(&self) -> usize {
        self.size_bytes + self.unread_query.as_ref().map_or(0, Query::size_bytes)
    }
}

impl Prepared {
    pub(crate) fn add_statement(&mut self, name: &str, statement: Statement) -> Result<(), SqlError> {
        if self.statements.contains_key(name) {
            return Err(SqlError::new("42P05", format!("prepared statement \"{name}\" already exists")));
        }
        // The unnamed statement is exempt, so that a client at the limit can still send DEALLOCATE.
        if !name.is_empty() {
            if self.statements.len() - usize::from(self.statements.contains_key("")) >= STATEMENTS_MAX {
                return Err(limit_error(&format!("{STATEMENTS_MAX} prepared statements")));
            }
            self.ensure_space(name.len() + statement.size_bytes())?;
        }
        self.statements.insert(name.to_owned(), statement);
        self.count_statement_bytes();
        Ok(())
    }

    pub(crate) fn statement(&self, name: &str) -> Result<&Statement, SqlError> {
        let missing = || SqlError::new("26000", format!("prepared statement \"{name}\" does not exist"));
        self.statements.get(name).ok_or_else(missing)
    }

    /// Records the response to `Describe` of a statement. The client encodes parameters by these types from now on.
    pub(crate) fn set_description(&mut self, name: &str, parameter_types: Vec<u32>, columns: Vec<Column>) {
        if let Some(statement) = self.statements.get_mut(name) {
            statement.parameter_types = parameter_types;
            statement.known_columns = Some(columns);
            self.count_statement_bytes();
        }
    }

    pub(crate) fn set_checked_types(&mut self, name: &str, types: Vec<u32>) {
        if let Some(statement) = self.statements.get_mut(name) {
            statement.checked_types = Some(types);
            self.count_statement_bytes();
        }
    }

    pub(crate) fn remove_statement(&mut self, name: &str) {
        if self.statements.remove(name).is_some() {
            self.count_statement_bytes();
        }
    }

    pub(crate) fn remove_named_statements(&mut self) {
        self.statements.retain(|name, _| name.is_empty());
        self.count_statement_bytes();
    }

    pub(crate) fn add_portal(
        &mut self,
        name: &str,
        statement_name: &str,
        statement: Statement,
        binding: Binding,
    ) -> Result<&mut Portal, SqlError> {
        if self.portals.contains_key(name) {
            return Err(SqlError::new("42P03", format!("cursor \"{name}\" already exists")));
        }

        let values = binding.parameters.iter().filter_map(|parameter| parameter.value.as_ref());
        let size_bytes = size_of::<Portal>()
            + name.len()
            + statement_name.len()
            + statement.size_bytes()
            + values.map(Vec::len).sum::<usize>()
            + size_of_val(binding.parameters.as_slice())
            + binding.result_formats.len();
        // The unnamed portal is exempt, so that a client at the limit can still end its transaction.
        if !name.is_empty() {
            if self.portals.len() - usize::from(self.portals.contains_key("")) >= PORTALS_MAX {
                return Err(limit_error(&format!("{PORTALS_MAX} open portals")));
            }
            self.ensure_space(size_bytes)?;
        }

        let statement_name = statement_name.to_owned();
        let portal = Portal {
            statement_name,
            statement,
            state: PortalState::Bound(binding),
            options: CursorOptions::default(),
            unread_query: None,
            output_formats: None,
            number: self.portals_created,
            size_bytes,
        };
        self.portals_created += 1;
        Ok(self.portals.entry(name.to_owned()).or_insert(portal))
    }

    pub(crate) fn portal(&mut self, name: &str) -> Result<&mut Portal, SqlError> {
        let missing = || SqlError::new("34000", format!("portal \"{name}\" does not exist"));
        self.portals.get_mut(name).ok_or_else(missing)
    }

    pub(crate) fn remove_portal(&mut self, name: &str) -> Option<Portal> {
        self.portals.remove(name)
    }

    pub(crate) fn remove_portals(&mut self, is_removed: impl Fn(&Portal) -> bool) -> Vec<Portal> {
        self.portals.extract_if(.., |_, portal| is_removed(portal)).map(|(_, portal)| portal).collect()
    }

    /// Returns the named portals.
    pub(crate) fn cursors(&self) -> Vec<PostgresCursor> {
        let cursor = |(name, portal): (&String, &Portal)| {
            let CursorOptions { is_holdable, is_binary } = portal.options;
            PostgresCursor { name: name.clone(), is_holdable, is_binary }
        };
        self.portals.iter().filter(|(name, _)| !name.is_empty()).map(cursor).collect()
    }

    /// Records the columns that `Describe` of a portal is about to report. As in `PostgreSQL`, the first ones hold for all
    /// executions of its statement: `DBD::Pg` sends `Describe` each time, but decodes rows by the first response.
    pub(crate) fn announce_columns(&mut self, portal_name: &str, columns: &[Column]) {
        let is_psycopg =
            self.portals.get(portal_name).is_some_and(|it| it.statement_name.starts_with(PSYCOPG_PREFIX));
        if let Some(known) = self.known_columns(portal_name)
            && (known.is_none() || is_psycopg)
        {
            *known = Some(columns.to_vec());
            self.count_statement_bytes();
        }
    }

    /// Fails if the client expects other columns from a portal. Drivers recognize the error, and prepare again.
    pub(crate) fn ensure_columns(&mut self, portal_name: &str, columns: &[Column]) -> Result<(), SqlError> {
        match self.known_columns(portal_name) {
            Some(Some(known)) if known != columns => Err(SqlError::stale_statement()),
            _ => Ok(()),
        }
    }

    /// Prefers the original statement to the portal's copy, because it may have been described after `Bind`.
    fn known_columns(&mut self, portal_name: &str) -> Option<&mut Option<Vec<Column>>> {
        let portal = self.portals.get_mut(portal_name)?;
        match self.statements.get_mut(&portal.statement_name) {
            Some(original)
                if Arc::ptr_eq(&original.text, &portal.statement.text)
                    && original.span == portal.statement.span =>
            {
                Some(&mut original.known_columns)
            }
            _ => Some(&mut portal.statement.known_columns),
        }
    }

    /// Discards the results of all portals, and returns their ids.
    pub(crate) fn discard_results(&mut self, error: &QueryError) -> Vec<Option<ResultId>> {
        let mut ids = Vec::new();
        for portal in self.portals.values_mut() {
            if let PortalState::Open(result) = &portal.state {
                ids.push(result.id);
                portal.state = PortalState::Discarded(error.clone());
            }
        }
        ids
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.size_bytes() + self.result_bytes()
    }

    pub(crate) fn result_bytes(&self) -> usize {
        let result_bytes = self.portals.values().map(|portal| match &portal.state {
            PortalState::Open(result) => result.held_bytes(),
            _ => 0,
        });
        result_bytes.sum()
    }

    fn size_bytes(&self) -> usize {
        self.statement_bytes + self.portals.values().map(Portal::held_bytes).sum::<usize>()
    }

    fn count_statement_bytes(&mut self) {
        let sizes = self.statements.iter().map(|(name, statement)| name.len() + statement.size_bytes());
        self.statement_bytes = sizes.sum();
    }

    fn ensure_space(&self, more_bytes: usize) -> Result<(), SqlError> {
        if self.size_bytes() + more_bytes > PREPARED_BYTES_MAX {
            let limit = format!("{} MiB of prepared statements and portals", PREPARED_BYTES_MAX >> 20);
            return Err(limit_error(&limit));
        }
        Ok(())
    }
}

fn limit_error(limit: &str) -> SqlError {
    SqlError::new(PROGRAM_LIMIT_EXCEEDED, format!("a connection may have at most {limit}"))
        .hint("close those that are no longer needed")
}
