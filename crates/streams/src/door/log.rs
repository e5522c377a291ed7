//! The changes that take records out of a log.

use crate::door::{Change, Needs, Pass};
use crate::error::{Answer, Error};
use crate::log::group_name::expect_no_topic;
use crate::log::keep::Keep;
use crate::log::trim::{Trim, Trimmed, Truncate, trim, truncate};
use crate::stream::Stream;

/// Replaces the rules for what a log keeps, and applies them. They count until the program ends, or the settings change.
#[derive(Clone, Debug)]
pub struct KeepForNow(pub Vec<Keep>);

impl Change for Trim {
    type Done = Trimmed;

    fn begin(self, pass: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        pass.in_thread(move |stream| {
            if !self.force {
                stream.expect_not_compacted()?;
            }
            trim(&stream.writer_to_trim()?, &self)
        })
    }
}

impl Change for Truncate {
    type Done = Trimmed;

    fn needs(&self) -> Needs {
        Needs { rolls_back: true, ..Needs::default() }
    }

    async fn begin(self, pass: Pass) -> Result<Answer<Self::Done>, Error> {
        let stamping = pass.stream()?.stop_stamping().await;
        let roll_back = move |stream: &Stream| {
            let (writer, _stamping) = (stream.log().writer()?, stamping);
            if stream.named().is_some() && !self.force {
                expect_no_topic(writer.reader())?;
            }
            let (next, consumers) = (writer.next_id(), writer.consumers()?);
            let trimmed = stream.without_marks(|| {
                let before = writer.reader().moment();
                let trimmed = truncate(&writer, self)?;
                stream.log().note_rollback(&writer, before).map(|()| trimmed).map_err(Error::from)
            })?;
            // The offsets of some partitions may be beyond the end now, although their consumer is not.
            let moved = consumers.iter().filter(|_| writer.next_id() < next);
            moved.into_iter().try_for_each(|consumer| stream.forget_offsets(&consumer.name)).map(|()| trimmed)
        };
        pass.in_thread(roll_back).await
    }
}

impl Change for KeepForNow {
    type Done = ();

    fn begin(self, pass: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        pass.in_thread(|stream| stream.keep_for_now(self.0))
    }
}
