//! Log compaction, with failures of the store and a full disk in the middle of it.

use std::time::Duration;

use host::locked;
use rtrans::TransId;

use super::run::Run;
use super::view::View;
use crate::Truncate;
use crate::simulation::bucket::Fault;
use crate::simulation::machine::run_task_step;

impl Run {
    /// Merges all sealed records, or only those that an erasure needs merged, unless a fault prevents it.
    pub(super) fn compact(&mut self) {
        match self.random.below(6) {
            0 => self.machine.disk.full_from(self.machine.disk.calls() + 1 + self.random.below(20)),
            1 => *locked(&self.client.fault) = Some((self.random.below(12), Fault::Dropped)),
            2 => *locked(&self.client.fault) = Some((self.random.below(12), Fault::ResponseLost)),
            _ => {}
        }
        if self.setup.is_compacted {
            self.merge();
        } else {
            (1..=2).for_each(|task| run_task_step(&self.stream(), task));
        }
        *locked(&self.client.fault) = None;
        self.machine.disk.capacity(1 << 40);

        let stream = self.stream();
        let Some(base) = stream.load_base().unwrap() else { return };
        println!("    base {} ends before {}", base.number, base.end());
        if let Some(after) = base.end().get().checked_sub(2).filter(|_| !base.segments().is_empty()) {
            assert!(self.change(Truncate { after, force: true }).is_err(), "a rollback has passed the base");
        }
    }

    pub(super) fn merge(&self) {
        let stream = self.stream();
        self.world.time.advance(Duration::from_secs(11));
        stream.request_merge(TransId::after(TransId::new(self.model.current.view.last_sealed)));
        run_task_step(&stream, 2);
    }

    /// Checks that an erasure has taken no other record from any reader, nor moved it.
    pub(super) fn assert_other_records_stay(&self, before: &View) {
        let after = &self.model.current.view;
        for (uid, record) in before.log.iter().filter(|_| !self.setup.is_compacted) {
            if !self.model.erasable.contains(uid) && !self.model.deleted.contains(uid) {
                assert_eq!(
                    (after.log.get(uid), after.offsets.get(uid)),
                    (Some(record), before.offsets.get(uid))
                );
            }
        }
    }

    /// Checks a topic whose records are all sealed and merged, and whose erasures were published.
    pub(super) fn assert_compacted(&self) {
        let stream = self.stream();
        let view = &self.model.current.view;
        let mut keys: Vec<_> = view.log.values().filter_map(|record| record.key.as_ref()).collect();
        keys.sort();
        assert!(keys.is_sorted_by(|one, next| one < next), "superseded records stay: {keys:?}");

        let Some(base) = stream.load_base().unwrap() else { return };
        let erased = stream.unreadable_records().unwrap();
        for segment in base.segments() {
            let records = base.read(segment).unwrap();
            assert!(
                !records.iter().any(|kept| erased.is_erased(kept.record.id)),
                "the base has an erased record"
            );
        }
        let objects = locked(&self.bucket.objects).keys().filter(|name| name.contains("/bases/")).count();
        let unpublished = format!("/bases/{:020}-", base.number + 1);
        let left = locked(&self.bucket.objects).keys().filter(|name| name.contains(&unpublished)).count();
        assert_eq!(
            objects - left,
            base.segments().len() + usize::from(base.number > 0),
            "a replaced base stays"
        );
    }
}
