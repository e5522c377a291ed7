//! Tests the catalogue as readers see it. A failure means that a find waits for a thread that changes the
//! catalogue. The test itself holds the lock.

use std::sync::mpsc;

use super::*;
use crate::catalogue::chunk_ref::tests::{locations, record};

#[test]
fn finds_do_not_wait_for_whoever_has_the_lock() {
    let wakeup = Arc::new(Wakeup::default());
    let (mut locations, _) = locations();
    let record = record(1, 0..10, 1);
    let ready = locations.ready_chunk(&record).into_iter().collect();
    let found = StartupContents { ready, ..StartupContents::default() };
    let spaces = vec![DirSpace::new("/data".into(), None, 1 << 40, 1 << 40)];
    let catalogue = DataCatalogue::new(wakeup, locations, spaces, found, 0, 4, Clock::system());
    std::thread::scope(|scope| {
        let (reply, answer) = mpsc::sync_channel(1);
        let held = catalogue.lock();
        let catalogue = &catalogue;
        let record = &record;
        scope.spawn(move || {
            let found = catalogue.visible.find(&record.dataset_id, 5).map(|chunk| chunk.id());
            let view = catalogue.visible.find_range(&record.dataset_id, 0..20);
            let covered = catalogue.visible.load().coverage(&record.dataset_id);
            reply.send((found, view.chunks.len(), view.gaps, covered)).unwrap();
        });
        let told = answer.recv_timeout(Duration::from_mins(1));
        drop(held);
        assert_eq!(
            told.expect("they wait"),
            (Some(record.id), 1, std::iter::once(10..20).collect(), std::iter::once(0..10).collect())
        );
    });
}
