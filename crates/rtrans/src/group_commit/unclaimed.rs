//! `Unclaimed`: failures of appends that nobody has waited for. A log continues after a full disk, so without this
//! list nothing would show that the records of a dropped ticket are missing.

use std::collections::BTreeMap;

use crate::error::Error;

/// How many failures are kept. Producers that wait for their tickets leave very few.
const FAILURES_MAX: usize = 1024;

/// The number of a failure that no ticket can claim.
const NOBODY: u64 = 0;

/// The failures that have hit tickets, until one of those tickets, a sync or a close returns them.
#[derive(Debug, Default)]
pub(crate) struct Unclaimed {
    failures: BTreeMap<u64, Error>,
    /// The number of the last failure.
    last: u64,
}

impl Unclaimed {
    /// Adds a failure, and returns the number by which its tickets claim it.
    pub(crate) fn add(&mut self, error: Error) -> u64 {
        if self.failures.len() >= FAILURES_MAX
            && let Some((_, oldest)) = self.failures.pop_first()
        {
            // One entry stands for all that have no room, so that none goes unreported.
            self.failures.clear();
            self.failures.insert(NOBODY, oldest);
        }
        self.last += 1;
        self.failures.insert(self.last, error);
        self.last
    }

    /// Removes a failure, because a ticket has returned it.
    pub(crate) fn claim(&mut self, number: u64) {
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
        let mut unclaimed = Unclaimed::default();
        let numbers: Vec<u64> = (0..3 * FAILURES_MAX).map(|_| unclaimed.add(Error::Closed)).collect();
        assert!(unclaimed.failures.len() <= FAILURES_MAX);
        numbers.into_iter().skip(1).for_each(|number| unclaimed.claim(number));
        assert!(unclaimed.take().is_some());
        assert!(unclaimed.take().is_none());
    }
}
