//! The payloads of [`Error`](crate::Error) variants that have several causes. Each keeps its source error, if any.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use rtrans::Place;

/// A message, and the error that caused it. The message already includes the source's text.
#[derive(Clone, Debug)]
pub struct MessageWithSource {
    message: String,
    source: Option<Arc<dyn std::error::Error + Send + Sync>>,
}

impl MessageWithSource {
    pub(crate) fn new(message: impl Into<String>) -> MessageWithSource {
        MessageWithSource { message: message.into(), source: None }
    }

    pub(crate) fn with_source(
        self,
        source: impl std::error::Error + Send + Sync + 'static,
    ) -> MessageWithSource {
        MessageWithSource { source: Some(Arc::new(source)), ..self }
    }
}

impl fmt::Display for MessageWithSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for MessageWithSource {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(self.source.as_deref()?)
    }
}

/// The limit that a request exceeds.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub enum Limit {
    /// The number of records in one append.
    #[error("an append can have at most {0} records")]
    AppendRecords(usize),
    /// The number of consumer groups.
    #[error("the server has reached its limit of {0} consumer groups")]
    Groups(usize),
    /// The size of the set of a stream's erased ids, in MiB.
    #[error(
        "the ids of this stream's erased records have reached their limit of {0} MiB: copy its rows to a new stream"
    )]
    ErasedIds(usize),
}

/// Why a request's record ids do not apply to the log that it addresses.
#[derive(Clone, Debug, thiserror::Error)]
pub enum WrongLog {
    /// The request names a record whose timeline does not belong to the addressed log.
    #[error("{0} is a record of another log, or of a copy that has diverged from this log")]
    Record(Place),
    /// The log of the stream with this name has lost records, or was replaced, since the client chose its record ids.
    #[error(
        "the stream {0} has lost records or was replaced since these record numbers were selected, so they may \
         now refer to other rows: select them again"
    )]
    ChangedSince(String),
    /// An append continues a source, such as a file, whose earlier records the stream does not have.
    #[error(
        "the stream lacks earlier records of this file: they were lost in a failover, a truncation or a removal"
    )]
    SourceGap,
}

/// Why a record id or an offset may no longer mean the record that the client has read.
#[derive(Clone, Debug, thiserror::Error)]
pub enum AmbiguousId {
    /// Another process has replaced the log from which the client got the record id.
    #[error("the log that this id belongs to has been replaced")]
    LogReplaced,
    /// A rollback of the log has removed the record that the client read.
    #[error("{0}")]
    RolledBack(#[source] rtrans::Error),
    /// A committed offset is beyond the end of its partition or leader epoch.
    #[error("the offset {offset} is beyond the end of its partition, or of its epoch, at {end}")]
    BeyondEnd {
        /// The committed offset.
        offset: u64,
        /// The end offset of the partition or leader epoch.
        end: u64,
    },
}

/// Who still needs the records that a change would delete.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Unconsumed {
    /// Consumers have not read the records that would be deleted. The message names these consumers.
    #[error("{0}")]
    Consumers(String),
    /// Kafka clients use the stream, and may not notice a rollback of its log.
    #[error("Kafka clients use this stream, and some would not notice that its last records were replaced")]
    KafkaClients,
    /// The stream with this name is a compacted Kafka topic, so applications keep their state in its log.
    #[error("the stream {0} has the cleanup-policy compact, so applications keep their state in its log")]
    CompactedTopic(String),
}

/// Why a stream was not found. The first field is the requested name.
#[derive(Clone, Debug, thiserror::Error)]
pub enum NoStream {
    /// No stream has the requested name.
    #[error("there is no stream {0}")]
    Unknown(String),
    /// No stream has the requested name (the first field), but one has a similar name (the second field).
    #[error("there is no stream {0}, but there is {1}")]
    Misspelled(String, String),
    /// The stream was removed while the request was running.
    #[error("the stream {0} was removed")]
    Removed(String),
    /// The requested name now belongs to a stream whose id differs from the one in the request.
    #[error("there is no stream {0} with this id: the name now belongs to another stream")]
    Recreated(String),
    /// The stream is in the data directory, but has not been opened.
    #[error("the stream is not open")]
    NotOpen,
    /// The server has no data directory for named streams.
    #[error("this server has no named streams: start it with `loghold serve DIR`")]
    NoNode,
}

/// The data directory is outdated: it has a stream that has since been removed. Each variant names the operation that
/// noticed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Superseded {
    /// A request addressed the removed stream, whose name is the field.
    #[error("the stream {0} was removed, and its directory predates the removal")]
    Request(String),
    /// The stream's removal was noticed while its local metadata was merged with the store's.
    #[error("the store has a newer stream that replaces {0}")]
    Merge(String),
    /// The stream's removal was noticed while the stream was backed up.
    #[error("the stream {0} of this directory was removed from its store")]
    Backup(String),
    /// The stream's removal was noticed while its diverged log (local records that the journal lacked after a failover)
    /// was recovered.
    #[error("it was removed after this directory was copied")]
    DivergedLog,
}

/// Why this server may not write.
#[derive(Clone, Debug, thiserror::Error)]
pub enum NotOwner {
    /// Another process has locked the data directory.
    #[error("{} is already in use by another server: {source}", dir.display())]
    DirectoryLocked {
        /// The data directory.
        dir: PathBuf,
        /// The error from locking the data directory, which names the process that holds the lock.
        source: Arc<host::LockError>,
    },
    /// The data directory is a backup, and its original may still be running.
    #[error("{} is a backup, and the original server may still own the namespace {namespace}", dir.display())]
    Backup {
        /// The data directory.
        dir: PathBuf,
        /// The namespace of the server from which the backup was taken.
        namespace: String,
    },
    /// The store of a full backup's first start belongs to another server.
    #[error("{0}")]
    UsedStore(String),
    /// The namespace has a later claim, which fences this server.
    #[error("the namespace {namespace} of {store} belongs to {owner}")]
    Fenced {
        /// The namespace that this server no longer owns.
        namespace: String,
        /// The URL of the store.
        store: String,
        /// A description of the server that now owns the namespace.
        owner: String,
    },
    /// The server has handed the namespace over, because it can accept no appends.
    #[error("the disk is full, and a standby has space")]
    DiskFull,
    /// The journal is ahead of the data directory, so the server has fenced itself.
    #[error("the journal in {store} has records that {} lacks: a restart reconciles them", dir.display())]
    BehindJournal {
        /// The URL of the store.
        store: String,
        /// The data directory.
        dir: PathBuf,
    },
}
