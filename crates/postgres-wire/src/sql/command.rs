//! The utility commands that a connection executes without the engine.

/// Who executes a statement.
#[derive(Debug)]
pub(crate) enum Route {
    Engine,
    /// `SHOW` of one setting, or of all.
    Show(Option<String>),
    /// A command that returns no rows.
    Command(Command),
}

#[derive(Debug)]
pub(crate) enum Command {
    Empty,
    Begin {
        tag: &'static str,
        modes: Vec<Assignment>,
    },
    Commit(Chain),
    Rollback(Chain),
    Savepoint(String),
    Release(String),
    RollbackTo(String),
    Set(Scope, Vec<Assignment>),
    Reset(String),
    ResetAll,
    DiscardAll,
    Deallocate(String),
    DeallocateAll,
    Close(String),
    CloseAll,
    /// Discards something that a connection cannot have, such as temporary tables. Holds the command tag.
    NoEffect(&'static str),
}

/// Whether the end of a transaction starts the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Chain {
    No,
    Yes,
}

/// How long a changed setting lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Session,
    Transaction,
}

/// A new value for a setting.
#[derive(Debug)]
pub(crate) struct Assignment {
    pub(crate) name: String,
    /// The items of the list after `TO`. There are none for `DEFAULT`.
    pub(crate) values: Vec<String>,
}

impl Route {
    pub(crate) fn is_allowed_in_failed_transaction(&self) -> bool {
        matches!(
            self,
            Route::Command(
                Command::Empty | Command::Commit(_) | Command::Rollback(_) | Command::RollbackTo(_)
            )
        )
    }
}
