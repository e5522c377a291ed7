//! The extended query protocol: `Parse`, `Bind`, `Describe`, `Execute` and `Close`.

use pgwire::messages::data::{NoData, ParameterDescription};
use pgwire::messages::extendedquery::{Bind, BindComplete, CloseComplete, Execute, Parse, ParseComplete};
use query_wire::{PostgresAction, PostgresParameter, ValueFormat};

use super::Connection;
use super::run::Goal;
use crate::error::{INVALID_PARAMETER_VALUE, PROTOCOL_VIOLATION, SYNTAX_ERROR, SqlError};
use crate::frontend::Frontend;
use crate::prepared::{Binding, Portal, PortalState, Statement};
use crate::result::{QueryResult, RowCount};
use crate::sql::{Command, Route, count_statements, next_statement};

/// A statement that the engine has not seen yet.
///
/// Only the engine can tell whether a statement is valid, and most clients execute it at once. So `ParseComplete` and
/// `BindComplete` are withheld until that execution has started. If any other message comes first, the engine plans the
/// statement before that message is handled. Either way, an error takes the place of `ParseComplete`.
#[derive(Debug)]
pub(super) struct Unchecked {
    statement: String,
    portal: Option<String>,
    /// Whether the portal, which returns no rows, was described.
    is_described: bool,
}

impl Unchecked {
    fn is_continued_by(&self, message: &Frontend) -> bool {
        let portal = self.portal.as_deref();
        match message {
            Frontend::Bind(bind) => {
                portal.is_none() && bind.statement_name.as_deref().unwrap_or_default() == self.statement
            }
            Frontend::DescribeStatement(name) => *name == self.statement,
            Frontend::DescribePortal(name) => portal == Some(name.as_str()) && !self.is_described,
            Frontend::Execute(execute) => portal == Some(execute.name.as_deref().unwrap_or_default()),
            _ => false,
        }
    }
}

impl Connection {
    /// Starts the check of a statement, if the next message must wait for one. Returns whether it did.
    pub(super) fn check_statement_before(&mut self, message: Option<&Frontend>) -> bool {
        let name = match (&self.unchecked, message) {
            (Some(unchecked), _) if !message.is_some_and(|message| unchecked.is_continued_by(message)) => {
                unchecked.statement.clone()
            }
            (_, Some(Frontend::Bind(bind))) if self.needs_types(bind) => {
                bind.statement_name.clone().unwrap_or_default()
            }
            _ => return false,
        };
        let Ok(statement) = self.prepared.statement(&name).cloned() else { return false };
        let statement = match statement.route() {
            Ok(Route::Engine) => statement,
            Ok(Route::Declare(declare)) => statement.query_of(&declare),
            _ => return false,
        };
        let result = self.start_query(&statement, PostgresAction::Describe);
        self.start_run(statement, result, Goal::Check(name));
        true
    }

    /// Returns whether a message has binary values that have no type yet.
    fn needs_types(&self, bind: &Bind) -> bool {
        if !bind.parameter_format_codes.contains(&1) {
            return false;
        }
        let statement = self.prepared.statement(bind.statement_name.as_deref().unwrap_or_default());
        !self.session.has_failed()
            && statement
                .is_ok_and(|statement| statement.needs_types(&decode_parameters(bind).unwrap_or_default()))
    }

    /// Sends the withheld responses.
    pub(super) fn acknowledge_unchecked(&mut self) {
        let Some(unchecked) = self.unchecked.take() else { return };
        self.output.send(&ParseComplete::new());
        if unchecked.portal.is_some() {
            self.output.send(&BindComplete::new());
        }
        if unchecked.is_described {
            self.output.send(&NoData::new());
        }
    }

    /// Undoes the `Parse` and the `Bind` of the unchecked statement.
    pub(super) fn reject_unchecked(&mut self) {
        let Some(unchecked) = self.unchecked.take() else { return };
        self.prepared.remove_statement(&unchecked.statement);
        if let Some(portal) = unchecked.portal {
            self.drop_portal(&portal);
        }
    }

    pub(super) fn parse(&mut self, parse: Parse) -> Result<(), SqlError> {
        let name = parse.name.unwrap_or_default();
        if name.is_empty() {
            self.prepared.remove_statement("");
        }
        self.session.ensure_readable(&parse.query)?;
        if count_statements(&parse.query)? > 1 {
            return Err(SqlError::new(
                SYNTAX_ERROR,
                "cannot insert multiple commands into a prepared statement",
            ));
        }
        let span = next_statement(&parse.query, 0)?.unwrap_or_default();
        let statement = Statement::new(parse.query.into(), span, parse.type_oids);
        let route = statement.route()?;
        self.session.ensure_allowed(&route)?;
        self.prepared.add_statement(&name, statement)?;
        if matches!(route, Route::Engine | Route::Declare(_)) {
            self.unchecked = Some(Unchecked { statement: name, portal: None, is_described: false });
        } else {
            self.output.send(&ParseComplete::new());
        }
        Ok(())
    }

    pub(super) fn bind(&mut self, bind: Bind) -> Result<(), SqlError> {
        let statement_name = bind.statement_name.as_deref().unwrap_or_default();
        let mut statement = self.prepared.statement(statement_name)?.clone();
        let supplied = bind.parameters.len();
        let required = statement.parameter_count();
        if supplied != required {
            let message = format!(
                "bind message supplies {supplied} parameters, but prepared statement \"{statement_name}\" \
                 requires {required}"
            );
            return Err(SqlError::new(PROTOCOL_VIOLATION, message));
        }
        self.session.ensure_allowed(&statement.route()?)?;
        let binding = Binding {
            parameters: decode_parameters(&bind)?,
            result_formats: decode_formats(&bind.result_column_format_codes)?,
        };
        statement.assign_types(&binding.parameters);
        let name = bind.portal_name.unwrap_or_default();
        if name.is_empty() {
            self.drop_portal("");
        }
        self.prepared.add_portal(&name, statement_name, statement, binding)?;
        match &mut self.unchecked {
            Some(unchecked) => unchecked.portal = Some(name),
            None => self.output.send(&BindComplete::new()),
        }
        Ok(())
    }

    pub(super) fn describe_statement(&mut self, name: String) -> Result<(), SqlError> {
        let statement = self.prepared.statement(&name)?.clone();
        let route = statement.route()?;
        let parameters = ParameterDescription::new(statement.parameter_types.clone());

        match &route {
            Route::Command(_) => {
                self.output.send(&parameters);
                self.output.send(&NoData::new());
            }
            Route::Show(setting) => {
                self.session.ensure_allowed(&route)?;
                let mut result = QueryResult::complete(self.session.show(setting.as_deref(), &[])?);
                self.output.send(&parameters);
                if let Some(shape) = result.read_shape()? {
                    shape.describe(&mut self.output);
                }
            }
            Route::Engine => {
                self.session.ensure_allowed(&route)?;
                let result = self.start_query(&statement, PostgresAction::Describe);
                self.start_run(statement, result, Goal::DescribeStatement(name));
            }
            Route::Declare(declare) => {
                self.session.ensure_allowed(&route)?;
                let query = statement.query_of(declare);
                let result = self.start_query(&query, PostgresAction::Describe);
                self.start_run(query, result, Goal::DescribeParameters(name));
            }
            Route::Fetch(fetch) => {
                self.session.ensure_allowed(&route)?;
                let shape = self.shape_of(fetch, &[])?;
                self.output.send(&parameters);
                shape.describe(&mut self.output);
                self.prepared.set_description(&name, parameters.types, shape.columns());
            }
        }
        Ok(())
    }

    /// Starts the query and reads its first message, so that `Execute` needs no second run of the engine.
    pub(super) fn describe_portal(&mut self, name: String) -> Result<(), SqlError> {
        let route = self.prepared.portal(&name)?.statement.route()?;
        if matches!(route, Route::Command(_)) {
            self.output.send(&NoData::new());
            return Ok(());
        }
        self.session.ensure_allowed(&route)?;
        match &route {
            Route::Declare(_) => {
                self.describe_without_rows();
                return Ok(());
            }
            Route::Fetch(fetch) => return self.describe_fetch(&name, fetch),
            _ => {}
        }
        let (statement, result) = self.take_result(&name, &route)?;
        self.start_run(statement, result, Goal::DescribePortal(name));
        Ok(())
    }

    pub(super) fn execute(&mut self, execute: Execute) -> Result<(), SqlError> {
        let name = execute.name.unwrap_or_default();
        let portal = self.prepared.portal(&name)?;
        let route = portal.statement.route()?;
        self.session.ensure_allowed(&route)?;
        let limit = u64::try_from(execute.max_rows).ok().filter(|limit| *limit > 0);
        match route {
            Route::Command(command) => {
                let state = std::mem::replace(&mut portal.state, PortalState::Used);
                if matches!(state, PortalState::Used) && !matches!(command, Command::Empty) {
                    return Err(cannot_run(&name));
                }
                self.run_command(command)
            }
            Route::Declare(declare) => {
                let statement = portal.statement.clone();
                match std::mem::replace(&mut portal.state, PortalState::Used) {
                    PortalState::Bound(binding) => self.declare(&statement, declare, binding.parameters),
                    _ => Err(cannot_run(&name)),
                }
            }
            Route::Fetch(fetch) => self.execute_fetch(name, fetch, limit),
            Route::Engine | Route::Show(_) => {
                let (statement, result) = self.take_result(&name, &route)?;
                self.start_run(statement, result, Goal::Execute(name, RowCount { limit, sent: 0 }));
                Ok(())
            }
        }
    }

    /// Sends `NoData`, which must not overtake the withheld responses.
    fn describe_without_rows(&mut self) {
        match &mut self.unchecked {
            Some(unchecked) => unchecked.is_described = true,
            None => self.output.send(&NoData::new()),
        }
    }

    /// Moves a portal's result out of it for one run, and opens it if this is the first.
    pub(super) fn take_result(
        &mut self,
        name: &str,
        route: &Route,
    ) -> Result<(Statement, QueryResult), SqlError> {
        let portal = self.prepared.portal(name)?;
        let statement = portal.statement.clone();
        let result = match std::mem::replace(&mut portal.state, PortalState::Used) {
            PortalState::Bound(binding) => self.open_result(&statement, route, binding)?,
            PortalState::Open(result) => result,
            PortalState::Discarded(error) => return Err(error.into()),
            PortalState::Fetching(..) | PortalState::Used => return Err(cannot_run(name)),
        };
        Ok((statement, result))
    }

    pub(super) fn close_statement(&mut self, name: &str) {
        self.prepared.remove_statement(name);
        self.output.send(&CloseComplete::new());
    }

    pub(super) fn close_portal(&mut self, name: &str) {
        self.drop_portal(name);
        self.output.send(&CloseComplete::new());
    }

    pub(super) fn drop_portal(&mut self, name: &str) {
        if let Some(Portal { state: PortalState::Open(result), .. }) = self.prepared.remove_portal(name) {
            self.drop_result(result.id);
        }
    }

    /// Closes the portals at a commit, except for the cursors `WITH HOLD`.
    pub(super) fn commit_portals(&mut self) {
        self.drop_portals(|portal| !portal.options.is_holdable);
        self.committed_portals = self.prepared.portals_created;
    }

    /// Closes all but the connection's first `count` portals.
    pub(super) fn drop_portals_after(&mut self, count: u64) {
        self.drop_portals(|portal| portal.is_after(count));
    }

    fn drop_portals(&mut self, is_dropped: impl Fn(&Portal) -> bool) {
        for portal in self.prepared.remove_portals(is_dropped) {
            if let PortalState::Open(result) = portal.state {
                self.drop_result(result.id);
            }
        }
    }
}

pub(super) fn cannot_run(portal: &str) -> SqlError {
    SqlError::new("55000", format!("portal \"{portal}\" cannot be run"))
}

fn decode_parameters(bind: &Bind) -> Result<Vec<PostgresParameter>, SqlError> {
    let formats = decode_formats(&bind.parameter_format_codes)?;
    let format_count = formats.len();
    let count = bind.parameters.len();
    if format_count > 1 && format_count != count {
        let message = format!("bind message has {format_count} parameter formats but {count} parameters");
        return Err(SqlError::new(PROTOCOL_VIOLATION, message));
    }
    let mut parameters = Vec::with_capacity(count);
    for (index, value) in bind.parameters.iter().enumerate() {
        let format = formats.get(index).or(formats.first()).copied().unwrap_or(ValueFormat::Text);
        let value = value.as_deref();
        let is_invalid = |bytes: &[u8]| bytes.contains(&0) || std::str::from_utf8(bytes).is_err();
        if format == ValueFormat::Text && value.is_some_and(is_invalid) {
            return Err(SqlError::invalid_utf8());
        }
        parameters.push(PostgresParameter { format, value: value.map(<[u8]>::to_vec) });
    }
    Ok(parameters)
}

fn decode_formats(codes: &[i16]) -> Result<Vec<ValueFormat>, SqlError> {
    let decode = |code: &i16| match code {
        0 => Ok(ValueFormat::Text),
        1 => Ok(ValueFormat::Binary),
        _ => Err(SqlError::new(INVALID_PARAMETER_VALUE, format!("unsupported format code: {code}"))),
    };
    codes.iter().map(decode).collect()
}
