//! `StreamModel`: what the responses have guaranteed about one stream, from its creation to its removal. Pure.

use std::collections::BTreeMap;

#[derive(Clone, Debug, Default)]
pub(super) struct Life {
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
    pub(super) fate: Fate,
    /// The record id. `None` until a response or a query has revealed it.
    pub(super) number: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    There,
    /// The row may or may not exist: its append or erasure was not acknowledged, or the erasure was lost with its
    /// machine.
    InDoubt,
    /// The row's erasure was accepted, but may not have finished.
    Leaving,
    Erased,
    /// The record existed only on a machine that is lost.
    Lost,
}

impl Life {
    /// Checks a table against the model, and updates the model with what it had left undetermined.
    pub(super) fn expect(&mut self, table: &BTreeMap<u64, u64>) {
        assert_eq!(
            table.keys().find(|uid| !self.rows.contains_key(uid)),
            None,
            "a row of another stream is there"
        );
        for (uid, row) in &mut self.rows {
            match (table.get(uid), row.fate) {
                (Some(_), Fate::Erased | Fate::Lost) | (None, Fate::There) => {
                    panic!("{uid} is {row:?}, and the table has {table:?}")
                }
                (Some(number), _) => {
                    assert_eq!(row.number.get_or_insert(*number), number, "{uid} has another number");
                }
                (None, Fate::Leaving) => row.fate = Fate::Erased,
                (None, _) => {}
            }
        }
    }

    /// Updates the model for a failover, where `sealed` is the last sealed record id. `copy` is the model of the old
    /// directory that the new machine starts with, if any.
    pub(super) fn move_to(&mut self, sealed: u64, copy: Option<&Life>) {
        let copy = copy.filter(|copy| copy.id == self.id);
        for (uid, row) in &mut self.rows {
            let in_copy = copy
                .and_then(|copy| copy.rows.get(uid))
                .map(|row| row.fate)
                .filter(|fate| *fate != Fate::Lost);
            let is_sealed = row.fate != Fate::Lost && row.number.is_some_and(|number| number <= sealed);
            row.fate = match (row.fate, in_copy) {
                (Fate::Erased, _) => Fate::Erased,
                (_, Some(Fate::Leaving | Fate::Erased)) => Fate::Leaving,
                (Fate::Leaving | Fate::InDoubt, _) | (_, Some(Fate::InDoubt)) => Fate::InDoubt,
                (_, None) if !is_sealed => Fate::Lost,
                _ => Fate::There,
            };
            if !is_sealed {
                row.number = None;
            }
        }
        self.position = None;
    }
}
