//! The settings and the transaction of a connection.
//!
//! A transaction is no snapshot, and writes nothing. It only scopes settings and portals, and has the status that drivers
//! expect. Outside of a block, the statements up to the next `ReadyForQuery` form an implicit transaction.

mod settings;

use std::time::Duration;

use bytes::{BufMut, BytesMut};
use pgwire::messages::data::{DataRow, FieldDescription, RowDescription};
use pgwire::messages::response::{CommandComplete, ReadyForQuery, TransactionStatus};
use pgwire::messages::startup::ParameterStatus;
use query_wire::settings::{Definition, TimeZone, canonical_name, unrecognized};
use query_wire::{PostgresCursor, PostgresSession, ValueFormat};

use self::settings::{Changes, Settings};
use crate::error::{FEATURE_NOT_SUPPORTED, PROGRAM_LIMIT_EXCEEDED, SqlError};
use crate::output::Output;
use crate::sql::{Assignment, Chain, Route, Scope};

/// Some drivers set a savepoint before each statement, and release none.
const SAVEPOINTS_MAX: usize = 4096;

/// Each savepoint has a copy of the changed settings.
const SAVEPOINT_BYTES_MAX: usize = 4 << 20;

const NO_ACTIVE_TRANSACTION: &str = "25P01";
const ACTIVE_TRANSACTION: &str = "25001";
const TEXT_OID: u32 = 25;

#[derive(Debug)]
pub(crate) struct Session {
    user: String,
    database: String,
    settings: Settings,
    status: TransactionStatus,
    /// The settings at the start of the transaction.
    committed: Changes,
    savepoints: Vec<Savepoint>,
}

#[derive(Debug)]
struct Savepoint {
    name: String,
    changes: Changes,
    /// How many portals the connection had created before it.
    portals_created: u64,
    /// The size of this savepoint and all earlier ones.
    total_bytes: usize,
}

impl Session {
    pub(crate) fn new(user: &str, database: &str) -> Session {
        Session {
            user: user.to_owned(),
            database: database.to_owned(),
            settings: Settings::new(user),
            status: TransactionStatus::Idle,
            committed: Changes::default(),
            savepoints: Vec::new(),
        }
    }

    /// Applies a parameter of the startup message.
    pub(crate) fn initialize(
        &mut self,
        name: &str,
        value: &str,
        output: &mut Output,
    ) -> Result<(), SqlError> {
        if let Some(warning) = self.settings.initialize(name, value)? {
            self.warn(&warning, output);
        }
        Ok(())
    }

    pub(crate) fn for_engine(&self, process_id: i32, cursors: Vec<PostgresCursor>) -> PostgresSession {
        let zone = self.settings.get("TimeZone").and_then(TimeZone::parse);
        PostgresSession {
            user: self.user.clone(),
            database: self.database.clone(),
            process_id,
            time_zone: zone.expect("the zone was parsed when it was set").normalized,
            settings: self.settings.changed(),
            cursors,
            ..PostgresSession::default()
        }
    }

    pub(crate) fn statement_timeout(&self) -> Option<Duration> {
        let millis =
            Definition::find("statement_timeout")?.number(self.settings.get("statement_timeout")?)?;
        (millis > 0.0).then(|| Duration::from_secs_f64(millis / 1000.0))
    }

    /// Fails if a message's text might mean something else than to the lexer, for which a backslash is no escape.
    pub(crate) fn ensure_readable(&self, text: &str) -> Result<(), SqlError> {
        if self.settings.get("standard_conforming_strings") == Some("off") && text.contains('\\') {
            let message = "a backslash is not supported while standard_conforming_strings is off";
            return Err(
                SqlError::new(FEATURE_NOT_SUPPORTED, message).hint("SET standard_conforming_strings = on")
            );
        }
        Ok(())
    }

    /// Returns the values of the settings that decide how values are printed.
    pub(crate) fn output_formats(&self) -> String {
        let names = ["bytea_output", "DateStyle", "extra_float_digits", "IntervalStyle"];
        names.map(|name| self.settings.get(name).unwrap_or_default()).join(";")
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.status == TransactionStatus::Error
    }

    pub(crate) fn is_in_block(&self) -> bool {
        self.status != TransactionStatus::Idle
    }

    pub(crate) fn ensure_allowed(&self, route: &Route) -> Result<(), SqlError> {
        if self.has_failed() && !route.is_allowed_in_failed_transaction() {
            let message = "current transaction is aborted, commands ignored until end of transaction block";
            return Err(SqlError::new("25P02", message));
        }
        Ok(())
    }

    pub(crate) fn begin(&mut self, modes: &[Assignment], output: &mut Output) -> Result<(), SqlError> {
        if self.is_in_block() {
            self.warn(
                &SqlError::new(ACTIVE_TRANSACTION, "there is already a transaction in progress"),
                output,
            );
        }
        self.status = TransactionStatus::Transaction;
        self.set(Scope::Transaction, modes, output)
    }

    pub(crate) fn commit(&mut self, chain: Chain, output: &mut Output) -> Result<(), SqlError> {
        self.end_block("COMMIT", self.settings.changes.committed(), chain, output)
    }

    pub(crate) fn rollback(&mut self, chain: Chain, output: &mut Output) -> Result<(), SqlError> {
        self.end_block("ROLLBACK", self.committed.clone(), chain, output)
    }

    fn end_block(
        &mut self,
        tag: &str,
        kept: Changes,
        chain: Chain,
        output: &mut Output,
    ) -> Result<(), SqlError> {
        if chain == Chain::Yes {
            self.ensure_in_block(&format!("{tag} AND CHAIN"))?;
        } else if !self.is_in_block() {
            self.warn(&SqlError::new(NO_ACTIVE_TRANSACTION, "there is no transaction in progress"), output);
        }
        let ended = std::mem::replace(&mut self.settings.changes, kept.clone());
        self.committed = kept;
        self.savepoints = Vec::new();
        self.status = TransactionStatus::Idle;
        if chain == Chain::Yes {
            self.settings.changes.copy_transaction_modes(&ended);
            self.status = TransactionStatus::Transaction;
        }
        Ok(())
    }

    pub(crate) fn add_savepoint(&mut self, name: String, portals_created: u64) -> Result<(), SqlError> {
        self.ensure_in_block("SAVEPOINT")?;
        let changes = self.settings.changes.clone();
        let total_bytes = self.savepoint_bytes() + size_of::<Savepoint>() + name.len() + changes.size_bytes();
        if self.savepoints.len() >= SAVEPOINTS_MAX || total_bytes > SAVEPOINT_BYTES_MAX {
            let mebibytes = SAVEPOINT_BYTES_MAX >> 20;
            let message = format!(
                "a transaction may have at most {SAVEPOINTS_MAX} savepoints, of {mebibytes} MiB in all"
            );
            return Err(SqlError::new(PROGRAM_LIMIT_EXCEEDED, message).hint("release earlier savepoints"));
        }
        self.savepoints.push(Savepoint { name, changes, portals_created, total_bytes });
        Ok(())
    }

    pub(crate) fn release(&mut self, name: &str) -> Result<(), SqlError> {
        self.ensure_in_block("RELEASE SAVEPOINT")?;
        self.savepoints.truncate(self.find_savepoint(name)?);
        Ok(())
    }

    /// Returns how many portals the connection had created before the savepoint.
    pub(crate) fn rollback_to(&mut self, name: &str) -> Result<u64, SqlError> {
        self.ensure_in_block("ROLLBACK TO SAVEPOINT")?;
        self.savepoints.truncate(self.find_savepoint(name)? + 1);
        self.undo_settings();
        self.status = TransactionStatus::Transaction;
        Ok(self.savepoints.last().map_or(0, |savepoint| savepoint.portals_created))
    }

    fn find_savepoint(&self, name: &str) -> Result<usize, SqlError> {
        let missing = || SqlError::new("3B001", format!("savepoint \"{name}\" does not exist"));
        self.savepoints.iter().rposition(|savepoint| savepoint.name == name).ok_or_else(missing)
    }

    /// Aborts the transaction after an error.
    pub(crate) fn fail(&mut self) {
        self.undo_settings();
        if self.is_in_block() {
            self.status = TransactionStatus::Error;
        }
    }

    fn undo_settings(&mut self) {
        let last = self.savepoints.last().map_or(&self.committed, |savepoint| &savepoint.changes);
        self.settings.changes.clone_from(last);
    }

    /// Commits an implicit transaction, and sends `ReadyForQuery`.
    pub(crate) fn become_ready(&mut self, output: &mut Output) {
        if !self.is_in_block() {
            self.committed = self.settings.changes.committed();
            self.settings.changes.clone_from(&self.committed);
        }
        self.report_settings(output);
        output.send(&ReadyForQuery::new(self.status));
        output.flush();
    }

    pub(crate) fn report_settings(&mut self, output: &mut Output) {
        for (name, value) in self.settings.take_unreported() {
            output.send(&ParameterStatus::new(name.to_owned(), value));
        }
    }

    pub(crate) fn set(
        &mut self,
        scope: Scope,
        assignments: &[Assignment],
        output: &mut Output,
    ) -> Result<(), SqlError> {
        for assignment in assignments {
            if let Some(warning) = self.settings.set(scope, assignment)? {
                self.warn(&warning, output);
            }
        }
        Ok(())
    }

    /// Warns of a change that lasts only for the transaction, if there is none.
    pub(crate) fn warn_outside_block(&self, output: &mut Output) {
        if let Err(warning) = self.ensure_in_block("SET LOCAL or SET TRANSACTION") {
            self.warn(&warning, output);
        }
    }

    pub(crate) fn reset_all(&mut self) {
        let before = std::mem::take(&mut self.settings.changes);
        self.settings.changes.copy_transaction_modes(&before);
    }

    pub(crate) fn discard_all(&mut self) -> Result<(), SqlError> {
        if self.is_in_block() {
            return Err(SqlError::new(
                ACTIVE_TRANSACTION,
                "DISCARD ALL cannot run inside a transaction block",
            ));
        }
        self.settings.changes = Changes::default();
        self.committed = Changes::default();
        Ok(())
    }

    /// Returns the messages of the result of `SHOW`, for one setting or for all.
    pub(crate) fn show(&self, name: Option<&str>, formats: &[ValueFormat]) -> Result<Output, SqlError> {
        let mut result = Output::default();
        if let Some(name) = name {
            let name = canonical_name(name)?;
            let value = self.settings.get(&name).ok_or_else(|| unrecognized(&name))?;
            result.send(&text_columns(&[&name], formats));
            result.send(&text_row(&[value]));
        } else {
            result.send(&text_columns(&["name", "setting", "description"], formats));
            for (name, value) in self.settings.all() {
                result.send(&text_row(&[&name, &value, ""]));
            }
        }
        result.send(&CommandComplete::new("SHOW".to_owned()));
        Ok(result)
    }

    pub(crate) fn held_bytes(&self) -> usize {
        let names_bytes = self.user.len() + self.database.len();
        names_bytes + self.settings.size_bytes() + self.committed.size_bytes() + self.savepoint_bytes()
    }

    fn savepoint_bytes(&self) -> usize {
        self.savepoints.last().map_or(0, |savepoint| savepoint.total_bytes)
    }

    pub(crate) fn ensure_in_block(&self, command: &str) -> Result<(), SqlError> {
        if self.is_in_block() {
            return Ok(());
        }
        Err(SqlError::new(NO_ACTIVE_TRANSACTION, format!("{command} can only be used in transaction blocks")))
    }

    fn warn(&self, warning: &SqlError, output: &mut Output) {
        if self.settings.get("client_min_messages") != Some("error") {
            output.warning(warning);
        }
    }
}

fn text_columns(names: &[&str], formats: &[ValueFormat]) -> RowDescription {
    let columns = names.iter().enumerate().map(|(index, &name)| {
        let is_binary = formats.get(index).or(formats.first()) == Some(&ValueFormat::Binary);
        FieldDescription::new(name.to_owned(), 0, 0, TEXT_OID, -1, -1, i16::from(is_binary))
    });
    RowDescription::new(columns.collect())
}

/// The binary format of a string is the same as its text format.
fn text_row(values: &[&str]) -> DataRow {
    let mut data = BytesMut::new();
    for value in values {
        data.put_i32(i32::try_from(value.len()).expect("the size of a setting is limited"));
        data.put_slice(value.as_bytes());
    }
    DataRow::new(data, i16::try_from(values.len()).expect("SHOW has at most three columns"))
}
