//! Tests that a scanner with helper threads finds the same batches as one without, wherever the parts begin and
//! whatever they contain.

use std::path::Path;

use host::sim::SimDisk;
use host::{Clock, Disk};

use super::super::batch::BatchHeader;
use super::super::segment::read_header;
use super::*;
use crate::{Level, Log, Options, Parameters, Threads, TypeNo};

const DATA: &str = "0/data.0";
const FILE_BYTES: u64 = 64 << 10;

fn parameters() -> Parameters {
    Parameters { max_size_data_file: FILE_BYTES, ..Parameters::format_2() }
}

fn segment(disk: &Disk) -> Segment {
    let header = read_header(disk, Path::new(DATA)).expect("the file is read").expect("it has a head");
    Segment::open(disk, header, &parameters()).expect("the file is mapped")
}

/// Returns a file of many batches. Every fourth record has the bytes of the batch before it, which look like
/// another batch.
fn filled(disk: &Disk) -> Segment {
    let options = Options { parameters: Some(parameters()), threads: Threads::None, ..Options::default() };
    let log = Log::open_on(disk, &Clock::system(), options).expect("the log opens");
    let mut last: (u64, u64) = (0, 0);
    for number in 0..200_usize {
        let mut payload = vec![7; number * 7 % 200];
        if number % 4 == 3 {
            payload = vec![0; usize::try_from(last.1 - last.0).expect("a batch is short")];
            segment(disk).map.read_exact_at(&mut payload, last.0).expect("the batch is read");
        }
        log.append_at(Level::Os, TypeNo(1), &payload).expect("the record is appended");
        let segment = segment(disk);
        let mut scanner = segment.scanner();
        scanner.at.position = last.1.max(80);
        while let Ok(Some(batch)) = scanner.next_intact(0) {
            scanner.resume(&batch);
            last = (batch.offset, scanner.at.position);
        }
    }
    segment(disk)
}

/// Returns the places of all batches, and continues after damage.
fn places(segment: &Segment, upto: u64, parts: u64) -> Vec<(u64, u64, u32)> {
    scan_in_parallel(segment, upto, parts, |mut scanner| {
        let mut places = Vec::new();
        loop {
            let batch = match scanner.next_batch().expect("the file is read") {
                Some(batch) => batch,
                None => match scanner.next_intact(scanner.at.seq).expect("the file is read") {
                    Some(batch) => {
                        scanner.resume(&batch);
                        batch
                    }
                    None => return places,
                },
            };
            places.push((batch.offset, batch.header.seq, batch.header.count));
        }
    })
}

fn assert_the_same(segment: &Segment, count: usize) {
    let alone = places(segment, FILE_BYTES, 1);
    assert_eq!(alone.len(), count);
    for upto in [0, 100, 20_000, 33_000, FILE_BYTES] {
        for parts in 2..30 {
            assert_eq!(places(segment, upto, parts), alone, "{parts} parts of {upto} bytes");
        }
    }
}

#[test]
fn a_walk_with_help_finds_what_one_alone_finds() {
    assert_the_same(&filled(&SimDisk::new(1).disk()), 201);
}

#[test]
fn help_changes_nothing_about_damage() {
    let sim = SimDisk::new(1);
    let all = places(&filled(&sim.disk()), 0, 1);
    for (damaged, number) in [7, 60, 111, 200].into_iter().enumerate() {
        let offset = all[number].0 + 50;
        sim.rot(Path::new(DATA), offset, 0).expect("a bit is flipped");
        assert_the_same(&segment(&sim.disk()), all.len() - damaged - 1);
    }
}

#[test]
fn what_others_found_counts_in_its_own_place_only() {
    let batch = |offset| {
        let seq = offset;
        let first = offset;
        let appended_at = 0;
        let header = BatchHeader {
            flags: 0,
            seq,
            first,
            appended_at,
            body_len: 0,
            count: 0,
            digest: 0,
            durable_lag: 0,
        };
        FoundBatch { offset, header, offsets: Vec::new(), types: Vec::new(), controls: Vec::new() }
    };
    let (sender, receiver) = sync_channel(1);
    let (failed, nothing) = sync_channel(1);
    drop(failed);
    let mut ahead = ReadAhead { parts: [(100, receiver), (200, nothing)].into(), ..ReadAhead::default() };
    assert!(ahead.take(96).is_none(), "nobody is waited for before their part begins");
    sender.send([104, 120, 152].map(batch).into()).expect("it is received");
    assert_eq!(ahead.take(120).map(|batch| batch.offset), Some(120));
    assert!(ahead.take(120).is_none());
    assert!(ahead.take(136).is_none());
    assert_eq!(ahead.take(152).map(|batch| batch.offset), Some(152));
    assert!(ahead.take(208).is_none());
}

#[test]
fn only_what_is_worth_a_thread_is_gone_through_by_several_and_by_no_more_than_there_are_cores() {
    for (mebibytes, wanted) in
        [(0, 1), (1, 1), (2, 1), (3, 1), (4, 2), (5, 2), (6, 3), (8, 4), (9, 4), (1 << 40, 4)]
    {
        for cores in [0, 1, 2, 3, 64] {
            let parts = parts_of(mebibytes << 20, || cores);
            assert_eq!(parts, wanted.min(cores).max(1), "{mebibytes} MiB, {cores} cores");
        }
    }
    assert_eq!(parts_of((4 << 20) - 1, || 64), 1);
}

#[test]
fn a_file_is_gone_through_up_to_where_its_writer_said_that_it_was_durable() {
    let tail = |number, position| Tail { number, position, ..Tail::default() };
    let of_file_7 = |tail, is_last| written_upto(tail, 7, 1000, is_last);
    assert_eq!(of_file_7(Some(tail(7, 300)), true), 300);
    assert_eq!(of_file_7(Some(tail(7, 300)), false), 300);
    assert_eq!(of_file_7(Some(tail(7, 9000)), true), 1000, "a file has no more than its length");
    for other in [None, Some(tail(6, 300)), Some(tail(8, 300))] {
        assert_eq!(of_file_7(other, true), 0);
        assert_eq!(of_file_7(other, false), 1000, "all of a file that is followed by another is written");
    }
}
