//! Executes the utility commands that return no rows, for both protocols.

use pgwire::messages::response::{CommandComplete, EmptyQueryResponse};

use super::Connection;
use crate::error::SqlError;
use crate::sql::{Assignment, Command, Scope};

impl Connection {
    pub(super) fn run_command(&mut self, command: Command) -> Result<(), SqlError> {
        let is_in_batch = self.is_in_batch();
        let Connection { session, prepared, output, .. } = self;
        let tag = match command {
            Command::Empty => {
                output.send(&EmptyQueryResponse::new());
                return Ok(());
            }
            Command::Begin { tag, modes } => session.begin(&modes, output).map(|()| tag)?,
            Command::Commit(chain) if !session.has_failed() => {
                session.commit(chain, output)?;
                self.commit_portals();
                "COMMIT"
            }
            Command::Commit(chain) | Command::Rollback(chain) => {
                session.rollback(chain, output)?;
                self.drop_portals_after(self.committed_portals);
                "ROLLBACK"
            }
            Command::Savepoint(name) => {
                session.add_savepoint(name, prepared.portals_created)?;
                "SAVEPOINT"
            }
            Command::Release(name) => session.release(&name).map(|()| "RELEASE")?,
            Command::RollbackTo(name) => {
                let portals_created = session.rollback_to(&name)?;
                self.drop_portals_after(portals_created);
                "ROLLBACK"
            }
            Command::Set(scope, assignments) => {
                if scope == Scope::Transaction && !is_in_batch {
                    session.warn_outside_block(output);
                }
                session.set(scope, &assignments, output)?;
                "SET"
            }
            Command::Reset(name) => {
                session.set(Scope::Session, &[Assignment::new(name, Vec::new())], output)?;
                "RESET"
            }
            Command::ResetAll => {
                session.reset_all();
                "RESET"
            }
            Command::DiscardAll => {
                session.discard_all()?;
                prepared.remove_named_statements();
                self.drop_portals_after(0);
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
            Command::CloseAll => {
                self.drop_portals_after(0);
                "CLOSE CURSOR ALL"
            }
            Command::NoEffect(tag) => tag,
        };

        self.output.send(&CommandComplete::new(tag.to_owned()));
        Ok(())
    }
}
