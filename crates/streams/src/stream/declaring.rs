//! Declares the types of new columns, for a producer that knows them, such as the reader of a Parquet file.

use std::time::Duration;

use quantity::show_bytes;
use sealer::{Dataset, Declared, Pin, Shape};

use crate::error::Error;
use crate::metadata::recovered::RecoveredRun;
use crate::stream::NamedStream;
use crate::stream::schema_health::Postponed;

/// How long a rewrite for declared types waits after it was cancelled, or has met a damaged file.
pub(super) const REWRITE_RETRY_INTERVAL: Duration = Duration::from_mins(5);

/// Reports the state of columns, and changes nothing. The response also has their [excerpt](Shape::excerpt).
#[derive(Clone, Debug)]
pub struct LookUpColumns {
    /// The columns. Their types do not matter.
    pub pins: Vec<Pin>,
    /// Makes the paths [a header](Shape::match_header), which also finds these columns of earlier headers.
    pub header_after: Option<Vec<Pin>>,
    /// Whether the table as it was last read suffices, if it has all of these columns. A snapshot costs more, and may need
    /// the store.
    pub may_be_stale: bool,
}

/// The state of a column that was declared or looked up.
#[derive(Clone, Debug)]
pub struct DeclaredColumn {
    /// The pin of the request, with the keys that its path has found.
    pub pin: Pin,
    /// Whether the column exists.
    pub state: Declared,
    /// The guess that an earlier declaration has made.
    pub guess: Option<Pin>,
    /// Whether it is a long that a fraction would widen to a double.
    pub takes_fractions: bool,
}

/// The response to a lookup.
#[derive(Debug)]
pub struct FoundColumns {
    /// The columns of the request.
    pub columns: Vec<DeclaredColumn>,
    /// The table's schema with only those.
    pub excerpt: Shape,
    /// The paths of all [columns that a complete file would have](Shape::input_columns).
    pub input_columns: Vec<String>,
}

impl LookUpColumns {
    /// Returns the response of a table with this shape, whose stream has the `requested` pins.
    pub fn in_table(mut self, shape: &Shape, requested: &[Pin]) -> FoundColumns {
        if let Some(earlier) = &self.header_after {
            shape.match_header(&[requested, earlier].concat(), &mut self.pins);
        }
        let excerpt = shape.excerpt(requested, &self.pins);
        let columns = DeclaredColumn::all(shape, requested, self.pins);
        FoundColumns { columns, excerpt, input_columns: shape.input_columns(requested) }
    }
}

impl DeclaredColumn {
    fn all(shape: &Shape, requested: &[Pin], pins: Vec<Pin>) -> Vec<DeclaredColumn> {
        let states = Shape::declare(Some(shape), requested, &pins);
        let widening = shape.columns().into_iter().filter(|column| column.takes_fractions);
        let widening: Vec<String> = widening.map(|column| column.path).collect();
        let column = |(pin, state): (Pin, Declared)| DeclaredColumn {
            guess: shape.effective_pin(requested, &pin).filter(|known| known.is_guess()).cloned(),
            takes_fractions: widening.contains(&pin.path()),
            pin,
            state,
        };
        pins.into_iter().zip(states).map(column).collect()
    }
}

impl NamedStream {
    pub(crate) fn look_up_columns(&self, lookup: LookUpColumns) -> Result<FoundColumns, Error> {
        let requested = self.state.metadata().pins();
        if lookup.may_be_stale
            && let Some(table_status) = self.output.table_status()
            && let Some(shape) = table_status.dataset.shape()
        {
            let found = lookup.clone().in_table(shape, &requested);
            let is_settled = |(column, pin): (&DeclaredColumn, &Pin)| {
                let exists = matches!(column.state, Declared::Inferred(_) | Declared::Pinned(_));
                exists && column.pin == *pin
            };
            if found.columns.iter().zip(&lookup.pins).all(is_settled) {
                return Ok(found);
            }
        }
        let table = self.table_with_records()?;
        Ok(lookup.in_table(table.as_ref().and_then(Dataset::shape).unwrap_or(&Shape::empty()), &requested))
    }

    /// A stream that has never had a record has no columns, so it takes a declaration while the store is unreachable.
    fn table_with_records(&self) -> Result<Option<Dataset>, Error> {
        let has_records = self.state(0)?.next.previous().is_some();
        Ok(has_records.then(|| self.output.snapshot()).transpose()?)
    }

    pub(crate) fn widen_column(&self, wanted: &Pin) -> Result<(), Error> {
        let table = self.output.snapshot()?;
        let empty = Shape::empty();
        let widening = table.shape().unwrap_or(&empty).widening(&self.state.metadata().pins(), wanted);
        widening.map_err(Error::Invalid)?.map_or(Ok(()), |pin| self.pin(pin))
    }

    /// Returns whether the schema with this digest was [declared](crate::DeclareSchema). Does not block.
    pub fn has_schema(&self, digest: &str) -> bool {
        self.state.metadata().schemas.contains(digest)
    }

    /// Returns whether the table lacks declared types, because their rewrite was stopped. Each schema must then be declared
    /// again before its records are appended, which fails if it needs them. Does not block.
    pub fn postpones_declared_types(&self) -> bool {
        self.state.schema_health.is_postponing()
    }

    /// Returns whether any schema was declared whose digest `matches`. Does not block.
    pub fn has_schema_that(&self, matches: impl Fn(&str) -> bool) -> bool {
        self.state.metadata().schemas.iter().any(|digest| matches(digest))
    }

    /// Returns the state of each column, and pins those that are [`Declared::New`]. If they are those of the `schema` with
    /// this digest, it also promotes the others.
    pub(crate) fn declare_columns(
        &self,
        pins: &[Pin],
        schema: Option<&str>,
    ) -> Result<Vec<DeclaredColumn>, Error> {
        let NamedStream { state, output, .. } = self;
        self.resume_declared_types();
        let table = self.table_with_records()?;
        let has_records = table.is_some();
        let empty = Shape::empty();
        let shape = table.as_ref().and_then(Dataset::shape).unwrap_or(&empty);
        let promotions = |requested: &[Pin]| schema.map_or_default(|_| shape.promotions(requested, pins));

        // As before any rewrite, sealing preserves the field ids that engines have seen.
        let has_chunks = table.as_ref().is_some_and(|table| !table.shared_chunks().is_empty());
        let sealed_bytes = table.as_ref().map_or(0, Dataset::sealed_bytes);
        if has_chunks && !promotions(&self.requested_pins()).is_empty() {
            self.ensure_promotion_can_run(sealed_bytes)?;
            self.prepare_sealing()?;
            output.seal_now()?;
        }

        let mut columns = Vec::new();
        let mut has_new_pins = false;
        state.update_metadata(|metadata, now_ms| {
            let requested = state.planned_pins(metadata);
            let mut pins = pins.to_vec();
            shape.position_guesses(&requested, &mut pins);
            columns = DeclaredColumn::all(shape, &requested, pins);
            for DeclaredColumn { pin, state, .. } in &columns {
                // A person's pin only hides the type of a schema.
                let hiding = schema.and_then(|_| metadata.decided().find(|decided| decided.overrides(pin)));
                if let Some(hiding) = hiding {
                    let known: Vec<Pin> = metadata.guesses().cloned().collect();
                    for guess in shape.hidden_guesses(hiding, known, pin) {
                        metadata.declare(&guess, now_ms);
                    }
                } else if *state == Declared::New {
                    metadata.declare(pin, now_ms);
                }
            }
            for promotion in promotions(&requested) {
                metadata.declare(&promotion, now_ms);
            }
            has_new_pins = state.planned_pins(metadata) != requested;
            schema.inspect(|digest| metadata.add_schema(digest));
        })?;

        if has_new_pins {
            output.wake();
            // Queries continue the schema of the last chunk, which gets the pins in the sealer's next step. If that fails
            // now, it is retried before any further record is sealed, so the producer need not wait for it.
            if has_records && let Err(error) = self.apply_declared_pins() {
                tracing::debug!(stream = state.name, %error, "the declared columns are not in the table yet");
            }
        }
        // The rewrite may have been stopped meanwhile.
        if state.schema_health.is_postponing() && !promotions(&self.requested_pins()).is_empty() {
            self.ensure_promotion_can_run(sealed_bytes)?;
        }
        Ok(columns)
    }

    /// A producer whose values would stay NULL has to retry.
    fn ensure_promotion_can_run(&self, table_bytes: u64) -> Result<(), Error> {
        let health = &self.state.schema_health;
        let reason = match (health.postponed(), self.ensure_space_for_rewrite(table_bytes)) {
            (_, Err(Error::DiskFull { needed, free, .. })) => {
                format!(
                    "it takes {}, and the store's disk has only {} to spare",
                    show_bytes(needed),
                    show_bytes(free)
                )
            }
            (Some(postponed), _) => postponed.reason,
            (None, space) => {
                health.set_blocked(None);
                return space;
            }
        };
        health.set_blocked(Some((self.state.node.clock.monotonic(), reason.clone())));
        Err(Error::unavailable(format!(
            "a new schema needs a rewrite of the table {}: {reason}",
            self.name()
        )))
    }

    /// After a rewrite was stopped, takes the declared types that need it out of the sealer's plan.
    pub(super) fn postpone_declared_types(&self, table: &Shape, reason: &str) {
        let state = &self.state;
        let mut pins = state.metadata().pins();
        pins.retain(|pin| pin.is_guess() && table.is_rewritten_by(pin));

        let delay = if self.has_space_for_rewrite() { REWRITE_RETRY_INTERVAL } else { Duration::ZERO };
        let until = state.node.clock.monotonic() + delay;
        state.set_postponed((!pins.is_empty()).then(|| Postponed { pins, reason: reason.to_owned(), until }));
    }

    /// Puts postponed types back into the plan, once their rewrite may succeed or a person has overridden them.
    pub(super) fn resume_declared_types(&self) {
        let state = &self.state;
        let Some(postponed) = state.schema_health.postponed() else { return };
        let is_overridden = !state.metadata().pins().iter().any(|pin| postponed.pins.contains(pin));
        if is_overridden || (state.node.clock.monotonic() >= postponed.until && self.has_space_for_rewrite())
        {
            state.set_postponed(None);
            state.schema_health.set_blocked(None);
            self.output.wake();
        }
    }

    fn has_space_for_rewrite(&self) -> bool {
        self.state.node.spare_store_bytes().is_none_or(|free| free >= self.output.sealed_bytes())
    }

    /// Applies the declared types that a recovered directory has and the table lacks. Until then, queries would round the
    /// decimals of its records, or return NULL. Unless the table has yet to see records of that directory, a rewrite is
    /// left to the sealer, and delays no start.
    pub(crate) fn apply_recovered_types(&self) -> Result<(), Error> {
        let Some(table) = self.output.table_status().map(|table_status| table_status.dataset) else {
            return Ok(());
        };
        let lacks_types =
            table.shape().is_some_and(|shape| self.pins_missing_in(shape).iter().any(Pin::is_guess));
        if !lacks_types {
            return Ok(());
        }

        let is_unsealed = |run: &RecoveredRun| run.after + run.copied.len() > table.last_sealed();
        // Without a journal, records also stay in place if the other owner has sealed none.
        let has_own_unsealed =
            self.state.node.journal.is_none() && self.reader()?.next_id().get() > table.last_sealed() + 1;
        let needs_rewrite =
            |shape: Shape| self.pins_missing_in(&shape).iter().any(|pin| shape.is_rewritten_by(pin));
        if has_own_unsealed
            || self.state.metadata().recovered.iter().any(is_unsealed)
            || !self.sealed_schema()?.is_some_and(needs_rewrite)
        {
            self.apply_declared_pins()?;
        }
        Ok(())
    }

    pub(super) fn apply_declared_pins(&self) -> Result<(), Error> {
        self.prepare_sealing()?;
        let sealed = self.output.seal();
        self.roll_back_failed_pins(sealed.as_ref().err());
        sealed?;
        self.output.refresh()?;
        Ok(())
    }
}
