//! `DryRun`: lets a producer preview the schema that its records would get, before it sends them.
//!
//! The producer runs inference itself, on an *excerpt*: the part of the table's schema with the columns that it writes.

use std::time::SystemTime;

use rtrans::{RecordRef, TransId, TypeNo};

use crate::inference::names::TEXT;
use crate::inference::pins::Pin;
use crate::inference::rows::RowBuilder;
use crate::inference::tree::{DryRunState, Shape};

/// Runs schema inference on records, and keeps only the resulting schema.
#[derive(Debug)]
pub struct DryRun {
    rows: RowBuilder,
    next_id: TransId,
    /// A timestamp without a year gets it from this.
    arrival: SystemTime,
}

impl Shape {
    /// Returns a schema with only the top-level columns and pins that `wanted` names, and with all counts reset. Of
    /// the other columns, a producer without read access learns only how many there are.
    ///
    /// `requested` has the stream's pins, which the table may not have applied yet.
    #[must_use]
    pub fn excerpt(&self, requested: &[Pin], wanted: &[Pin]) -> Shape {
        let is_wanted = |key: Option<&String>| wanted.iter().any(|pin| pin.path.first() == key);
        // The columns that are parsed from lines of text belong to `_text`.
        let has_lines = is_wanted(Some(&TEXT.to_owned()));
        let mut excerpt = Shape::new(&[]);
        let fields = self
            .root
            .fields
            .iter()
            .filter(|field| is_wanted(Some(&field.key)) || (has_lines && field.is_parsed));
        excerpt.root.fields = fields.cloned().collect();
        excerpt.last_id = self.last_id;
        excerpt.pins = self.pins.iter().filter(|pin| is_wanted(pin.path.first())).cloned().collect();
        for pin in requested.iter().filter(|pin| is_wanted(pin.path.first()) && !self.has_pin(pin)) {
            excerpt.pin(pin);
        }
        excerpt.reset_counts();
        let other_leaves = self.root.leaves().saturating_sub(excerpt.root.leaves());
        excerpt.dry_run = Some(DryRunState { other_leaves, ..DryRunState::default() });
        excerpt
    }

    /// After a [`DryRun`] on an excerpt, returns the first record with a number beyond 2^53 that a double column has
    /// rounded. Columns that the user has pinned do not count.
    pub fn first_rounded(&self) -> Option<u64> {
        self.dry_run.as_ref()?.rounded.first
    }
}

impl DryRun {
    /// Starts from `shape` with `pins` applied. Records are numbered from 1.
    pub fn new(mut shape: Shape, pins: &[Pin], arrival: SystemTime) -> DryRun {
        for pin in pins {
            shape.pin(pin);
        }
        DryRun { rows: RowBuilder::new(shape), next_id: TransId::FIRST, arrival }
    }

    /// Adds the next record.
    pub fn add(&mut self, bytes: &[u8]) {
        if self.rows.is_full() || self.rows.is_full_for(bytes) {
            self.rows.discard();
        }
        self.rows.add(RecordRef {
            id: self.next_id,
            type_no: TypeNo(0),
            appended_at: Some(self.arrival),
            bytes,
        });
        self.next_id = self.next_id.next();
    }

    /// Returns how many values so far would be in no column, or would be rounded.
    pub fn unfit_values(&self) -> u64 {
        let shape = self.rows.shape();
        shape.misfits() + shape.dry_run.as_ref().map_or(0, |state| state.rounded.times)
    }

    /// Returns the schema after the last record. If the run began with an excerpt, it counts only these records.
    pub fn finish(self) -> Shape {
        self.rows.into_shape()
    }
}
