//! `Life`: what the answers have promised about one stream, from its making to its removal. Pure.

use std::collections::BTreeMap;

#[derive(Clone, Debug, Default)]
pub(super) struct Life {
    /// Known once the stream was seen.
    pub(super) id: Option<String>,
    /// By the `uid` of each record that was sent.
    pub(super) rows: BTreeMap<u64, Row>,
    /// The last decisions that were confirmed. `None` after one whose answer was a failure.
    pub(super) pin: Option<&'static str>,
    pub(super) keep: Option<&'static str>,
    pub(super) position: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) fate: Fate,
    /// `None` until an answer or a query has shown it.
    pub(super) number: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    There,
    /// Its append or its erasure has no answer, or the erasure was lost with its machine.
    InDoubt,
    /// Its erasure was accepted.
    Leaving,
    Erased,
    /// It was only on a machine that is lost.
    Lost,
}

impl Life {
    /// Compares a table with the promises, and learns what they had left open.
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

    /// Follows a take-over of a table whose chunks end with this record. The new machine may have an old copy of a directory.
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
            row.number = row.number.filter(|_| is_sealed);
        }
        self.position = None;
    }
}
