//! `StreamModel`: what the responses have guaranteed about one stream, from its creation to its removal. Pure.

use std::collections::BTreeMap;

#[derive(Clone, Debug, Default)]
pub(super) struct StreamModel {
    /// The stream's id, once it has been observed.
    pub(super) id: Option<String>,
    /// Every record that was sent, by `uid`.
    pub(super) rows: BTreeMap<u64, Row>,
    /// The last acknowledged pin, log retention and group offset. Each is `None` after a failed update, whose effect is
    /// unknown.
    pub(super) pin: Option<&'static str>,
    pub(super) keep: Option<&'static str>,
    pub(super) position: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) state: RowState,
    /// The record id. `None` until a response or a query has revealed it.
    pub(super) id: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RowState {
    Present,
    /// The row may or may not exist: its append or erasure was not acknowledged, or the erasure was lost with its
    /// machine.
    InDoubt,
    /// The row's erasure was accepted, but may not have finished.
    Erasing,
    Erased,
    /// The record existed only on a machine that is lost.
    Lost,
}

impl StreamModel {
    /// Checks a table against the model, and updates the model with what it had left undetermined.
    pub(super) fn check_table(&mut self, table: &BTreeMap<u64, u64>) {
        assert_eq!(
            table.keys().find(|uid| !self.rows.contains_key(uid)),
            None,
            "a row of another stream is there"
        );
        for (uid, row) in &mut self.rows {
            match (table.get(uid), row.state) {
                (Some(_), RowState::Erased | RowState::Lost) | (None, RowState::Present) => {
                    panic!("{uid} is {row:?}, and the table has {table:?}")
                }
                (Some(number), _) => {
                    assert_eq!(row.id.get_or_insert(*number), number, "{uid} has another number");
                }
                (None, RowState::Erasing) => row.state = RowState::Erased,
                (None, _) => {}
            }
        }
    }

    /// Updates the model for a failover, where `sealed` is the last sealed record id. `copy` is the model of the old
    /// directory that the new machine starts with, if any.
    pub(super) fn fail_over(&mut self, sealed: u64, copy: Option<&StreamModel>) {
        let copy = copy.filter(|copy| copy.id == self.id);
        for (uid, row) in &mut self.rows {
            let in_copy = copy
                .and_then(|copy| copy.rows.get(uid))
                .map(|row| row.state)
                .filter(|fate| *fate != RowState::Lost);
            let is_sealed = row.state != RowState::Lost && row.id.is_some_and(|number| number <= sealed);
            row.state = match (row.state, in_copy) {
                (RowState::Erased, _) => RowState::Erased,
                (_, Some(RowState::Erasing | RowState::Erased)) => RowState::Erasing,
                (RowState::Erasing | RowState::InDoubt, _) | (_, Some(RowState::InDoubt)) => {
                    RowState::InDoubt
                }
                (_, None) if !is_sealed => RowState::Lost,
                _ => RowState::Present,
            };
            if !is_sealed {
                row.id = None;
            }
        }
        self.position = None;
    }
}
