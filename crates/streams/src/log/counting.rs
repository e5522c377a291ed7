//! `Counting`: adds an append to the flow of its stream once it is stored. A repeat is not stored, so it is not counted.

use std::sync::{Arc, Mutex};

use futures_util::FutureExt;
use host::{Clock, locked};

use crate::error::Answer;
use crate::log::append::Appended;
use crate::log::flow::Flow;

#[derive(Debug)]
pub(crate) struct Counting {
    pub(crate) flow: Arc<(Mutex<Flow>, Clock)>,
    /// The size of the append.
    pub(crate) bytes: usize,
}

impl Counting {
    /// Returns the outcome of an append that is in the log's queue.
    pub(crate) fn outcome_of(self, ticket: rtrans::Ticket) -> Answer<Appended> {
        let outcome = async move {
            let (appended, (flow, clock)) = (ticket.await?, &*self.flow);
            let now = clock.monotonic();
            locked(flow).add(appended.count, self.bytes as u64, now);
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
