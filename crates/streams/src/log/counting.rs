//! `AppendMeter`: adds an append to its stream's ingest rate once it is stored. Deduplicated retries are not counted.

use std::sync::{Arc, Mutex};

use futures_util::FutureExt;
use host::{Clock, locked};

use crate::error::Answer;
use crate::log::append::Appended;
use crate::log::flow::Flow;

#[derive(Debug)]
pub(crate) struct Counting {
    pub(crate) flow: Arc<(Mutex<Flow>, Clock)>,
    /// The size of the append's body.
    pub(crate) bytes: usize,
}

impl Counting {
    /// Returns the completion of a queued append. The append is counted when it succeeds.
    pub(crate) fn outcome_of(self, ticket: rtrans::Ticket) -> Answer<Appended> {
        let outcome = async move {
            let appended = ticket.await?;
            let (rate, clock) = &*self.flow;
            let now = clock.monotonic();
            locked(rate).add(appended.count, self.bytes as u64, now);
            Ok(Appended {
                first: appended.first,
                records: appended.count,
                reached: appended.reached,
                offset: None,
            })
        };
        outcome.boxed()
    }
}
