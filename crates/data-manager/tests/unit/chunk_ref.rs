//! Tests ready chunks, pins and locations. A failure means that a pin does not hold, or is never released. The paths do
//! not exist.

use std::sync::atomic::AtomicU64;
use std::time::{Duration, SystemTime};

use host::TimeSource;

use super::*;

/// A clock whose seconds the test sets.
#[derive(Debug, Default)]
struct ByHand(AtomicU64);

impl TimeSource for ByHand {
    fn monotonic(&self) -> Duration {
        Duration::from_secs(self.0.load(Ordering::SeqCst))
    }

    fn wall(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH
    }
}

fn moved_by_hand() -> (Clock, impl Fn(u64)) {
    let source = Arc::new(ByHand::default());
    let clock = Clock::custom(Arc::<ByHand>::clone(&source));
    (clock, move |now_s| source.0.store(now_s, Ordering::SeqCst))
}

pub(crate) fn record(dataset: u8, block_range: BlockRange, sequence: u64) -> Record {
    let mut id = [dataset; 32];
    id[..8].copy_from_slice(&sequence.to_be_bytes());
    Record {
        id,
        dataset_id: [dataset; 32],
        block_range,
        bytes: 200 << 20,
        names: "blocks.parquet/logs.parquet".into(),
        dir: 0,
        sequence,
        foreign_path: None,
    }
}

/// Returns a chunk that only the caller holds, with a place of its own.
pub(crate) fn ready_chunk(dataset: u8, block_range: BlockRange, sequence: u64) -> Arc<ReadyChunk> {
    let record = record(dataset, block_range, sequence);
    let location = locations().0.of(&record).expect("directory 0 is there");
    ReadyChunk::new(&record, location)
}

pub(crate) fn locations() -> (Locations, Arc<Wakeup>) {
    let wakeup = Arc::new(Wakeup::default());
    let roots = ["/disk0", "/disk1"].map(|root| Arc::from(Path::new(root)));
    (Locations::new(roots.to_vec(), Arc::clone(&wakeup)), wakeup)
}

#[test]
fn a_resident_takes_72_bytes() {
    assert_eq!(size_of::<ReadyChunk>(), 72);
}

#[test]
fn the_last_pin_of_a_hidden_chunk_wakes_the_loop_and_no_other_does() {
    let (mut locations, wakeup) = locations();
    let record = record(1, 0..10, 1);
    let owner = ReadyChunk::new(&record, locations.of(&record).unwrap());
    let weak = Arc::downgrade(&owner);
    let pin = ChunkRef::pin(&owner, &Clock::system());
    let other = pin.clone();
    drop(owner);
    assert_eq!(Weak::strong_count(&weak), 2);
    drop(pin);
    assert!(!wakeup.take_unpinned(), "one pin is left");
    assert_eq!(other.block_range(), 0..10);
    drop(other);
    assert!(wakeup.take_unpinned());
    assert!(weak.upgrade().is_none());
}

#[test]
fn pins_of_a_visible_chunk_do_not_count_the_catalogue_and_the_index() {
    let in_catalogue = ready_chunk(1, 0..10, 1);
    let in_index = Arc::clone(&in_catalogue);
    assert_eq!(ReadyChunk::pins_visible(&in_catalogue), 0);
    let pins: Vec<ChunkRef> = (0..3).map(|_| ChunkRef::pin(&in_index, &Clock::system())).collect();
    assert_eq!(ReadyChunk::pins_visible(&in_catalogue), 3);
    drop(pins);
    assert_eq!(ReadyChunk::pins_visible(&in_catalogue), 0);
}

#[test]
fn the_time_of_a_pin_counts_from_the_first_one_that_is_still_followed_by_another() {
    let (clock, set) = moved_by_hand();
    let in_catalogue = ready_chunk(1, 0..10, 1);
    let in_index = Arc::clone(&in_catalogue);
    set(100);
    let first = ChunkRef::pin(&in_index, &clock);
    set(130);
    let second = ChunkRef::pin(&in_index, &clock);
    drop(first);
    set(150);
    assert_eq!(in_catalogue.pinned_for_s(&clock), 50, "it has been pinned without a break");
    drop(second);
    let _third = ChunkRef::pin(&in_index, &clock);
    set(155);
    assert_eq!(in_catalogue.pinned_for_s(&clock), 5, "the break began a new count");
}

#[test]
fn a_clock_that_steps_back_makes_no_pin_older_than_the_world() {
    let (clock, set) = moved_by_hand();
    set(100);
    let ready_chunk = ready_chunk(1, 0..10, 1);
    let _pin = ChunkRef::pin(&ready_chunk, &clock);
    set(90);
    assert_eq!(ready_chunk.pinned_for_s(&clock), 0);
}

#[test]
fn a_chunk_lies_where_the_layout_says() {
    let (mut locations, _) = locations();
    let record = Record { dir: 1, ..record(7, 36..95, 1) };
    let ready_chunk = ReadyChunk::new(&record, locations.of(&record).unwrap());
    let pin = ChunkRef::pin(&ready_chunk, &Clock::system());
    let below = layout::chunk_path(&record.dataset_id, &(36..95), &record.id);
    assert_eq!(pin.path(), Path::new("/disk1").join(below));
    assert_eq!(pin.clone().path(), pin.path());
}

#[test]
fn a_chunk_of_another_layout_lies_where_it_was_found() {
    let (mut locations, _) = locations();
    let paths = [
        "czM6Ly9x/0000000000/0000000000-0000000035-abc",
        "czM6Ly9x/0000000000/0000000000-0000000035-a-longer_hash",
        "dataset_id=07/block_range=0_35",
        "elsewhere",
    ];
    for path in paths {
        let record = Record { foreign_path: Some(path.into()), ..record(7, 0..36, 1) };
        let ready_chunk = ReadyChunk::new(&record, locations.of(&record).unwrap());
        assert_eq!(ready_chunk.path(), Path::new("/disk0").join(path));
        assert_eq!(ready_chunk.record(), record);
    }
}

#[test]
fn a_record_survives_being_resident() {
    let (mut locations, _) = locations();
    let record = Record { dir: 1, bytes: (1 << 48) - 1, ..record(9, 0..u64::MAX, (1 << 48) - 1) };
    let ready_chunk = ReadyChunk::new(&record, locations.of(&record).unwrap());
    assert_eq!(ready_chunk.record(), record);
}

#[test]
fn numbers_beyond_48_bits_become_the_greatest() {
    let ready_chunk = ready_chunk(1, 0..1, u64::MAX);
    assert_eq!(ready_chunk.sequence(), (1 << 48) - 1);
}

#[test]
fn a_pin_tells_what_it_pins() {
    let ready_chunk = ready_chunk(7, 5..9, 3);
    let pin = ChunkRef::pin(&ready_chunk, &Clock::system());
    assert_eq!((pin.id(), pin.dataset_id()), (ready_chunk.id, [7; 32]));
    assert_eq!((pin.block_range(), pin.bytes()), (5..9, 200 << 20));
    assert_eq!(pin.file_names().collect::<Vec<_>>(), ["blocks.parquet", "logs.parquet"]);
    assert!(format!("{pin:?}").contains(&hex_id(&pin.id())));
}

#[test]
fn chunks_of_one_kind_share_a_place() {
    let (mut locations, _) = locations();
    let first = locations.of(&record(1, 0..1, 1)).unwrap();
    let same = locations.of(&record(1, 1..2, 2)).unwrap();
    assert!(Arc::ptr_eq(&first, &same));
    let others = [
        record(2, 0..1, 1),
        Record { dir: 1, ..record(1, 0..1, 1) },
        Record { names: "a".into(), ..record(1, 0..1, 1) },
        Record { foreign_path: Some("x".into()), ..record(1, 0..1, 1) },
    ];
    for other in others {
        assert!(!Arc::ptr_eq(&first, &locations.of(&other).unwrap()), "{other:?}");
    }
}

#[test]
fn a_record_in_an_unknown_directory_has_no_place() {
    let (mut locations, _) = locations();
    assert!(locations.of(&Record { dir: 2, ..record(1, 0..1, 1) }).is_none());
}

#[test]
fn places_that_nobody_uses_are_forgotten() {
    let (mut locations, _) = locations();
    let kept = locations.of(&record(1, 0..1, 1)).unwrap();
    for number in 0..10 * SWEEP_MIN {
        let names = format!("{number}.parquet").into();
        assert!(locations.of(&Record { names, ..record(1, 0..1, 1) }).is_some());
    }
    assert!(locations.interned.len() <= 2 * SWEEP_MIN, "{} places are known", locations.interned.len());
    assert!(Arc::ptr_eq(&kept, &locations.of(&record(1, 0..1, 1)).unwrap()));
}
