//! Tests how many data files stay open. Mapped files count against a limit of the process.

use std::time::{Duration, UNIX_EPOCH};

use host::Clock;
use host::sim::SimDisk;

use super::{OPENED_MAX, SegmentSet};
use crate::store::Segments;
use crate::{Level, Log, Options, Parameters, Reader, Threads, TransId, TypeNo};

/// Each record fills a data file.
const RECORD_BYTES: usize = 3000;
const RECORDS: u64 = OPENED_MAX * 2 + 100;

fn open_files(segments: &Segments) -> u64 {
    let Segments::Format2(segments): &Segments = segments else { panic!("it is a log of format 2") };
    let segments: &SegmentSet = segments;
    segments.slots().iter().filter(|slot| slot.get().is_some()).count() as u64
}

#[test]
fn a_log_of_many_files_keeps_few_of_them_open_whatever_is_done_with_it() {
    let sim = SimDisk::new(1);
    let parameters = Parameters { max_size_data_file: 4096, ..Parameters::format_2() };
    let options = Options { parameters: Some(parameters), threads: Threads::None, ..Options::default() };
    let log = Log::open_on(&sim.disk(), &Clock::system(), options).unwrap();
    let follower = Reader::open_on(&sim.disk()).unwrap();
    let mut follow = follower.follow(TransId::new(1).unwrap());
    for number in 1..=RECORDS {
        log.append_at(Level::Os, TypeNo(1), &vec![7; RECORD_BYTES]).unwrap();
        let record = follow.next_within(Duration::ZERO).unwrap();
        assert_eq!(record.map(|record| record.id.get()), Some(number));
    }
    let is_few = |count: u64, who: &str| assert!(count <= OPENED_MAX + 10, "{who} has {count} files open");
    is_few(open_files(&log.reader().segments), "the writer");
    is_few(open_files(&follower.segments), "the follower");

    // A start reads everything that may not be durable.
    log.sync().unwrap();
    let reader = Reader::open_on(&sim.disk()).unwrap();
    for _ in 0..2 {
        assert_eq!(
            reader.scan(..).filter(|record| record.as_ref().unwrap().bytes.len() == RECORD_BYTES).count()
                as u64,
            RECORDS
        );
        is_few(open_files(&reader.segments), "who reads all");
    }
    assert_eq!(reader.seek_time(UNIX_EPOCH + Duration::from_secs(1 << 33)).unwrap(), None);
    is_few(open_files(&reader.segments), "who looks for a time");
}
