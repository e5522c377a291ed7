//! Changes that delete records from a log: trims, rollbacks and log retention.

use crate::door::{Change, Needs, Pass};
use crate::error::{Answer, Error};
use crate::log::group_name::expect_no_topic;
use crate::log::keep::Keep;
use crate::log::trim::{Trim, Trimmed, Truncate, trim, truncate};
use crate::stream::Stream;

/// Overrides a log's retention, and applies it. The override lasts until the process ends or the settings change.
#[derive(Clone, Debug)]
pub struct KeepForNow(pub Vec<Keep>);

impl Change for Trim {
    type Done = Trimmed;

    fn begin(self, permit: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        permit.in_thread(move |stream| {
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

    async fn begin(self, permit: Pass) -> Result<Answer<Self::Done>, Error> {
        let offset_assignment_lock = permit.stream()?.stop_stamping().await;
        let roll_back = move |stream: &Stream| {
            let writer = stream.log().writer()?;
            let _offset_assignment_lock = offset_assignment_lock;
            if stream.named().is_some() && !self.force {
                expect_no_topic(writer.reader())?;
            }
            let old_next_id = writer.next_id();
            let consumers = writer.consumers()?;
            let trimmed = stream.without_marks(|| -> Result<Trimmed, Error> {
                let before = writer.reader().moment();
                let trimmed = truncate(&writer, self)?;
                stream.log().note_rollback(&writer, before)?;
                Ok(trimmed)
            })?;
            // A group's partition offsets may now be beyond the end of the log, even if its consumer position is not.
            for consumer in &consumers {
                if writer.next_id() < old_next_id {
                    stream.forget_offsets(&consumer.name)?;
                }
            }
            Ok(trimmed)
        };
        permit.in_thread(roll_back).await
    }
}

impl Change for KeepForNow {
    type Done = ();

    fn begin(self, permit: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        permit.in_thread(|stream| stream.keep_for_now(self.0))
    }
}
