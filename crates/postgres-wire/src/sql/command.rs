//! The utility commands that a connection executes without the engine.

/// Who executes a statement.
#[derive(Debug)]
pub(crate) enum Route {
    Engine,
    /// `SHOW` of one setting, or of all.
    Show(Option<String>),
    /// A command that returns no rows.
    Command(Command),
    /// The engine runs its query.
    Declare(Declare),
    /// `FETCH` or `MOVE`.
    Fetch(Fetch),
}

#[derive(Debug)]
pub(crate) struct Declare {
    pub(crate) cursor: String,
    pub(crate) options: CursorOptions,
    /// The offset of its query in the text.
    pub(crate) query_start: usize,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CursorOptions {
    /// Whether it outlives the commit of its transaction.
    pub(crate) is_holdable: bool,
    pub(crate) is_binary: bool,
}

#[derive(Debug)]
pub(crate) struct Fetch {
    pub(crate) cursor: String,
    pub(crate) direction: Direction,
    /// Whether the rows are only counted.
    pub(crate) is_move: bool,
}

/// The rows that a `FETCH` asks for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Direction {
    /// This many rows after the current one. None means the current row.
    Forward(u64),
    /// The row that is this far from the current one.
    Relative(u64),
    /// The row with this number. The first is 1, and 0 is the position before it.
    Absolute(u64),
    /// Any form that goes back, or counts from the end.
    Backward,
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
    /// Whether its one value is a whole list already, as that of `set_config` is.
    pub(crate) is_verbatim: bool,
}

impl Assignment {
    pub(crate) fn new(name: String, values: Vec<String>) -> Assignment {
        Assignment { name, values, is_verbatim: false }
    }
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
