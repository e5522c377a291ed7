//! `Hedges`: the scheduler's byte budget for *hedges*, which duplicate a stalled request to cut tail latency. The
//! budget keeps them from adding much traffic. Pure.

/// The budget for hedges, in percent of all bytes received.
const HEDGE_PERCENT: u64 = 3;

/// How far hedges may exceed the budget, so that they are possible before much has been received. It is the usual
/// length of one long request.
const OVERDRAFT_BYTES: u64 = 16 << 20;

/// The hedges so far, and what they have cost.
#[derive(Debug, Default)]
pub(super) struct Hedges {
    /// The number of open hedges that go to the same source as their stalled request.
    open_to_same_source: u32,
    /// The bytes that all hedges have requested. A hedge to another source is refunded if it replaces the stalled
    /// request, because no bytes were then fetched twice.
    requested_bytes: u64,
}

/// One hedge.
#[derive(Debug, Clone, Copy)]
pub(super) struct Hedge {
    /// The length that the hedge requests.
    pub(super) bytes: u64,
    /// Whether the hedge goes to the same source as the stalled request.
    pub(super) is_same_source: bool,
}

impl Hedges {
    /// Returns whether one more hedge may start. `fetched_bytes` is what all requests have received so far.
    ///
    /// A hedge to another source must fit in the budget plus the overdraft. A hedge to the same source may start
    /// while the budget is not exceeded, and may use the overdraft only if no other such hedge is open.
    pub(super) fn may_open(&self, hedge: Hedge, fetched_bytes: u64) -> bool {
        let budget_bytes = fetched_bytes.saturating_mul(HEDGE_PERCENT) / 100;
        let requested_bytes = self.requested_bytes.saturating_add(hedge.bytes);
        // The first hedge may have any length.
        let fits_overdraft =
            self.requested_bytes == 0 || requested_bytes <= budget_bytes.saturating_add(OVERDRAFT_BYTES);
        if hedge.is_same_source {
            self.requested_bytes <= budget_bytes || (self.open_to_same_source == 0 && fits_overdraft)
        } else {
            fits_overdraft
        }
    }

    /// Records that a hedge has started, and charges its length to the budget.
    pub(super) fn open(&mut self, hedge: Hedge) {
        self.open_to_same_source += u32::from(hedge.is_same_source);
        self.requested_bytes = self.requested_bytes.saturating_add(hedge.bytes);
    }

    /// Records that a hedge has replaced the stalled request.
    pub(super) fn on_won(&mut self, hedge: Hedge) {
        self.close(hedge);
        if !hedge.is_same_source {
            self.requested_bytes = self.requested_bytes.saturating_sub(hedge.bytes);
        }
    }

    /// Records that a hedge has ended, or has become a regular request.
    pub(super) fn close(&mut self, hedge: Hedge) {
        self.open_to_same_source -= u32::from(hedge.is_same_source);
    }
}
