//! `Hedges`: the byte budget for hedged requests, which duplicate a stalled request to cut tail latency. Pure.

/// The budget for hedges, in percent of all bytes received.
const HEDGE_PERCENT: u64 = 3;

/// An overdraft on the budget, which allows hedges before much has been received. It is the length of a long run.
const OVERDRAFT_BYTES: u64 = 16 << 20;

/// The hedges so far, and what they have cost.
#[derive(Debug, Default)]
pub(super) struct Hedges {
    /// Open hedges to the same source as the stalled request.
    open_same: u32,
    /// The bytes that all hedges have requested. A hedge to another source is refunded if it replaces the stalled
    /// request, because no bytes were then fetched twice.
    requested_bytes: u64,
}

/// One hedge.
#[derive(Debug, Clone, Copy)]
pub(super) struct Hedge {
    pub(super) bytes: u64,
    /// Whether the hedge goes to the same source as the stalled request.
    pub(super) is_same: bool,
}

impl Hedges {
    /// Returns whether the budget allows one more hedge, given all bytes received. Of the hedges to the same source,
    /// only one at a time may use the overdraft.
    pub(super) fn may_open(&self, hedge: Hedge, fetched_bytes: u64) -> bool {
        let budget_bytes = fetched_bytes.saturating_mul(HEDGE_PERCENT) / 100;
        let requested_bytes = self.requested_bytes.saturating_add(hedge.bytes);
        // The first hedge may have any length.
        let fits_overdraft =
            self.requested_bytes == 0 || requested_bytes <= budget_bytes.saturating_add(OVERDRAFT_BYTES);
        if hedge.is_same {
            self.requested_bytes <= budget_bytes || (self.open_same == 0 && fits_overdraft)
        } else {
            fits_overdraft
        }
    }

    pub(super) fn open(&mut self, hedge: Hedge) {
        self.open_same += u32::from(hedge.is_same);
        self.requested_bytes = self.requested_bytes.saturating_add(hedge.bytes);
    }

    /// Records that a hedge has replaced the stalled request.
    pub(super) fn on_won(&mut self, hedge: Hedge) {
        self.close(hedge);
        if !hedge.is_same {
            self.requested_bytes = self.requested_bytes.saturating_sub(hedge.bytes);
        }
    }

    /// Records that a hedge has ended, or has become a regular request.
    pub(super) fn close(&mut self, hedge: Hedge) {
        self.open_same -= u32::from(hedge.is_same);
    }
}
