//! Executes the utility commands that return no rows, for both protocols.

use pgwire::messages::response::{CommandComplete, EmptyQueryResponse};

use super::Connection;
use crate::error::SqlError;
use crate::sql::{Assignment, Command, Scope};

impl Connection {
    pub(super) fn run_command(&mut self, command: Command) -> Result<(), SqlError> {
        let Connection { session, prepared, output, batch, .. } = self;
        let drops_portals = matches!(
            command,
            Command::Commit(_) | Command::Rollback(_) | Command::DiscardAll | Command::CloseAll
        );
        let tag = match command {
            Command::Empty => {
                output.send(&EmptyQueryResponse::new());
                return Ok(());
            }
            Command::Begin { tag, modes } => session.begin(&modes, output).map(|()| tag)?,
            Command::Commit(chain) => session.commit(chain, output)?,
            Command::Rollback(chain) => session.rollback(chain, output)?,
            Command::Savepoint(name) => session.add_savepoint(name).map(|()| "SAVEPOINT")?,
            Command::Release(name) => session.release(&name).map(|()| "RELEASE")?,
            Command::RollbackTo(name) => session.rollback_to(&name).map(|()| "ROLLBACK")?,
            Command::Set(scope, assignments) => {
                if scope == Scope::Transaction
                    && batch.as_ref().is_none_or(|batch| !batch.has_several_statements)
                {
                    session.warn_outside_block(output);
                }
                session.set(scope, &assignments, output)?;
                "SET"
            }
            Command::Reset(name) => {
                session.set(Scope::Session, &[Assignment { name, values: Vec::new() }], output)?;
                "RESET"
            }
            Command::ResetAll => {
                session.reset_all();
                "RESET"
            }
            Command::DiscardAll => {
                session.discard_all()?;
                prepared.remove_named_statements();
                "DISCARD ALL"
            }
            Command::Deallocate(name) => {
                prepared.statement(&name)?;
                prepared.remove_statement(&name);
                "DEALLOCATE"
            }
            Command::DeallocateAll => {
                prepared.remove_named_statements();
                "DEALLOCATE ALL"
            }
            Command::Close(name) => {
                prepared.portal(&name)?;
                self.drop_portal(&name);
                "CLOSE CURSOR"
            }
            Command::CloseAll => "CLOSE CURSOR ALL",
            Command::NoEffect(tag) => tag,
        };
        if drops_portals {
            self.drop_portals();
        }
        self.output.send(&CommandComplete::new(tag.to_owned()));
        Ok(())
    }
}
