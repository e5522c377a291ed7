//! `DryRun`: shows a producer what a table would make of its records, before it sends them.

use rtrans::{RecordRef, TransId, TypeNo};

use crate::shape::names::TEXT;
use crate::shape::pins::Pin;
use crate::shape::rows::Rows;
use crate::shape::tree::{Shape, Trial};

/// Applies a table's own rule to records, and keeps only the resulting shape.
#[derive(Debug)]
pub struct DryRun {
    rows: Rows,
    next: TransId,
}

impl Shape {
    /// Returns only the top-level columns and pins that `wanted` names, without any counts. So it tells a producer that
    /// may not read the table only the number of other columns. `requested` has the stream's pins.
    #[must_use]
    pub fn excerpt(&self, requested: &[Pin], wanted: &[Pin]) -> Shape {
        let is_wanted = |key: Option<&String>| wanted.iter().any(|pin| pin.path.first() == key);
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
        excerpt.update_rule();
        excerpt.forget_counts();
        let other_leaves = self.root.leaves().saturating_sub(excerpt.root.leaves());
        excerpt.trial = Some(Trial { other_leaves, ..Trial::default() });
        excerpt
    }

    /// After a [`DryRun`], returns the first record with a large number that a double has rounded, unless a person has
    /// chosen that type.
    pub fn first_rounded(&self) -> Option<u64> {
        self.trial.as_ref()?.rounded.first
    }
}

impl DryRun {
    /// Begins with a table that has `shape`, and then gets `pins`. Its records count from 1.
    pub fn new(mut shape: Shape, pins: &[Pin]) -> DryRun {
        for pin in pins {
            shape.pin(pin);
        }
        DryRun { rows: Rows::new(shape), next: TransId::FIRST }
    }

    /// Adds the next record.
    pub fn add(&mut self, bytes: &[u8]) {
        if self.rows.is_full() || self.rows.is_full_for(bytes) {
            self.rows.discard();
        }
        self.rows.add(RecordRef { id: self.next, type_no: TypeNo(0), appended_at: None, bytes });
        self.next = self.next.next();
    }

    /// Returns the shape after the last record, with the counts of only these records.
    pub fn finish(self) -> Shape {
        self.rows.into_shape()
    }
}
