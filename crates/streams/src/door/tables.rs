//! The changes of the table of a named stream.

use rtrans::Place;
use sealer::Pin;

use crate::door::{Change, Needs, Pass};
use crate::error::{Answer, Error};
use crate::stream::Stream;
use crate::stream::erasure::Erasing;
use crate::stream::loss::Losses;

/// Stops the pins that the table does not have yet, and removes their files. The answer has these pins.
#[derive(Clone, Copy, Debug)]
pub struct CancelPins;

/// Makes a stream if there is none, and gives it these pins unless it has had a record. So it never writes rows again, and
/// needs no answer of the store. The pins that it has already stay.
#[derive(Clone, Debug)]
pub struct Furnish(pub Vec<Pin>);

/// Begins to erase the records with these numbers. The erasure is durable when the answer comes, even if the store is away.
/// With a place from [`Stream::last_place`], it is refused if the numbers up to there may have gone to other records since.
#[derive(Clone, Debug)]
pub struct Erase(pub Vec<u64>, pub Option<Place>);

/// Seals again what the store has lost, and gives up what the log does not have either, so that the table answers.
#[derive(Clone, Copy, Debug)]
pub struct AcceptLoss;

/// Lets a table work again that was paused. The answer says whether it was.
#[derive(Clone, Copy, Debug)]
pub struct Resume;

impl Change for Resume {
    type Done = bool;

    fn begin(self, pass: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        pass.in_thread(Stream::resume)
    }
}

/// The answer comes when the table has the type.
impl Change for Pin {
    type Done = ();

    fn needs(&self) -> Needs {
        Needs { makes_stream: true, asks_store: true, ..Needs::default() }
    }

    fn begin(self, pass: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        pass.in_thread(|stream| stream.pin(self))
    }
}

impl Change for Furnish {
    type Done = ();

    fn needs(&self) -> Needs {
        Needs { makes_stream: true, ..Needs::default() }
    }

    fn begin(self, pass: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        pass.in_thread(|stream| stream.furnish(self.0))
    }
}

impl Change for CancelPins {
    type Done = Vec<Pin>;

    fn needs(&self) -> Needs {
        Needs { asks_store: true, ..Needs::default() }
    }

    fn begin(self, pass: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        pass.in_thread(Stream::cancel_pins)
    }
}

impl Change for Erase {
    type Done = Erasing;

    fn begin(self, pass: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        pass.in_thread(move |stream| stream.begin_erasure(self.0, self.1).and_then(|()| stream.erasing_now()))
    }
}

impl Change for AcceptLoss {
    type Done = Losses;

    fn needs(&self) -> Needs {
        Needs { asks_store: true, ..Needs::default() }
    }

    fn begin(self, pass: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        pass.in_thread(Stream::accept_loss)
    }
}
