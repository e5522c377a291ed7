//! Changes to the table of a named stream: pins (type overrides), erasures and recovery.

use rtrans::Place;
use sealer::Pin;

use crate::door::{Change, Needs, Pass};
use crate::error::{Answer, Error};
use crate::stream::Stream;
use crate::stream::erasure::Erasing;
use crate::stream::loss::Losses;

/// Cancels the pins that have not been applied to the table yet, and deletes their files. The response lists them.
#[derive(Clone, Copy, Debug)]
pub struct CancelPins;

/// Creates the stream if necessary, and sets these pins unless the stream has ever had a record. Existing pins stay. No
/// rows are ever rewritten, so the change works without the store.
#[derive(Clone, Debug)]
pub struct Furnish(pub Vec<Pin>);

/// Starts to erase the records with these ids. The request is durable once acknowledged, even if the store is
/// unreachable.
///
/// With a place (a record id and its timeline) from `Stream::last_place`, the request is rejected if the ids up to that
/// place may have been reassigned since.
#[derive(Clone, Debug)]
pub struct Erase(pub Vec<u64>, pub Option<Place>);

/// Makes a table queryable again after the store has lost files: seals their records again, and gives up the records
/// that the log no longer has.
#[derive(Clone, Copy, Debug)]
pub struct AcceptLoss;

/// Resumes the work on a paused table. The response says whether the table was paused.
#[derive(Clone, Copy, Debug)]
pub struct Resume;

impl Change for Resume {
    type Done = bool;

    fn begin(self, permit: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        permit.in_thread(Stream::resume)
    }
}

/// A pin completes when the table has the new type.
impl Change for Pin {
    type Done = ();

    fn needs(&self) -> Needs {
        Needs { makes_stream: true, asks_store: true, ..Needs::default() }
    }

    fn begin(self, permit: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        permit.in_thread(|stream| stream.pin(self))
    }
}

impl Change for Furnish {
    type Done = ();

    fn needs(&self) -> Needs {
        Needs { makes_stream: true, ..Needs::default() }
    }

    fn begin(self, permit: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        permit.in_thread(|stream| stream.furnish(self.0))
    }
}

impl Change for CancelPins {
    type Done = Vec<Pin>;

    fn needs(&self) -> Needs {
        Needs { asks_store: true, ..Needs::default() }
    }

    fn begin(self, permit: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        permit.in_thread(Stream::cancel_pins)
    }
}

impl Change for Erase {
    type Done = Erasing;

    fn begin(self, permit: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        let Erase(ids, last_place) = self;
        permit.in_thread(move |stream| {
            stream.begin_erasure(ids, last_place)?;
            stream.erasing_now()
        })
    }
}

impl Change for AcceptLoss {
    type Done = Losses;

    fn needs(&self) -> Needs {
        Needs { asks_store: true, ..Needs::default() }
    }

    fn begin(self, permit: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        permit.in_thread(Stream::accept_loss)
    }
}
