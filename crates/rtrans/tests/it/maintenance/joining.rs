//! Rewinding a log, skipping ids, and appending copies.

use std::time::{Duration, UNIX_EPOCH};

use rtrans::{AppendKey, Batch, Level, Log, Options, TransId, TypeNo};

fn id(number: u64) -> TransId {
    TransId::new(number).unwrap()
}

fn ids(log: &Log) -> Vec<u64> {
    log.scan(..).flatten().map(|record| record.id.get()).collect()
}

#[test]
fn skipped_ids_are_a_gap_until_a_rewind_takes_them_back_with_trims_and_marks() {
    let dir = tempfile::tempdir().unwrap();
    let open = || Log::open(dir.path(), Options::default()).unwrap();
    let log = open();
    log.append(TypeNo(0), b"1").unwrap();
    log.skip_to(id(1 << 40), 7).unwrap();
    let time = UNIX_EPOCH + Duration::from_secs(1000);
    log.append_copy(&Batch::new().push(TypeNo(0), b"copy").timeline(7), time).unwrap();
    log.close().unwrap();

    let log = open();
    assert_eq!(ids(&log), [1, 1 << 40]);
    assert_eq!(log.reader().gaps().unwrap(), [(id(2), id((1 << 40) - 1))]);
    assert!(log.recovery().damaged.is_empty());
    assert_eq!(log.read(id(1 << 40)).unwrap().unwrap().appended_at, Some(time));
    log.finalize(id(1 << 40)).unwrap();
    log.trim_before(id(9)).unwrap();
    log.rewind_to(id(2)).unwrap();
    assert_eq!(log.append(TypeNo(0), b"2").unwrap(), id(2));
    log.close().unwrap();

    let log = open();
    assert_eq!(ids(&log), [2]);
    assert_eq!((log.reader().gaps().unwrap(), log.finalized().unwrap()), (vec![], Some(id(1))));
}

#[test]
fn data_files_have_the_keys_that_the_log_has_forgotten_but_none_that_was_rolled_back() {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::open(dir.path(), Options::default()).unwrap();
    for number in 0..3000_u128 {
        let key = AppendKey { key: number.to_le_bytes(), digest: 1 };
        log.append_batch(&Batch::new().push(TypeNo(0), b"").key(key).level(Level::Os)).unwrap();
    }
    log.truncate_after(Some(id(2900))).unwrap();
    let appends = log.reader().keyed_appends_with(id(1)..log.next_id()).unwrap();
    assert!(appends.iter().map(|append| append.first.get()).eq(1..=2900));
}
