//! `UnreportedFailures`: failed asynchronous appends whose error no caller has seen. Such an append returns a *ticket*,
//! which its caller may drop without waiting. A log keeps running after a full disk, so without this list the records
//! of a dropped ticket would be lost silently. With it, the next sync or close returns the error.

use std::collections::BTreeMap;

use crate::error::Error;

/// How many failures are kept. Producers that wait for their tickets leave very few.
const FAILURES_MAX: usize = 1024;

/// The id of the entry that stands for all evicted failures. No ticket has this id, so only a sync or close removes it.
const OVERFLOW_ID: u64 = 0;

/// The failures that have affected tickets, until one of those tickets, a sync or a close returns them.
#[derive(Debug, Default)]
pub(crate) struct UnreportedFailures {
    failures: BTreeMap<u64, Error>,
    /// The id of the most recent failure.
    last_id: u64,
}

impl UnreportedFailures {
    /// Adds a failure, and returns the id by which its tickets mark it as reported.
    pub(crate) fn add(&mut self, error: Error) -> u64 {
        if self.failures.len() >= FAILURES_MAX
            && let Some((_, oldest)) = self.failures.pop_first()
        {
            // One entry replaces all evicted failures, so that the next sync still fails.
            self.failures.clear();
            self.failures.insert(OVERFLOW_ID, oldest);
        }
        self.last_id += 1;
        self.failures.insert(self.last_id, error);
        self.last_id
    }

    /// Removes a failure, because a ticket has returned it.
    pub(crate) fn mark_reported(&mut self, failure_id: u64) {
        self.failures.remove(&failure_id);
    }

    /// Removes all failures, and returns the first.
    pub(crate) fn take(&mut self) -> Option<Error> {
        std::mem::take(&mut self.failures).into_values().next()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_that_found_no_room_is_still_reported() {
        let mut unreported = UnreportedFailures::default();
        let numbers: Vec<u64> = (0..3 * FAILURES_MAX).map(|_| unreported.add(Error::Closed)).collect();
        assert!(unreported.failures.len() <= FAILURES_MAX);
        numbers.into_iter().skip(1).for_each(|number| unreported.mark_reported(number));
        assert!(unreported.take().is_some());
        assert!(unreported.take().is_none());
    }
}
