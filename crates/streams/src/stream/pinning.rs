//! Pins (type overrides, parsers and drops of columns). A pin that rewrites the table checks for disk space first, and can be cancelled
//! or rolled back.

use std::sync::{Arc, Mutex};

use host::locked;

use sealer::{Dataset, Pin, PinGuard, SealedTables, Shape, abandon_pin};

use crate::error::Error;
use crate::metadata::deletions::EndedDrop;
use crate::node::Node;
use crate::stream::NamedStream;

/// Lets a stream's pending pins (column type overrides that its table does not have yet) be aborted.
#[derive(Debug)]
pub(super) struct PinControl {
    node: Arc<Node>,
    /// Why the pending pins must be rolled back. Cleared once the rollback is done.
    abort: Mutex<Option<String>>,
    /// Why pending pins (column type overrides) were last rolled back.
    last_rollback_reason: Mutex<String>,
}

impl PinControl {
    pub(super) fn new(node: &Arc<Node>) -> PinControl {
        PinControl { node: Arc::clone(node), abort: Mutex::default(), last_rollback_reason: Mutex::default() }
    }

    pub(super) fn abort(&self, reason: &str) {
        locked(&self.abort).get_or_insert_with(|| reason.to_owned());
    }

    pub(super) fn is_aborted(&self) -> bool {
        locked(&self.abort).is_some()
    }
}

impl PinGuard for PinControl {
    fn expect_may_write(&self, bytes: u64) -> Result<(), sealer::Error> {
        if self.node.spare_store_bytes().is_some_and(|free| free < bytes) {
            self.abort("the store's disk has no space for a second copy of the rows");
        }
        match &*locked(&self.abort) {
            Some(reason) => {
                Err(sealer::Error::Store { what: format!("a pin was stopped: {reason}"), is_transient: true })
            }
            None => Ok(()),
        }
    }
}

impl NamedStream {
    /// Returns `pin` with keys in the place of the SQL names of `table`, a snapshot of this stream. Does not block.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the stream cannot take the pin.
    pub fn resolve_pin(&self, table: &Dataset, mut pin: Pin) -> Result<Pin, Error> {
        let name = self.name();
        let empty = Shape::empty();
        let schema = table.shape().unwrap_or(&empty);
        pin = schema.with_keys(pin);
        if let Some(reason) = schema.obstacle_to(&pin) {
            return Err(Error::Invalid(reason));
        }
        if pin.is_dropped() && self.is_compacted() {
            return Err(Error::Invalid(format!(
                "{name} is a compacted topic, whose log is refilled from its table, so it cannot drop a column; \
                 to remove a pin, pin its path as auto"
            )));
        }
        // The sealer would finish a pending drop first, and this pin would then accept the column again unnoticed.
        let pending = self.state.metadata().pins().into_iter().find(|requested| requested.drops(&pin));
        if let Some(dropped) = pending.filter(|_| !pin.is_dropped() && !pin.is_auto()) {
            return Err(Error::Invalid(format!(
                "{} is being dropped: `loghold stream pin {name} --cancel` stops that",
                dropped.path()
            )));
        }
        let path = pin.path();
        if pin.is_auto() && !self.known_pins(table).iter().any(|known| known.path() == path) {
            return Err(Error::Invalid(format!("{name} has no pin of {path}, and has not dropped it")));
        }
        let metadata = self.state.metadata();
        if pin.is_auto()
            && !metadata.schemas.is_empty()
            && metadata.decision_at(&path).is_none()
            && metadata.guess_at(&path).is_some()
        {
            return Err(Error::Invalid(format!(
                "{path} has no pin, but the type that a schema has declared: to override that, pin another type"
            )));
        }
        Ok(pin)
    }

    /// Returns the requested pins and those of the table. A pin that is in both occurs twice.
    fn known_pins(&self, table: &Dataset) -> Vec<Pin> {
        let mut pins = self.state.metadata().pins();
        pins.extend_from_slice(table.shape().map_or_default(Shape::pins));
        pins
    }

    /// Fails unless each record of the log can be rebuilt from the table, as a compacted topic needs it.
    pub(super) fn ensure_log_can_be_refilled(&self) -> Result<(), Error> {
        let name = self.name();
        let table = self.output.snapshot()?;
        let refusal = "cannot become a compacted topic, whose log is refilled from its table";
        if let Some(path) = self.known_pins(&table).iter().find(|pin| pin.is_dropped()).map(Pin::path) {
            return Err(Error::Invalid(format!(
                "{name} {refusal}: its column {path} is dropped; to accept it again, pin it as auto"
            )));
        }
        let Some(shape) = table.shape() else { return Ok(()) };
        for (last, part) in [
            (shape.last_incomplete_record(), "a column that was dropped"),
            (shape.last_record_without_sent_value(), "the bytes that their values were decoded from"),
        ] {
            if last >= self.reader()?.first_id().get() {
                return Err(Error::Invalid(format!(
                    "{name} {refusal}: its rows up to record {last} lack {part}; first remove those records from the \
                     log with POST /v1/streams/{name}/trim?before={}",
                    last + 1
                )));
            }
        }
        Ok(())
    }

    /// Overrides the type of a column, and returns once the table has the new type. If the store is unreachable or the
    /// server crashes, the sealer resumes the work later.
    pub(crate) fn pin(&self, pin: Pin) -> Result<(), Error> {
        let NamedStream { state, output, .. } = self;
        self.prepare_sealing()?;
        let table = output.snapshot()?;
        let pin = self.resolve_pin(&table, pin)?;
        let applied = table.shape().and_then(|schema| schema.pin_at(&pin.path()));

        // The records that arrived while a column was dropped must not get their values when it is accepted again.
        let mut ended = None;
        if let Some(dropped) = applied.filter(|applied| pin.is_auto() && applied.is_dropped()) {
            let _aligned = self.lock_aligned()?;
            let last = self.seal_all()?;
            ended = table.shape().map(|schema| schema.past_drop(dropped, last));
        }

        if table.shape().is_some_and(|schema| schema.is_rewritten_by(&pin)) {
            self.ensure_space_for_rewrite(table.sealed_bytes())?;
            // Query engines have already seen the Iceberg field ids of the unsealed records' columns. Sealing those
            // records before the rewrite preserves the ids.
            if !table.shared_chunks().is_empty() && !self.pending_pins()?.contains(&pin) {
                output.seal_now()?;
            }
        }

        let known = self.known_pins(&table);
        state.update_metadata(|metadata, now_ms| {
            // The pins within a dropped column go with it.
            for within in known.iter().filter(|known| pin.drops(known) && known.path() != pin.path()) {
                metadata.pin(within.removal(), now_ms);
            }
            if let Some(range) = ended {
                metadata.deletions.drops.push(EndedDrop {
                    at_ms: metadata.next_timestamp(now_ms),
                    is_from_schema: false,
                    range,
                });
            }
            if pin.is_auto()
                && metadata.schemas.is_empty()
                && metadata.decision_at(&pin.path()).is_none_or(Pin::is_auto)
            {
                metadata.remove_guess(&pin.path(), now_ms);
            }
            metadata.pin(pin.clone(), now_ms);
        })?;
        output.wake();

        // The changed metadata gives the sealer a new plan, so this call rewrites the table for the pin before it seals
        // anything.
        let sealed = output.seal();
        self.roll_back_failed_pins(sealed.as_ref().err());
        let metadata = state.metadata();
        if !state.planned_pins(&metadata).iter().chain(metadata.decided()).any(|kept| *kept == pin) {
            let reason = locked(&state.pin_control.last_rollback_reason).clone();
            return Err(Error::PinRolledBack { reason });
        }
        sealed.map_err(|error| match error {
            sealer::Error::Store { what, is_transient } => sealer::Error::Store {
                what: format!(
                    "{what}; the server has recorded the pin, and will continue applying it unless you cancel it"
                ),
                is_transient,
            },
            error => error,
        })?;

        output.refresh()?;
        self.adopt_drops_of(
            output.table_status().as_ref().and_then(|table_status| table_status.dataset.shape()),
        )?;
        output.wake_keeper();
        // Engines that read the store must lose a dropped column now too. Maintenance reports a failure.
        let _retried = output.publish_iceberg();
        Ok(())
    }

    /// Fails unless the store has space for a second copy of a table of `needed` bytes. Deletes dead files if that helps.
    pub(super) fn ensure_space_for_rewrite(&self, needed: u64) -> Result<(), Error> {
        let NamedStream { state, output, .. } = self;
        let dead = state.dead_files.bytes().unwrap_or(0);
        if state.node.spare_store_bytes().is_some_and(|free| free < needed && needed <= free + dead) {
            output.delete_dead_files()?;
        }
        match state.node.spare_store_bytes() {
            Some(free) if free < needed => Err(Error::DiskFull { stream: state.name.clone(), needed, free }),
            _ => Ok(()),
        }
    }

    /// Adds `pins` to a stream that has never had a record. Columns that are already pinned keep their type.
    pub(crate) fn ensure_schema(&self, pins: Vec<Pin>) -> Result<(), Error> {
        let NamedStream { state, output, .. } = self;
        if self.state(0)?.next.previous().is_none() {
            state.update_metadata(|metadata, now_ms| {
                let pinned: Vec<String> = metadata.pins().iter().map(Pin::path).collect();
                for pin in pins.into_iter().filter(|pin| !pinned.contains(&pin.path())) {
                    metadata.pin(pin, now_ms);
                }
            })?;
            output.wake();
        }
        Ok(())
    }

    /// Cancels the pins that the table does not have yet, and deletes their partial files. Returns the cancelled pins.
    pub(crate) fn cancel_pins(&self) -> Result<Vec<Pin>, Error> {
        let state = &self.state;
        let before = self.pending_pins()?;
        if !before.is_empty() {
            state.pin_control.abort("it was cancelled");
            self.roll_back_pins()?;
        }
        // A pin whose rewrite completed before the abort stays in the metadata, and is not reported as cancelled.
        let kept = self.requested_pins();
        Ok(before.into_iter().filter(|pin| !kept.contains(pin)).collect())
    }

    /// Rolls back the pending pins if they were aborted or hit a damaged file, because a pending pin blocks all
    /// sealing. Returns whether a rollback was done.
    pub(super) fn roll_back_failed_pins(&self, failure: Option<&sealer::Error>) -> bool {
        let state = &self.state;
        if let Some(damaged @ sealer::Error::Damaged { name, .. }) = failure
            && name.starts_with("chunks/")
            && self.pending_pins().is_ok_and(|pins| !pins.is_empty())
        {
            state.pin_control.abort(&format!("{damaged}, which `loghold stream accept-loss` repairs"));
        }
        state.pin_control.is_aborted() && self.roll_back_pins().is_ok()
    }

    pub(super) fn roll_back_pins(&self) -> Result<(), Error> {
        let NamedStream { state, output, .. } = self;
        output.without_sealer(|| {
            let Some(reason) = locked(&state.pin_control.abort).clone() else { return Ok(()) };
            state.node.ownership.ensure_owner()?;
            state.merge_with_store()?;

            // Delete the files of the aborted table rewrite before updating the stream metadata, because the disk may
            // be too full to save the metadata.
            abandon_pin(&state.table_store(), &state.node.clock)?;
            let schema = match self.sealed_schema() {
                Ok(schema) => schema,
                Err(error) => {
                    // After data loss the table may have no readable schema. Only the sealer can repair that, and it is
                    // blocked while a request to abort the pins is pending, so clear that request.
                    *locked(&state.pin_control.abort) = None;
                    return Err(error);
                }
            };

            let before = state.metadata();
            state.update_metadata(|metadata, now_ms| {
                if let Some(schema) = &schema {
                    metadata.withdraw_pins(schema, now_ms);
                }
            })?;
            if state.metadata() != before {
                tracing::warn!(stream = state.name, "a pin was rolled back: {reason}");
            }

            if let Some(schema) = &schema {
                self.postpone_declared_types(schema, &reason);
            }

            *locked(&state.pin_control.last_rollback_reason) = reason;
            *locked(&state.pin_control.abort) = None;
            output.wake();
            Ok(())
        })
    }

    /// Withdraws the pins without a timestamp that conflict with the table's own pins. An earlier Loghold version wrote
    /// such pins into the data directory, which may be an old backup, so the table wins.
    pub(super) fn withdraw_undated_pins(&self) -> Result<(), Error> {
        let state = &self.state;
        let schema = if state.metadata().has_undated_pins() { self.sealed_schema()? } else { None };
        state.update_metadata(|metadata, now_ms| {
            if let Some(schema) = &schema {
                metadata.withdraw_undated_pins(schema, now_ms);
            }
        })
    }

    /// Returns the requested pins that a table with `schema` does not have yet. Does not block.
    pub fn pins_missing_in(&self, schema: &Shape) -> Vec<Pin> {
        self.requested_pins().into_iter().filter(|pin| !schema.has_pin(pin)).collect()
    }

    /// Returns the pins that were requested for the stream, without declared types that have to wait.
    pub fn requested_pins(&self) -> Vec<Pin> {
        self.state.planned_pins(&self.state.metadata())
    }

    fn pending_pins(&self) -> Result<Vec<Pin>, Error> {
        let state = &self.state;
        state.merge_with_store()?;
        let schema = if state.metadata().pins().is_empty() { None } else { self.sealed_schema()? };
        Ok(schema.map_or_default(|schema| self.pins_missing_in(&schema)))
    }

    pub(super) fn sealed_schema(&self) -> Result<Option<Shape>, Error> {
        Ok(SealedTables::of(&self.state.table_store()).look()?.shape().cloned())
    }
}
