//! How long the daemon waits for a slow client. One that holds memory has to be quick only while others wait for it.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use budget::Room;
use futures_util::future::poll_immediate;
use http_server::Patience;
use tokio::time::{Instant, timeout_at};

/// So much of a request is read before it gets its memory. A client that only announces a body takes none.
pub(super) const FIRST_BYTES: usize = 16 << 10;

/// How long the bytes of a request may take in all.
const TIME_MAX: Duration = Duration::from_mins(1);

/// While others wait for memory, a request that has some must bring so many bytes in this time. A busy client, or
/// one that has lost a packet, may well pause for a second.
const STEP_BYTES: usize = 96 << 10;
const STEP_TIME: Duration = Duration::from_secs(3);

/// Returns the patience for responses that may hold memory of these rooms.
pub(super) fn while_nobody_waits<const N: usize>(rooms: [&Room; N]) -> Patience {
    let rooms = rooms.map(Room::clone);
    Patience {
        stall_max: None,
        is_crowded: Some(Arc::new(move || rooms.iter().any(|room| room.waiting() > 0))),
    }
}

/// The times of a request whose bytes are arriving.
#[derive(Debug, Default)]
pub(super) struct Upload {
    /// Set at the first wait.
    end: Option<Instant>,
    /// When the present step ends, and how many bytes have come in it.
    step: Option<(Instant, usize)>,
}

impl Upload {
    /// Waits for more bytes. `None` if the client is too slow. `holds` is the room of which the request has memory.
    pub(super) async fn next<T>(&mut self, holds: Option<&Room>, more: impl Future<Output = T>) -> Option<T> {
        let mut more = pin!(more);
        // A small body comes with its headers, and needs no timer.
        if let Some(ready) = poll_immediate(&mut more).await {
            return Some(ready);
        }
        let end = *self.end.get_or_insert_with(|| Instant::now() + TIME_MAX);
        loop {
            let step_end = holds.map(|_| self.step.get_or_insert_with(|| (Instant::now() + STEP_TIME, 0)).0);
            if let Ok(arrived) = Box::pin(timeout_at(step_end.unwrap_or(end).min(end), &mut more)).await {
                return Some(arrived);
            }
            if Instant::now() >= end || holds.is_some_and(|room| room.waiting() > 0) {
                return None;
            }
            self.step = None;
        }
    }

    pub(super) fn note(&mut self, bytes: usize) {
        self.step.take_if(|(_, arrived)| {
            *arrived += bytes;
            *arrived >= STEP_BYTES
        });
    }
}

#[cfg(test)]
mod tests {
    use budget::Share;
    use tokio::time::sleep;

    use super::*;

    /// Returns for how many seconds a client can send so many bytes ten times a second.
    async fn lasts(holds: Option<&Room>, bytes: usize) -> u64 {
        let (mut upload, began) = (Upload::default(), Instant::now());
        while upload.next(holds, sleep(Duration::from_millis(101))).await.is_some() {
            upload.note(bytes);
        }
        began.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn an_upload_may_be_slow_until_it_holds_what_others_wait_for() {
        let room = Room::new(10 << 20, 0);
        let _all = room.wait_for(usize::MAX);
        assert_eq!(lasts(Some(&room), 1).await, 60);
        let own = room.clone();
        tokio::spawn(async move { while own.grow(&mut Share::default(), usize::MAX).await.is_err() {} });
        assert_eq!(
            [lasts(Some(&room), 1000).await, lasts(Some(&room), 10_000).await, lasts(None, 1).await],
            [3, 60, 60]
        );
    }
}
