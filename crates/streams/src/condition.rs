//! `Condition`: a health problem of a stream that needs an operator's attention.

/// The kind of a health condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConditionKind {
    /// The log cannot be read.
    LogUnavailable,
    /// The log accepts no records.
    LogFailed,
    /// The log's disk is out of space.
    LogFull,
    /// Log retention cannot be applied.
    LogNotTrimmed,
    /// The sealer in this process has failed, and restarts after a backoff.
    SealerFailing,
    /// The sealer in this process has work, but makes no progress.
    SealerStuck,
    /// A record in the log cannot be sealed, so no sealer gets past it.
    SealingHalted,
    /// A chunk is due, but no sealer writes it.
    RecordsUnsealed,
    /// Recent records did not fit the schema of any table.
    RecordsRejected,
    /// Kafka records are refused, because their schema id is unknown.
    SchemaUnknown,
    /// Kafka records are refused, because the rewrite for their schema's types cannot run.
    SchemaBlocked,
    /// Recent Kafka records named a schema, and were stored undecoded.
    RecordsUndecoded,
    /// The tables cannot be loaded, or their store cannot be read.
    TableFailing,
    /// The process has crashed twice in the same background job of a table, so the table's background work is paused.
    TablePaused,
    /// A named stream cannot be opened, so it accepts no records and its table cannot be loaded.
    StreamUnreadable,
    /// Files of sealed chunks are missing from the store, or are damaged.
    FilesMissing,
    /// Compaction, retention, erasure or the deletion of dead files fails repeatedly.
    MaintenanceFailing,
    /// Retention is delayed, because the machine's clock has jumped ahead.
    RetentionDelayed,
    /// Retention is suspended, because the stream's own retention setting has gone missing, and the default would
    /// delete more.
    RetentionSuspended,
    /// A large topic of an earlier version has the cleanup policy `compact`, and keeps its whole log.
    CompactionOff,
    /// A relay (which forwards the log to NATS `JetStream`) has records to send, but its position does not advance.
    RelayStuck,
    /// A consumer has records to read, but its position does not advance.
    ConsumerStuck,
    /// This server is fenced: another server has taken over its namespace.
    Fenced,
    /// Replication to the journal in the bucket lags or fails.
    JournalLagging,
    /// Checkpoints fail, so the journal keeps growing.
    CheckpointFailing,
    /// An object of the journal with records of a stream is missing or damaged, and this disk lacks them too.
    JournalDamaged,
}

/// A health problem that needs an operator's attention.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// The kind of problem.
    pub kind: ConditionKind,
    /// A sentence that names the log or the dataset, and the cause.
    pub message: String,
    /// The affected named stream, if any.
    pub stream: Option<String>,
    /// The affected consumer, if any.
    pub consumer: Option<String>,
    /// Whether `--take-over` repairs the problem: the stream's log is gone, or does not continue its table.
    pub needs_take_over: bool,
}

impl Condition {
    /// Returns whether the cause is an object of a newer format, which no repair helps.
    pub fn needs_update(&self) -> bool {
        versioned::NewerFormat::is_quoted_in(&self.message)
    }
}

impl ConditionKind {
    pub(crate) fn with_message(self, message: String) -> Condition {
        Condition { kind: self, message, stream: None, consumer: None, needs_take_over: false }
    }
}
