//! Lets a query wait for the promotion of a column, which it would otherwise see without its newest values.

use std::sync::PoisonError;
use std::time::Duration;

use host::locked;
use sealer::Dataset;

use crate::output::Output;

/// How long after its first sight a promotion delays queries. The rewrite of a large table takes longer.
const PROMOTION_WAIT: Duration = Duration::from_secs(5);

impl Output {
    /// Like [`Output::snapshot`], after the promotions that its values call for, if they are soon done.
    pub(crate) fn promoted_snapshot(&self) -> Result<Dataset, sealer::Error> {
        loop {
            let ended = locked(&self.status).promotions_ended;
            let snapshot = self.snapshot()?;
            let Some(wait) = self.request_promotions(&snapshot) else { return Ok(snapshot) };
            let waited = self
                .promoted
                .wait_timeout_while(locked(&self.status), wait, |status| status.promotions_ended == ended);
            if waited.unwrap_or_else(PoisonError::into_inner).1.timed_out() {
                return Ok(snapshot);
            }
        }
    }

    /// Wakes the sealer's task if `dataset` calls for a promotion. Returns how long that is still worth waiting for.
    pub(super) fn request_promotions(&self, dataset: &Dataset) -> Option<Duration> {
        let is_due = self.source().promotes_columns()
            && dataset.shape().is_some_and(|shape| !shape.promotions_for_values().is_empty());
        let now = self.now();
        let mut status = locked(&self.status);
        status.promotion_due_since = is_due.then(|| status.promotion_due_since.unwrap_or(now));
        let since = status.promotion_due_since?;
        self.configured.notify_one();
        PROMOTION_WAIT.checked_sub(now.saturating_sub(since))
    }

    /// Wakes the queries that wait for a promotion.
    pub(crate) fn end_promotion(&self) {
        let mut status = locked(&self.status);
        status.promotions_ended += 1;
        status.promotion_due_since = None;
        self.promoted.notify_all();
    }
}
