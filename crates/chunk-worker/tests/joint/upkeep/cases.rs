//! Table maintenance without concurrency: clock jumps, restarts, size limits, and objects that were deleted from
//! outside.

use std::time::Duration;

use host::sim::ManualClock;
use sealer::{Dataset, Expiry, Keeper, Loss, SealedTables, accept_clock, accept_loss, compact};

use crate::bucket::FILE;
use crate::upkeep::GRACE;
use crate::upkeep::actors::Site;
use crate::upkeep::judge::records_in;

const DAY: Duration = Duration::from_hours(24);

impl Site {
    /// Seals some chunks of one record, with a pause after each.
    fn play(&self, keeper: &mut Keeper, chunks: usize, pause: Duration) {
        let mut sealer = self.sealer(self.plan(0, ""), &self.bucket.store());
        for _ in 0..chunks {
            self.append();
            sealer.seal_all().unwrap();
            settle(keeper);
            self.time.advance(pause);
        }
        settle(keeper);
    }

    fn table(&self) -> Dataset {
        SealedTables::of(&self.bucket.store()).look().unwrap()
    }

    pub(super) fn rows(&self) -> Vec<u64> {
        self.table()
            .chunks()
            .iter()
            .flat_map(|chunk| records_in(self.bucket.store().read_file(chunk, FILE).unwrap()))
            .collect()
    }

    /// Returns a keeper on a machine whose clock is ahead of the store's.
    fn keeper_ahead(&self, by: Duration) -> Keeper {
        let own = ManualClock::new(self.time.clock().wall() + by);
        Keeper::new(self.plan(0, ""), self.upkeep.clone(), &self.bucket.store(), &own.clock())
    }
}

pub(super) fn settle(keeper: &mut Keeper) {
    while keeper.step().unwrap().next_in == Some(Duration::ZERO) {}
}

#[test]
fn old_rows_expire_and_the_table_keeps_its_columns_without_them() {
    for columns in ["auto", "raw"] {
        let mut site = Site::of(1, columns);
        site.expire_after(10 * DAY);
        let mut keeper = site.keeper(&site.bucket.store());
        site.play(&mut keeper, 15, DAY);
        assert_eq!(site.rows(), (7..=15).collect::<Vec<_>>());
        let before = site.table();
        site.time.advance(10 * DAY);
        settle(&mut keeper);
        assert_eq!(
            (site.rows(), site.table().shape(), site.table().last_record()),
            (Vec::new(), before.shape(), 15)
        );
        site.play(&mut keeper, 1, GRACE);
        assert_eq!((site.rows(), site.table().chunks().len()), (vec![16], 1));
    }
}

#[test]
fn a_clock_that_jumps_empties_no_table_until_a_person_accepts_it() {
    let mut site = Site::of(1, "auto");
    site.upkeep.expire = vec![Expiry::Age(30 * DAY)];
    let mut keeper = site.keeper(&site.bucket.store());
    site.play(&mut keeper, 5, DAY);
    // A directory has no clock of its own, so the store's clock jumps too.
    site.time.set_wall(site.time.clock().wall() + 3650 * DAY);
    site.time.advance(Duration::from_hours(1));
    settle(&mut keeper);
    assert!(keeper.expires_late_by().is_some_and(|late_by| late_by > 3600 * DAY));
    for _ in 0..100 {
        site.time.advance(Duration::from_secs(5));
        settle(&mut site.keeper(&site.bucket.store()));
    }
    assert_eq!(site.rows(), [1, 2, 3, 4, 5]);
    site.bucket.judge().age_max = Duration::ZERO;
    accept_clock(&site.bucket.store()).unwrap();
    site.time.advance(GRACE);
    settle(&mut keeper);
    assert_eq!((site.rows(), keeper.expires_late_by()), (Vec::new(), None));
}

#[test]
fn no_row_expires_by_a_clock_that_the_store_does_not_confirm() {
    let mut site = Site::of(1, "auto");
    site.play(&mut site.keeper(&site.bucket.store()), 3, DAY);
    site.upkeep.expire = vec![Expiry::Age(30 * DAY)];
    settle(&mut site.keeper_ahead(365 * DAY));
    assert_eq!(site.rows(), [1, 2, 3]);
}

#[test]
fn a_table_stays_within_its_size_and_keeps_its_newest_chunk() {
    let mut site = Site::of(1, "auto");
    site.bucket.judge().age_max = Duration::ZERO;
    site.upkeep.expire = vec![Expiry::Bytes(20_000)];
    site.play(&mut site.keeper(&site.bucket.store()), 20, GRACE);
    assert!((15_000..=20_000).contains(&site.table().sealed_bytes()) && site.rows().last() == Some(&20));
    site.upkeep.expire = vec![Expiry::Bytes(1)];
    settle(&mut site.keeper(&site.bucket.store()));
    assert_eq!(site.rows(), [20]);
}

#[test]
fn dead_files_go_although_the_keeper_is_started_more_often_than_the_grace_lasts() {
    let mut site = Site::of(1, "auto");
    site.upkeep.grace = DAY;
    site.play(&mut site.keeper(&site.bucket.store()), 17, Duration::ZERO);
    let first = site.bucket.names("chunks/0-0-").remove(0);
    for hour in 0..30 {
        site.time.advance(Duration::from_hours(1));
        site.play(&mut site.keeper(&site.bucket.store()), 1, Duration::ZERO);
        assert_eq!(site.bucket.names(&first).is_empty(), hour >= 24, "after {hour} hours");
    }
}

#[test]
fn a_pin_that_nobody_finishes_is_taken_back_and_upkeep_goes_on() {
    let site = Site::of(1, "auto");
    let mut keeper = site.keeper(&site.bucket.store());
    site.play(&mut keeper, 4, Duration::ZERO);
    let before = site.table();
    // The pin stops at the third chunk.
    let name = before.chunks()[2].object_name(FILE);
    let file = site.bucket.objects.lock().unwrap().remove(&name).unwrap();
    assert!(site.sealer(site.plan(0, "pins = { n = 'text' }"), &site.bucket.store()).step().is_err());
    site.bucket.objects.lock().unwrap().insert(name, file);
    site.bucket.judge().asked.insert(1);
    assert!(keeper.erase(&[1]).is_err(), "an erasure must not return while the table has the row");
    for _ in 0..10 {
        settle(&mut keeper);
        assert_eq!(site.table().shape(), before.shape());
        site.time.advance(Duration::from_mins(5));
    }
    assert_eq!(site.table().chunks(), before.chunks(), "no row is written again for that");
    assert_eq!(keeper.erase(&[1]).unwrap().rows, 1);
    site.time.advance(Duration::from_hours(2));
    settle(&mut keeper);
    assert_eq!((site.rows(), site.bucket.names("chunks/").len()), (vec![2, 3, 4], 8));
}

#[test]
fn the_rest_of_a_table_answers_after_its_loss_is_accepted() {
    for (columns, has_keeper) in [("auto", true), ("auto", false), ("raw", true), ("raw", false)] {
        let site = Site::of(1, columns);
        let store = site.bucket.store();
        let clock = site.time.clock();
        for _ in 0..6 {
            site.append();
            site.sealer(site.plan(0, ""), &store).seal_all().unwrap();
            if has_keeper {
                settle(&mut site.keeper(&store));
            }
        }
        assert!(accept_loss(&store, &clock).unwrap().is_empty() && store.has_epochs().unwrap() == has_keeper);
        let chunks = site.table().chunks().to_vec();
        // A rule of the bucket takes all that is older than the third chunk, and somebody else a file of the fifth.
        let old = (1..chunks[2].sequence).map(|number| format!("manifests/{number:020}.json"));
        old.chain(site.bucket.names("epochs/"))
            .chain([chunks[4].object_name(FILE)])
            .for_each(|name| site.bucket.lose(&name));
        assert!(SealedTables::of(&store).look().is_err());
        site.bucket.judge().stop();
        let found = Loss::of(&store).unwrap();
        let loss = accept_loss(&store, &clock).unwrap();
        assert_eq!(
            (&found, loss.broken_chain.is_some(), loss.chunks.len(), loss.chunks_left),
            (&loss, true, 1, 3)
        );
        assert_eq!(store.dataset().unwrap().as_deref(), Some("joint"));
        site.play(&mut site.keeper(&store), 1, GRACE);
        assert_eq!(site.rows(), [3, 4, 6, 7], "{columns}");
        assert!(Loss::of(&store).unwrap().is_empty());
    }
}

#[test]
fn rows_expire_although_somebody_compacts_after_each_chunk() {
    for bound in [Expiry::Age(10 * DAY), Expiry::Bytes(20_000)] {
        let mut site = Site::of(1, "auto");
        site.upkeep.expire = vec![bound];
        site.bucket.judge().age_max = Duration::ZERO;
        let plan = site.plan(0, "");
        let store = site.bucket.store();
        let merge = || compact(&plan, &store, 1 << 30, &mut drop).unwrap();
        let mut keeper = site.keeper(&store);
        for _ in 0..20 {
            site.play(&mut keeper, 1, DAY);
            merge();
        }
        assert!(site.rows().len() <= 11 && site.rows().last() == Some(&20), "{:?}", site.rows());
        site.upkeep.expire.clear();
        keeper.configure(&site.upkeep);
        settle(&mut keeper);
        merge();
        assert_eq!(site.table().chunks().len(), 1, "the limits go with the bound");
    }
}

#[test]
fn a_damaged_epoch_is_refused_and_costs_no_row() {
    let site = Site::of(1, "auto");
    let store = site.bucket.store();
    site.play(&mut site.keeper(&store), 5, GRACE);
    let name = site.bucket.names("epochs/0").pop().unwrap();
    let whole = store.place().get(&name, u64::MAX).unwrap().unwrap();
    site.bucket.judge().stop();
    let damaged = str::from_utf8(&whole).unwrap().replacen("chunks/0-", "chunks/1-", 1);
    store.place().put(&name, damaged.into()).unwrap();
    assert!(site.keeper(&store).step().unwrap_err().to_string().contains("checksum"));
    assert_eq!(accept_loss(&store, &site.time.clock()).unwrap().chunks, []);
    site.play(&mut site.keeper(&store), 3, GRACE);
    assert_eq!(site.rows(), [1, 2, 3, 4, 5, 6, 7, 8]);
}
