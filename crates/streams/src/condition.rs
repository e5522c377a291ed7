//! `Condition`: something about a stream that needs a person.

/// The kinds of conditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Concern {
    /// The log cannot be read.
    LogAway,
    /// The log takes no records.
    LogFailed,
    /// The disk of the log has no room.
    LogFull,
    /// The rules for what the log keeps cannot be applied.
    LogNotTrimmed,
    /// The sealer in this process has failed, and is started again after a pause.
    SealerFailing,
    /// The sealer in this process has work, and does not get on.
    SealerStuck,
    /// Any sealer stops at one of the unsealed records.
    SealingHalted,
    /// A chunk is due, and nobody seals it.
    RecordsUnsealed,
    /// Records have recently fitted no table.
    RecordsRejected,
    /// The tables cannot be loaded, or their store cannot be read.
    TableFailing,
    /// The process has died twice in the work on a table, so that work has stopped.
    TablePaused,
    /// A named stream cannot be opened, so it takes no records and its table cannot be loaded.
    StreamUnreadable,
    /// Files of sealed chunks are not in the store, or are damaged.
    FilesMissing,
    /// Merging, expiry, erasure or the removal of dead files fails again and again.
    UpkeepFailing,
    /// Old rows stay, because the machine's clock has jumped ahead.
    ExpiryLate,
    /// No rows expire, because the stream's own bound has gone missing, and the general one is stricter.
    ExpiryHeld,
    /// A relay has records to send, and confirms none.
    RelayStuck,
    /// A consumer has records to read, and does not move.
    ConsumerStuck,
    /// Another daemon has taken the namespace of the named streams over.
    NamespaceLost,
    /// Changes do not reach the journal in the bucket.
    JournalBehind,
    /// The checkpoints of the journal fail, so that it only grows.
    JournalGrows,
    /// An object of the journal is missing or damaged, and a reader needs its records.
    JournalDamaged,
}

/// Something that needs a person.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// Its kind.
    pub concern: Concern,
    /// A sentence that names the log or the dataset, and the cause.
    pub what: String,
    /// The named stream that it is about.
    pub stream: Option<String>,
    /// The consumer that it is about.
    pub consumer: Option<String>,
    /// Whether its cause is that the log of this stream is gone, or does not continue its table.
    pub needs_take_over: bool,
}

impl Concern {
    pub(crate) fn because(self, what: String) -> Condition {
        Condition { concern: self, what, stream: None, consumer: None, needs_take_over: false }
    }
}
