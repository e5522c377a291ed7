//! `Part`: some memory of a room, and the order in which those that wait get it.
//!
//! Work whose size shows step by step holds memory while it waits for more. If it had to queue behind new work, a flood
//! of such requests would push each other out for ever. So the one that holds most comes first, the others that hold
//! something soon give up, and new work comes last, in the order of its arrival.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::{Either, select};
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::timeout;

/// How long work keeps its memory while another one is served first.
const BEHIND_MAX: Duration = Duration::from_secs(1);

/// What one holds, and the number of its arrival. The least is served.
type Rank = (Reverse<u32>, u64);

#[derive(Debug)]
pub(crate) struct Part {
    pub(crate) free: Arc<Semaphore>,
    pub(crate) units: u32,
    /// Of those that hold nothing, only the first has a rank. A long queue therefore wakes nobody in vain.
    first_of_the_new: Mutex<()>,
    ranks: watch::Sender<BTreeSet<Rank>>,
    arrivals: AtomicU64,
}

/// Has a rank until it is dropped.
struct Ranked<'p>(&'p Part, Rank);

impl Part {
    pub(crate) fn new(units: u32) -> Part {
        Part {
            free: Arc::new(Semaphore::new(units as usize)),
            units,
            first_of_the_new: Mutex::default(),
            ranks: watch::Sender::default(),
            arrivals: AtomicU64::new(0),
        }
    }

    /// Waits for the units that one lacks. Returns nothing if it has to give back what it holds.
    pub(crate) async fn take(&self, holds: u32, lacks: u32) -> Option<OwnedSemaphorePermit> {
        let _first = if holds == 0 { Some(self.first_of_the_new.lock().await) } else { None };
        let own = Ranked(self, (Reverse(holds), self.arrivals.fetch_add(1, Ordering::Relaxed)));
        self.ranks.send_if_modified(|ranks| ranks.insert(own.1));
        let mut ranks = self.ranks.subscribe();
        loop {
            let turn = async { ranks.wait_for(|ranks| ranks.first() == Some(&own.1)).await.is_ok() };
            if holds == 0 {
                turn.await;
            } else {
                timeout(BEHIND_MAX, turn).await.ok()?;
            }
            let passed = async { ranks.wait_for(|ranks| ranks.first() != Some(&own.1)).await.is_ok() };
            // One that is passed drops its claim, and the semaphore hands on what it had set aside.
            let claim = Arc::clone(&self.free).acquire_many_owned(lacks);
            if let Either::Left((granted, _)) = select(pin!(claim), pin!(passed)).await {
                return granted.ok();
            }
        }
    }
}

impl Drop for Ranked<'_> {
    fn drop(&mut self) {
        self.0.ranks.send_if_modified(|ranks| ranks.remove(&self.1));
    }
}
