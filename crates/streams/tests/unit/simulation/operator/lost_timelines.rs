//! A log whose journal has lost the start of a timeline meets an intact copy. Both must agree on which records are the same,
//! and two histories with equal ids and times must not.

use std::time::Duration;

use host::sim::SimDisk;

use super::{Harm, LARGE_BYTES, Operator, Survivor, append};
use crate::Erase;
use crate::simulation::warnings;

/// Which timelines of a log lose their start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lost {
    All,
    Later,
}

/// The directory that had a damaged timeline intact, and the uids of its records after the damage.
struct Intact {
    disk: SimDisk,
    uids: [u64; 2],
}

impl Operator {
    fn with_sealed_rows(lost: Lost) -> Operator {
        let mut operator = Operator::new(1);
        // A checkpoint merges the small extents of a data file into one object.
        let (count, padding) = if lost == Lost::All { (1, 0) } else { (4, LARGE_BYTES) };
        (0..count).for_each(|_| operator.append(0, padding));
        operator.seal();
        operator.checkpoint();
        operator
    }

    /// Damages the journal's copy of the first record of a timeline, whose later records are unsealed.
    fn lose_timeline(&mut self, lost: Lost) -> Intact {
        self.lose_timeline_after(lost, |_| {})
    }

    /// The same, after a last step of that timeline's owner, which is not replicated.
    fn lose_timeline_after(&mut self, lost: Lost, last_step: impl FnOnce(&Operator)) -> Intact {
        let disk = self.new_disk();
        self.fail_over(&disk);
        self.append(0, if lost == Lost::All { LARGE_BYTES / 10 } else { 0 });
        self.checkpoint();
        self.replicate();
        let part = self.newest_part();
        (0..2).for_each(|_| self.append(0, 0));
        self.replicate();
        let uids = [self.uids - 1, self.uids];
        self.backup = Some(self.objects());
        last_step(self);

        let id = self.rows[0][&uids[0]];
        self.harm(&part, Harm::Damage, Survivor::Empty);
        assert_eq!(
            self.rows[0][&uids[0]] != id,
            lost == Lost::All,
            "new ids show that all timelines are lost"
        );
        Intact { disk, uids }
    }

    fn newest_part(&self) -> String {
        self.objects().into_keys().rfind(|name| name.starts_with("_logs/")).unwrap()
    }

    fn erase(&mut self, uid: u64) {
        let id = self.rows[0].remove(&uid).unwrap();
        self.world.change(&self.owner.machine, "orders", Erase(vec![id], None)).unwrap();
        (0..4).for_each(|_| self.seal());
    }
}

#[test]
fn a_directory_that_has_lost_a_timeline_doubles_no_record_of_a_restored_journal() {
    for lost in [Lost::All, Lost::Later] {
        let mut operator = Operator::with_sealed_rows(lost);
        let intact = operator.lose_timeline(lost);
        operator.restore_store(Some(true));
        assert!(intact.uids.iter().all(|uid| operator.has(*uid)), "{lost:?}");
    }
}

#[test]
fn a_stream_that_has_lost_a_timeline_neither_doubles_nor_revives_a_record_of_an_intact_directory() {
    for lost in [Lost::All, Lost::Later] {
        for is_erased in [[false, false], [true, false], [false, true], [true, true]] {
            println!("{lost:?}, erased: {is_erased:?}");
            let mut operator = Operator::with_sealed_rows(lost);
            let intact = operator.lose_timeline(lost);
            for (uid, _) in intact.uids.into_iter().zip(is_erased).filter(|(_, is_erased)| *is_erased) {
                operator.erase(uid);
            }

            operator.start_old_directory(&intact.disk);
            operator.check();
            assert_eq!(intact.uids.map(|uid| !operator.has(uid)), is_erased);
        }
    }
}

#[test]
fn the_records_of_a_lost_timeline_do_not_count_as_copies_of_the_recovery_before_it() {
    let mut operator = Operator::with_sealed_rows(Lost::Later);
    let [first, second] = [(); 2].map(|()| operator.new_disk());
    for (disk, uid) in [(&first, 100), (&second, 101)] {
        operator.fail_over(disk);
        operator.replicate();
        append(&operator.world, &operator.owner, 0, uid, 0);
    }
    operator.replicate();
    operator.fail_over(&first);
    operator.seal();
    operator.checkpoint();
    operator.replicate();
    operator.check();

    let intact = operator.lose_timeline(Lost::Later);
    operator.start_old_directory(&intact.disk);
    operator.check();
    assert!(intact.uids.into_iter().chain([100, 101]).all(|uid| operator.has(uid)));
}

#[test]
fn the_records_of_a_lost_timeline_do_not_pass_for_the_unreplicated_ones_of_the_owner_before() {
    for (erased_index, is_common_erased) in [(0, false), (1, false), (0, true)] {
        println!("record {erased_index} after the damage is erased, the last common one: {is_common_erased}");
        let mut operator = Operator::with_sealed_rows(Lost::Later);
        let first = operator.new_disk();
        operator.fail_over(&first);
        (0..4).for_each(|_| operator.append(0, LARGE_BYTES));
        let common = operator.uids;
        operator.seal();
        operator.checkpoint();
        operator.replicate();
        let unreplicated = [100, 101, 102];
        for uid in unreplicated {
            append(&operator.world, &operator.owner, 0, uid, 0);
        }

        let intact = operator.lose_timeline(Lost::Later);
        if is_common_erased {
            operator.erase(common);
        }
        operator.erase(intact.uids[erased_index]);
        for disk in [first.fork(), first] {
            warnings::take();
            operator.start_old_directory(&disk);
            // Nothing shows whether the erased record was common, so the log is set aside.
            let has_warned = warnings::take().iter().any(|warning| warning.says("may be other records"));
            operator.check();
            assert!(unreplicated.iter().all(|uid| operator.has(*uid)));
            assert_eq!((operator.has(common), has_warned), (!is_common_erased, is_common_erased));
        }
    }
}

#[test]
fn a_directory_keeps_its_log_if_the_stream_has_lost_the_id_of_its_unreplicated_record() {
    let mut operator = Operator::with_sealed_rows(Lost::Later);
    let first = operator.new_disk();
    operator.fail_over(&first);
    (0..4).for_each(|_| operator.append(0, LARGE_BYTES));
    operator.seal();
    operator.checkpoint();
    operator.replicate();
    let id = append(&operator.world, &operator.owner, 0, 100, 0);

    operator.lose_timeline(Lost::Later);
    operator.start_old_directory(&first);
    let words = format!("the ids {id} to {id}, which may be other records");
    assert!(warnings::take().iter().any(|warning| warning.says(&words)));
    assert_eq!(first.disk().list("set-aside".as_ref()).unwrap().len(), 1);
}

#[test]
fn the_warning_names_every_lost_id_of_a_directorys_unreplicated_records() {
    let mut operator = Operator::with_sealed_rows(Lost::Later);
    let [first, second] = [(); 2].map(|()| operator.new_disk());
    operator.fail_over(&first);
    (0..4).for_each(|_| operator.append(0, LARGE_BYTES));
    operator.seal();
    operator.checkpoint();
    operator.replicate();
    let [start, _, last] = [100, 101, 102].map(|uid| append(&operator.world, &operator.owner, 0, uid, 0));

    operator.fail_over(&second);
    (0..3).for_each(|_| operator.append(0, 0));
    operator.checkpoint();
    operator.replicate();
    let part = operator.newest_part();
    operator.append(0, 0);
    operator.replicate();
    assert_eq!(operator.harm(&part, Harm::Damage, Survivor::Empty), 3);

    operator.start_old_directory(&first);
    let words = format!("the ids {start} to {last}, which may be other records");
    assert!(warnings::take().iter().any(|warning| warning.says(&words)));
}

#[test]
fn an_erased_record_of_a_lost_timeline_is_not_revived_before_one_that_differs() {
    let mut operator = Operator::with_sealed_rows(Lost::Later);
    let intact = operator.lose_timeline_after(Lost::Later, |operator| {
        _ = append(&operator.world, &operator.owner, 0, 100, 0);
    });
    intact.uids.into_iter().for_each(|uid| operator.erase(uid));
    operator.append(0, 0);
    operator.replicate();

    operator.start_old_directory(&intact.disk);
    operator.check();
    assert!(intact.uids.iter().all(|uid| !operator.has(*uid)) && operator.has(100));
}

#[test]
fn records_with_equal_ids_times_and_values_are_both_kept_after_a_clock_was_set_back() {
    let mut operator = Operator::new(1);
    let [first, second] = [(); 2].map(|()| operator.new_disk());
    operator.fail_over(&first);
    operator.append(0, 0);
    // The sealer's commit is the last common batch, and has a later time than the last common record.
    operator.seal();
    operator.replicate();
    let wall = operator.world.time.clock().wall();
    operator.world.time.set_wall(wall - Duration::from_secs(30));

    let append_twice =
        |operator: &Operator| (0..2).for_each(|_| _ = append(&operator.world, &operator.owner, 0, 100, 0));
    append_twice(&operator);
    operator.fail_over(&second);
    append_twice(&operator);
    operator.replicate();
    operator.fail_over(&first);

    let log = operator.owner.machine.streams.find("orders").unwrap().reader().unwrap();
    let times: Vec<_> = log.scan(..).skip(1).map(|record| record.unwrap().appended_at).collect();
    assert_eq!(times, [times[0]; 4]);
}

#[test]
fn a_directory_names_the_records_that_its_log_has_lost_and_a_restored_table_lacks() {
    let mut operator = Operator::with_sealed_rows(Lost::Later);
    operator.hand_over();
    operator.backup = Some(operator.objects());
    operator.append(0, 0);
    let lost = operator.uids;
    operator.seal();
    operator.checkpoint();

    assert_eq!(operator.harm(&operator.newest_part(), Harm::Damage, Survivor::Empty), 0);
    operator.restore_store(Some(true));
    assert!(!operator.has(lost));
}

#[test]
fn an_accepted_loss_of_manifests_names_the_records_that_the_log_has_lost_before() {
    Operator::new(468_948_268).run(40);
}
