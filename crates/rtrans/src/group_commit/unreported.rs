//! `UnreportedFailures`: failed appends whose tickets nobody has waited for. A log keeps running after a full disk, so
//! without this list the records of a dropped ticket would be lost silently.

use std::collections::BTreeMap;

use crate::error::Error;

/// How many failures are kept. Producers that wait for their tickets leave very few.
const FAILURES_MAX: usize = 1024;

/// The id of the overflow entry, which no ticket can report.
const OVERFLOW_ID: u64 = 0;

/// The failures that have affected tickets, until one of those tickets, a sync or a close returns them.
#[derive(Debug, Default)]
pub(crate) struct UnreportedFailures {
    failures: BTreeMap<u64, Error>,
    /// The id of the most recent failure.
    last: u64,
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
        self.last += 1;
        self.failures.insert(self.last, error);
        self.last
    }

    /// Removes a failure, because a ticket has returned it.
    pub(crate) fn mark_reported(&mut self, number: u64) {
        self.failures.remove(&number);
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
