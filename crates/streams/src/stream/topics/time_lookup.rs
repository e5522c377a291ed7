//! Finds where a search by timestamp has to begin in a topic's log.

use std::ops::ControlFlow;

use host::locked;
use rtrans::TransId;

use crate::error::Error;
use crate::log::time_index::{STRETCH_BYTES, Stretch, TimeIndex};
use crate::stream::NamedStream;
use crate::stream::topics::topic::Topic;

impl NamedStream {
    /// Returns an id of the topic's log before which all timestamps are lower than `timestamp`.
    ///
    /// # Errors
    /// Those of the log.
    pub fn seek_timestamp(&self, topic: &Topic, timestamp: i64) -> Result<TransId, Error> {
        let unreadable = self.unreadable_records()?;
        let ids = topic.first_in_log()..topic.ids().end;
        let mut index = locked(&self.state.partitions.times);
        if index.first_epoch != topic.first_epoch
            || index.stretches.first().is_some_and(|it| it.first > ids.start)
        {
            *index = TimeIndex { first_epoch: topic.first_epoch, stretches: Vec::new() };
        }
        index.stretches.retain(|stretch| stretch.end > ids.start);

        loop {
            if let Some(found) = index.stretches.iter().find(|stretch| stretch.timestamp_max >= timestamp) {
                return Ok(found.first.clamp(ids.start, ids.end));
            }
            let first = index.stretches.last().map_or(ids.start, |last| last.end);
            if first >= ids.end {
                return Ok(ids.end);
            }

            let mut stretch = Stretch { first, end: first, timestamp_max: i64::MIN, bytes: 0 };
            let mut next = first;
            let position = topic.visit_log(&unreadable, first..ids.end, &mut |record| {
                if stretch.bytes >= STRETCH_BYTES {
                    return Ok(ControlFlow::Break(()));
                }
                // A repair may bring a skipped record back.
                let timestamp = if record.record.id == next { record.timestamp() } else { i64::MAX };
                stretch.timestamp_max = stretch.timestamp_max.max(timestamp);
                stretch.bytes += record.bytes();
                next = record.record.id.next();
                Ok(ControlFlow::Continue(()))
            })?;
            stretch.end = position.id();
            if stretch.end > next {
                stretch.timestamp_max = i64::MAX;
            }
            index.add(stretch);
        }
    }
}
