//! `Readers`: how far the connections have come that read a stream without a position, or ahead of it.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use host::locked;
use rtrans::TransId;

use crate::stream::Stream;
use crate::stream::topic::Topic;

/// A connection that has not asked for records for this long no longer counts. Kafka's clients may pause for as long by default.
const READING_FOR: Duration = Duration::from_mins(5);

#[derive(Debug, Default)]
pub(super) struct Readers {
    /// By the address of what stands for the connection, and by partition: its next record, and when it asked for that.
    reading: HashMap<(usize, u32), (Weak<()>, TransId, Duration)>,
    /// How many there were after those were last forgotten that have gone.
    counted: usize,
    /// A first epoch of the log, and the record after the last one that anybody has got in it.
    got: Option<(i32, TransId)>,
    /// Until when those may come back that were reading before the start.
    awaited_until: Option<Duration>,
}

impl Readers {
    fn forget_gone(&mut self, now: Duration) {
        self.reading
            .retain(|_, (alive, _, at)| alive.strong_count() > 0 && now.saturating_sub(*at) < READING_FOR);
        self.counted = self.reading.len();
    }
}

/// These methods wait for nothing.
impl Stream {
    /// Notes that a connection needs the records of a partition from this one on. It counts for as long as `alive` does.
    pub fn note_reading(&self, alive: &Arc<()>, partition: u32, from: TransId) {
        let (now, mut readers) = (self.log().clock.monotonic(), locked(&self.0.readers));
        readers.reading.insert((Arc::as_ptr(alive).addr(), partition), (Arc::downgrade(alive), from, now));
        if readers.reading.len() > 2 * readers.counted {
            readers.forget_gone(now);
        }
    }

    /// Notes that a reader has got records of a topic up to this one.
    pub fn note_got(&self, topic: &Topic, next: TransId) {
        let mut readers = locked(&self.0.readers);
        readers.got = readers.got.max(Some((topic.first_epoch, next)));
    }

    /// Returns whether anybody has got the record before this one, since the log may last have gone back.
    pub(super) fn was_got(&self, next: TransId) -> bool {
        locked(&self.0.readers).got >= Some((self.log().first_epoch(), next))
    }

    /// Returns whether a connection still needs a record before this one. `was_read` says so for the time before the start, and
    /// counts in the first call.
    pub(super) fn is_read_before(&self, id: TransId, was_read: bool) -> bool {
        let (now, mut readers) = (self.log().clock.monotonic(), locked(&self.0.readers));
        readers.forget_gone(now);
        let until = *readers.awaited_until.get_or_insert(if was_read { now + READING_FOR } else { now });
        now < until || readers.reading.values().any(|(_, from, _)| *from < id)
    }
}
