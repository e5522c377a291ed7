//! `Model`: which records log and table must have, and which they must not. Pure. All sets contain uids.

use std::collections::{BTreeMap, BTreeSet};

use super::Setup;
use super::schemas::fee;
use super::view::{Records, View};

/// What one data directory knows.
#[derive(Clone, Default)]
pub(super) struct Directory {
    pub(super) view: View,
    /// The records whose requests it has acknowledged.
    pub(super) acknowledged: BTreeSet<u64>,
    /// The records whose erasure it has acknowledged, or has taken from the journal.
    pub(super) erasures: BTreeSet<u64>,
    /// The rows that its log lacked when its readers were created.
    pub(super) before_readers: BTreeSet<u64>,
}

#[derive(Default)]
pub(super) struct Model {
    pub(super) current: Directory,
    /// The records that were replicated or sealed.
    pub(super) durable: Records,
    /// The records that were appended after the last write to the journal.
    pub(super) unreplicated: BTreeSet<u64>,
    /// The records whose erasure any directory has acknowledged. Only these may be hidden.
    pub(super) erasable: BTreeSet<u64>,
    /// The records whose erasure the journal has.
    pub(super) replicated_erasures: BTreeSet<u64>,
    /// The records whose erasure was published.
    pub(super) erased: BTreeSet<u64>,
    /// The records that were sent again to a server that lacked them.
    pub(super) resent: BTreeSet<u64>,
    /// The records that a recovery has left out of a compacted topic.
    pub(super) stale: BTreeSet<u64>,
    /// Whether the last start has warned that it has left out records which another server has superseded.
    pub(super) has_withheld: bool,
    /// Whether each row must have its secret, or must lack it. Without an entry, both are right.
    pub(super) secrets: BTreeMap<u64, bool>,
    pub(super) is_secret_dropped: bool,
    /// The records that a Kafka client has deleted from any log.
    pub(super) deleted: BTreeSet<u64>,
    /// The scale of the column `fee` in each record that has a schema.
    pub(super) scales: BTreeMap<u64, usize>,
    /// The key of each record of a compacted topic.
    pub(super) keys: BTreeMap<u64, String>,
}

impl Model {
    /// Checks a step that has kept the directory, and in which the records `sent` were acknowledged.
    pub(super) fn check_step(&mut self, setup: Setup, view: View, sent: &[u64]) {
        let before = &self.current.view;
        self.assert_kept(&before.table, &view);
        for uid in sent {
            assert!(
                view.log.contains_key(uid) || self.may_be_superseded(*uid, &view),
                "uid {uid} was acknowledged, but is not in the log"
            );
        }
        for uid in view.table.keys() {
            assert!(before.table.contains_key(uid) || sent.contains(uid), "uid {uid} has appeared");
        }
        let trimmed_before =
            if self.erasable.is_empty() && self.deleted.is_empty() { 0 } else { view.first_in_log };
        self.assert_readable(&before.log, trimmed_before, &view);
        self.check_invariants(setup, view);
    }

    /// Checks that `returned`, which may be empty, has taken over from the current directory.
    pub(super) fn check_take_over(&mut self, setup: Setup, view: View, mut returned: Directory) {
        // The server runs rounds of its own, so the journal may have any record of the last owner.
        let last = std::mem::take(&mut self.current.view);
        let maybe_replicated = if setup.has_journal() { last.table } else { Records::new() };
        let own = &returned.view.table;
        for uid in view.table.keys() {
            let sources = [&self.durable, &maybe_replicated, own];
            assert!(sources.iter().any(|source| source.contains_key(uid)), "uid {uid} has appeared");
        }
        for uid in own.keys() {
            let is_in_place = view.table.get(uid).is_some_and(|row| maybe_replicated.get(uid) == Some(row));
            if !is_in_place && !self.durable.contains_key(uid) && !self.erasable.contains(uid) {
                self.check_recovered(*uid, own, &view);
            }
        }
        if setup.has_journal() {
            self.assert_readable(&view.table, last.first_in_log.max(returned.view.first_in_log), &view);
        } else {
            returned.view.log.retain(|uid, _| !self.stale.contains(uid));
            self.assert_readable(&returned.view.log, 0, &view);
        }
        self.current = returned;
        self.current.erasures.extend(&self.replicated_erasures);
        self.check_invariants(setup, view);
    }

    /// Checks a record that only `own`, the rows of a returned directory, had. Its rivals have the same key.
    fn check_recovered(&mut self, uid: u64, own: &Records, view: &View) {
        let View { table, times, .. } = view;
        let is_rival = |other: &&u64| **other != uid && self.keys.get(other) == self.keys.get(&uid);
        let mut rivals = self.keys.keys().filter(is_rival);
        let Some(row) = table.get(&uid) else {
            let is_stale = rivals.any(|rival| {
                (table.contains_key(rival) || self.erasable.contains(rival))
                    && (!own.contains_key(rival) || self.resent.contains(rival))
            });
            // A request counts once. If a recovery has left its first append out, its retry does not replace newer values.
            let is_duplicate = self.stale.contains(&uid) && self.resent.contains(&uid) && self.has_withheld;
            assert!(is_stale || is_duplicate, "uid {uid} has not returned with its directory");
            self.stale.insert(uid);
            return;
        };
        for rival in rivals.filter(|rival| table.contains_key(rival) && !self.erasable.contains(rival)) {
            let is_harmless = match own.get(rival) {
                // A rival that was acknowledged on both sides may take either place.
                Some(old) => old.id < own[&uid].id || table[rival].id > row.id || self.resent.contains(rival),
                None if self.resent.contains(&uid) => true,
                // Uids are sent in order. A later retry of the rival may be in a directory that has not returned.
                None => *rival < uid && (!self.resent.contains(rival) || times[rival] < times[&uid]),
            };
            assert!(is_harmless, "the stale uid {uid} was recovered, although uid {rival} has its key");
        }
    }

    fn check_invariants(&mut self, setup: Setup, view: View) {
        self.assert_kept(&self.durable, &view);
        for (uid, record) in &view.log {
            let is_erased = self.erased.contains(uid) || self.current.erasures.contains(uid);
            assert!(!is_erased, "the erased uid {uid} is readable in the log");
            assert_eq!(Some(record), view.table.get(uid), "log and table differ in uid {uid}");
        }
        if setup.is_compacted {
            // With the checks of the rows and their order, this gives a replay the expected state.
            self.assert_readable(&view.table, 0, &view);
        }
        for (uid, row) in &view.table {
            assert!(!self.erased.contains(uid), "the erased uid {uid} is in the table");
            match self.secrets.get(uid) {
                Some(true) => assert!(view.secrets.contains(uid), "uid {uid} has lost its secret"),
                Some(false) => assert!(!view.secrets.contains(uid), "uid {uid} has its dropped secret"),
                None => {}
            }
            if row.id <= view.last_sealed {
                assert!(!self.unreplicated.contains(uid), "uid {uid} is sealed, but not in the journal");
                self.durable.insert(*uid, row.clone());
            }
        }
        self.assert_exact_fees(&view);
        self.assert_event_order(&view);
        self.current.view = view;
    }

    fn assert_exact_fees(&self, view: &View) {
        for (uid, row) in &view.table {
            let expected = self.scales.get(uid).filter(|_| !row.is_tombstone).map(|scale| fee(*scale));
            assert_eq!(view.fees.get(uid), expected.as_ref(), "uid {uid} has another fee");
        }
    }

    /// A view of the latest rows orders them by their append time, and then by their id. Uids are sent in order.
    fn assert_event_order(&self, view: &View) {
        let sent_once = view.table.iter().filter(|(uid, _)| !self.resent.contains(uid));
        let order: Vec<_> = sent_once.map(|(uid, row)| (&view.times[uid], row.id, uid)).collect();
        assert!(order.is_sorted(), "a view would take an older row for the latest: {order:?}");
    }

    fn assert_kept(&self, rows: &Records, view: &View) {
        for (uid, row) in rows {
            match view.table.get(uid) {
                Some(found) => assert_eq!(found, row, "uid {uid} has moved"),
                None => assert!(self.erasable.contains(uid), "the table has lost uid {uid}: {row:?}"),
            }
        }
    }

    fn assert_readable(&self, records: &Records, trimmed_before: u64, view: &View) {
        for (uid, record) in records {
            let may_lack =
                record.id < trimmed_before || self.erasable.contains(uid) || self.deleted.contains(uid);
            assert!(
                may_lack || self.may_be_superseded(*uid, view) || view.log.contains_key(uid),
                "the log has lost uid {uid}: {record:?}"
            );
        }
    }

    /// Returns whether the base has merged a later record with the same key. An erased one may have been later.
    pub(super) fn may_be_superseded(&self, uid: u64, view: &View) -> bool {
        let Some(row) = view.table.get(&uid).filter(|row| row.id < view.base_end) else { return false };
        let mut rivals =
            self.keys.iter().filter(|(rival, key)| **rival != uid && Some(*key) == row.key.as_ref());
        rivals.any(|(rival, _)| match view.table.get(rival) {
            Some(later) => (row.id..view.base_end).contains(&later.id),
            None => self.erasable.contains(rival),
        })
    }
}
