//! `Hedges`: the budget of second requests, which are sent next to silent ones. Pure.

/// How much hedges may request, in percent of all bytes that have arrived.
const HEDGE_PERCENT: u64 = 3;

/// How much they may request in addition, so that there can be hedges before much has arrived. This is the
/// length of a long run.
const LENT_BYTES: u64 = 16 << 20;

/// The hedges so far, and what they have cost.
#[derive(Debug, Default)]
pub(super) struct Hedges {
    /// Open hedges to the same source as the silent request.
    open_same: u32,
    /// The bytes that all hedges have requested. A hedge to another source does not count if it replaced the
    /// silent request, which has brought nothing.
    asked_bytes: u64,
}

/// One hedge.
#[derive(Debug, Clone, Copy)]
pub(super) struct Hedge {
    pub(super) bytes: u64,
    /// Whether it goes to the same source as the silent request.
    pub(super) is_same: bool,
}

impl Hedges {
    /// Returns whether the budget allows one more hedge, given all bytes that have arrived. To the same
    /// source, only one hedge at a time may use the additional bytes.
    pub(super) fn may_open(&self, hedge: Hedge, fetched_bytes: u64) -> bool {
        let paid_bytes = fetched_bytes.saturating_mul(HEDGE_PERCENT) / 100;
        let asked_bytes = self.asked_bytes.saturating_add(hedge.bytes);
        // The first hedge may have any length.
        let is_lent = self.asked_bytes == 0 || asked_bytes <= paid_bytes.saturating_add(LENT_BYTES);
        if hedge.is_same {
            self.asked_bytes <= paid_bytes || (self.open_same == 0 && is_lent)
        } else {
            is_lent
        }
    }

    pub(super) fn open(&mut self, hedge: Hedge) {
        self.open_same += u32::from(hedge.is_same);
        self.asked_bytes = self.asked_bytes.saturating_add(hedge.bytes);
    }

    /// Records that a hedge has replaced the silent request.
    pub(super) fn took_over(&mut self, hedge: Hedge) {
        self.close(hedge);
        if !hedge.is_same {
            self.asked_bytes = self.asked_bytes.saturating_sub(hedge.bytes);
        }
    }

    /// Records that a hedge is no longer open as a hedge.
    pub(super) fn close(&mut self, hedge: Hedge) {
        self.open_same -= u32::from(hedge.is_same);
    }
}
