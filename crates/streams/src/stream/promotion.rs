//! Promotes the columns that have no cell for a valid value, such as a timestamp among dates. The schema notes the type
//! that such a column needs, and this declares it, which rewrites the table.

use sealer::Pin;

use crate::error::Error;
use crate::stream::NamedStream;
use crate::stream::declaring::REWRITE_RETRY_INTERVAL;

impl NamedStream {
    /// Applies the promotions that the table, as it was last read, calls for. Returns whether there were any.
    pub(super) fn promote_columns(&self) -> bool {
        let Some(table) = self.output.table_status().map(|table_status| table_status.dataset) else {
            return false;
        };
        let mut promotions = table.shape().map_or_default(sealer::Shape::promotions_for_values);
        if promotions.is_empty() {
            return false;
        }
        let metadata = self.state.metadata();
        promotions.retain(|pin| {
            metadata.guess_at(&pin.path()) != Some(pin)
                && !metadata.decided().any(|decided| decided.overrides(pin))
        });
        let now = self.state.node.clock.monotonic();
        if promotions.is_empty() || !self.state.schema_health.may_promote(now) {
            return false;
        }

        let result =
            self.apply_promotions(&promotions, table.sealed_bytes(), !table.shared_chunks().is_empty());
        // A rewrite that was cancelled, or that has failed, withdraws its pins.
        let metadata = self.state.metadata();
        if promotions.iter().any(|pin| metadata.guess_at(&pin.path()) != Some(pin)) {
            self.state.schema_health.delay_promotions(now + REWRITE_RETRY_INTERVAL);
        }
        let columns = promotions.iter().map(Pin::to_string).collect::<Vec<_>>().join(", ");
        match &result {
            Ok(()) => {
                tracing::info!(stream = self.name(), "columns were promoted for their values: {columns}");
            }
            Err(error) => {
                tracing::warn!(stream = self.name(), %error, "a promotion will be retried: {columns}");
            }
        }
        result.is_ok()
    }

    fn apply_promotions(&self, promotions: &[Pin], sealed_bytes: u64, has_chunks: bool) -> Result<(), Error> {
        self.state.node.ownership.ensure_owner()?;
        // As before any rewrite, sealing preserves the field ids that engines have seen.
        if has_chunks {
            self.ensure_space_for_rewrite(sealed_bytes)?;
            self.output.seal_now()?;
        }
        self.state.update_metadata(|metadata, now_ms| {
            for pin in promotions {
                metadata.pin(pin.clone(), now_ms);
            }
        })?;
        self.apply_declared_pins()?;
        self.output.end_promotion();
        self.output.wake_keeper();
        Ok(())
    }
}
