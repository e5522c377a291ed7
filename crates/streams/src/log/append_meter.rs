//! `AppendMeter`: adds an append to its stream's ingest rate once it is stored. Deduplicated retries are not counted.

use std::sync::{Arc, Mutex};

use futures_util::FutureExt;
use host::{Clock, locked};

use crate::error::Completion;
use crate::log::append::Appended;
use crate::log::ingest_rate::IngestRate;

#[derive(Debug)]
pub(crate) struct AppendMeter {
    pub(crate) ingest_rate: Arc<(Mutex<IngestRate>, Clock)>,
    /// The size of the append's body.
    pub(crate) bytes: usize,
}

impl AppendMeter {
    /// Returns the future result of a queued append, which adds the append to the stream's ingest rate on success.
    pub(crate) fn track(self, ticket: rtrans::Ticket) -> Completion<Appended> {
        let outcome = async move {
            let appended = ticket.await?;
            let (rate, clock) = &*self.ingest_rate;
            let now = clock.monotonic();
            locked(rate).add(appended.count, self.bytes as u64, now);
            Ok(Appended {
                first: appended.first,
                records: appended.count,
                durability: appended.reached,
                offset: None,
            })
        };
        outcome.boxed()
    }
}
