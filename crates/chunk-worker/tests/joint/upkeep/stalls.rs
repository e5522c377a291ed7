//! Stalls one writer before each of its requests in turn. Meanwhile a row is erased, and several grace periods pass.
//!
//! The seeded runs rarely hit these races, because only a few of a writer's requests are vulnerable.

use chunk_store::{Error, Store};
use host::sim::repetitions;

use crate::turns::{Fate, Turns};
use crate::upkeep::GRACE;
use crate::upkeep::actors::Site;
use crate::upkeep::cases::settle;

type Work = fn(&Site, &Store) -> Result<(), Error>;

fn erase(site: &Site, store: &Store, record: u64) -> Result<(), Error> {
    site.bucket.judge().asked.insert(record);
    site.keeper(store).erase(&[record])?;
    site.bucket.judge().erased.insert(record);
    Ok(())
}

/// Returns false if the work has ended within this many requests, so that it did not stall.
fn stall_after(requests: usize, chunks: usize, work: Work) -> bool {
    let site = Site::of(0, "raw");
    let store = site.bucket.store();
    (0..chunks).for_each(|_| site.append());
    site.sealer(site.plan(0, ""), &store).seal_all().unwrap();
    site.keeper(&store).erase(&[]).unwrap();
    let has_stalled = std::thread::scope(|scope| {
        let mut turns = Turns::default();
        turns.start(scope, |gate| {
            while gate.begin().is_some() {
                let done = work(&site, &site.bucket.store_behind(gate));
                assert!(done.as_ref().err().is_none_or(Error::is_transient), "after {requests}: {done:?}");
            }
        });
        for _ in 0..=requests {
            turns.give(0, Fate::Well);
            if turns.is_between_work(0) {
                return false;
            }
        }
        erase(&site, &store, 1).unwrap();
        let mut keeper = site.keeper(&store);
        for _ in 0..3 {
            keeper.erase(&[]).unwrap();
            settle(&mut keeper);
            site.time.advance(2 * GRACE);
            settle(&mut keeper);
        }
        turns.finish(0);
        true
    });
    let rows = site.rows();
    let judge = site.bucket.judge();
    judge.expect_rows(&rows, judge.sealed(), &judge.erased, GRACE);
    has_stalled
}

fn stall_everywhere(chunks: usize, stride: usize, work: Work) {
    let tried = (0..1000).step_by(stride).take_while(|requests| stall_after(*requests, chunks, work));
    let stalls = tried.last().map_or(0, |requests| requests + 1);
    assert!((6..=1000 - stride).contains(&stalls), "the work has made {stalls} requests");
}

#[test]
fn a_stalled_merge_brings_no_erased_row_back() {
    stall_everywhere(16, repetitions(5, 1), |site, store| site.keeper(store).step().map(drop));
}

#[test]
fn a_stalled_erasure_succeeds_only_if_its_row_is_gone() {
    stall_everywhere(2, 1, |site, store| erase(site, store, 2));
}

#[test]
fn a_stalled_sealer_lets_the_log_drop_only_what_the_store_has() {
    stall_everywhere(2, 1, |site, store| {
        site.append();
        let sealed = site.sealer(site.plan(0, ""), store).step();
        let position = site.log.position("sealer-0").unwrap().map_or(0, rtrans::TransId::get);
        assert!(position <= site.bucket.judge().sealed(), "the store lacks record {position}");
        sealed.map(drop)
    });
}
