//! Changes to the table of a named stream: pins (type overrides), erasures and recovery.

use rtrans::Place;
use sealer::{Manifest, Pin};

use crate::error::{Completion, Error};
use crate::stream::NamedStream;
use crate::stream::deletion::erasure::ErasureProgress;
use crate::stream::recovery::loss::Losses;
use crate::write::{Change, Preconditions, WritePermit};

/// Cancels the pins (type overrides) that have not been applied to the table yet, and deletes the files written for
/// them. The response lists the cancelled pins.
#[derive(Clone, Copy, Debug)]
pub struct CancelPins;

/// Creates the stream if necessary, and sets these pins (type overrides) unless the stream has ever had a record.
/// Existing pins stay. No rows are ever rewritten, so the change works without the store.
#[derive(Clone, Debug)]
pub struct EnsureSchema(pub Vec<Pin>);

/// Starts to erase the records with these ids. The request is durable once acknowledged, even if the store is
/// unreachable.
///
/// The optional place is the stream's last record when the ids were selected, from `NamedStream::last_place`. The
/// request is then rejected if the ids up to that record may have been reassigned since, for example by a rollback.
#[derive(Clone, Debug)]
pub struct Erase(pub Vec<u64>, pub Option<Place>);

/// Keeps the dropped column with this path out of new records, and removes the present ones from the log once they are
/// sealed and every consumer has read them.
#[derive(Clone, Debug)]
pub struct PurgeLog(pub String);

/// Deletes the bytes of trimmed and table-only records from the log's files, up to the one with this record. Readers lose nothing.
#[derive(Clone, Copy, Debug)]
pub struct ScrubLog(pub u64);

/// Makes a table queryable again after the store has lost files: seals their records again, and gives up the records
/// that the log no longer has.
#[derive(Clone, Copy, Debug)]
pub struct AcceptLoss;

/// Rewrites the first chunk after this record that lacks checksums or the n-gram filter for searches. The response is the new chunk,
/// or `None` if no such chunk is left.
#[derive(Clone, Copy, Debug)]
pub struct IndexChunk(pub u64);

/// Resumes sealing and maintenance of a table that was paused after repeated crashes. The response says whether the
/// table was paused.
#[derive(Clone, Copy, Debug)]
pub struct Resume;

impl Change for Resume {
    type Response = bool;

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        permit.run_on_named(|stream| Ok(stream.resume()))
    }
}

/// A pin (type override) completes when all rows have it. One that removes something does not create its stream.
impl Change for Pin {
    type Response = ();

    fn preconditions(&self) -> Preconditions {
        let creates_stream = !self.is_dropped() && !self.is_auto();
        Preconditions { creates_stream, writes_to_store: true, ..Preconditions::default() }
    }

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        permit.run_on_named(|stream| stream.pin(self))
    }
}

impl Change for EnsureSchema {
    type Response = ();

    fn preconditions(&self) -> Preconditions {
        Preconditions { creates_stream: true, ..Preconditions::default() }
    }

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        permit.run_on_named(|stream| stream.ensure_schema(self.0))
    }
}

impl Change for CancelPins {
    type Response = Vec<Pin>;

    fn preconditions(&self) -> Preconditions {
        Preconditions { writes_to_store: true, ..Preconditions::default() }
    }

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        permit.run_on_named(NamedStream::cancel_pins)
    }
}

impl Change for Erase {
    type Response = ErasureProgress;

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        let Erase(ids, last_place) = self;
        permit.run_on_named(move |stream| {
            stream.begin_erasure(ids, last_place)?;
            stream.erasure_progress_blocking()
        })
    }
}

impl Change for ScrubLog {
    type Response = ();

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        permit.run_on_named(move |stream| stream.begin_scrub(self.0))
    }
}

impl Change for PurgeLog {
    type Response = ();

    fn preconditions(&self) -> Preconditions {
        Preconditions { writes_to_store: true, ..Preconditions::default() }
    }

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        permit.run_on_named(|stream| {
            stream.purge_column(self.0)?;
            stream.begin_purge()
        })
    }
}

impl Change for AcceptLoss {
    type Response = Losses;

    fn preconditions(&self) -> Preconditions {
        Preconditions { writes_to_store: true, ..Preconditions::default() }
    }

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        permit.run_on_named(NamedStream::accept_loss)
    }
}

impl Change for IndexChunk {
    type Response = Option<Manifest>;

    fn preconditions(&self) -> Preconditions {
        Preconditions { writes_to_store: true, ..Preconditions::default() }
    }

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        permit.run_on_named(move |stream| {
            let indexed = stream.output.with_keeper(|keeper| keeper.index_next(self.0))?;
            stream.output.wake_keeper();
            Ok(indexed.flatten())
        })
    }
}
