//! Tests that a check beside a writer reports real damage, and nothing else.

use std::path::Path;

use host::sim::{Random, SimDisk, repetitions};
use host::{Clock, Disk};
use rtrans::{
    FindingKind, Findings, Level, Log, Options, Parameters, Reader, Scrub, Severity, Threads, TransId,
    TypeNo, check_on, check_watched,
};

/// A record that a test damages. Format 1 stores it uncompressed too.
const MARKED: &[u8] = b"the marked record";

fn id(number: u64) -> TransId {
    TransId::new(number).unwrap()
}

/// Opens a log whose files hold about twenty records.
fn open(disk: &Disk, format: u16, threads: Threads) -> Log {
    println!("format {format}");
    let parameters = match format {
        1 => Parameters {
            index_num_per_file: 10,
            index_file_num_per_dir: 2,
            need_compress: 0,
            ..Parameters::format_1()
        },
        _ => Parameters { max_size_data_file: 4096, ..Parameters::format_2() },
    };
    let options = Options { parameters: Some(parameters), threads, ..Options::default() };
    Log::open_on(disk, &Clock::system(), options).unwrap()
}

/// Appends records, and returns the last id.
fn append(log: &Log, count: u64) -> u64 {
    for _ in 0..count {
        log.append(TypeNo(1), &[7; 100]).unwrap();
    }
    log.last().unwrap().get()
}

/// Appends a record and later ones, and flips a bit of the first on disk. The writer would notice a change to its
/// latest write.
fn append_damaged(sim: &SimDisk, log: &Log, later_records: u64) -> TransId {
    let damaged = log.append(TypeNo(1), MARKED).unwrap();
    append(log, later_records);
    for (path, bytes) in sim.files().unwrap() {
        if let Some(offset) = bytes.windows(MARKED.len()).position(|window| window == MARKED) {
            sim.rot(&path, offset as u64, 0).unwrap();
        }
    }
    damaged
}

/// Checks a log, and calls `write` at the first report of progress.
fn check_around(disk: &Disk, write: impl FnOnce()) -> Findings {
    let mut write = Some(write);
    let findings = check_watched(disk, &mut |_| {
        if let Some(write) = write.take() {
            write();
        }
        Ok(())
    });
    assert!(write.is_none());
    findings.unwrap()
}

fn assert_only_lost(findings: &Findings, damaged: TransId) {
    let found: Vec<_> = findings.list.iter().map(|finding| (finding.severity, finding.at.ids)).collect();
    assert_eq!(found, [(Severity::Damage, Some((damaged, damaged)))], "{:#?}", findings.list);
}

#[test]
fn records_and_positions_that_are_written_during_a_check_are_not_reported() {
    for format in [1, 2] {
        let disk = SimDisk::new(1).disk();
        let log = open(&disk, format, Threads::None);
        append(&log, 100);
        let findings = check_around(&disk, || {
            let last = append(&log, 50);
            Reader::open_on(&disk).unwrap().consumer("mail").unwrap().commit(id(last)).unwrap();
        });
        assert_eq!((findings.list, findings.records), (vec![], 100));
    }
}

#[test]
fn files_that_are_deleted_or_recycled_during_a_check_are_not_reported() {
    for format in [1, 2] {
        for later_records in [0, 15, 100] {
            let disk = SimDisk::new(1).disk();
            let log = open(&disk, format, Threads::None);
            append(&log, 200);
            let findings = check_around(&disk, || {
                log.trim_before(id(150)).unwrap();
                append(&log, later_records);
            });
            assert_eq!(findings.list, []);
        }
    }
}

#[test]
fn records_that_are_rolled_back_during_a_check_are_not_reported() {
    for format in [1, 2] {
        for later_records in [0, 15, 200] {
            let disk = SimDisk::new(1).disk();
            let log = open(&disk, format, Threads::None);
            append(&log, 200);
            Reader::open_on(&disk).unwrap().consumer("mail").unwrap().commit(id(190)).unwrap();
            let findings = check_around(&disk, || {
                log.truncate_after(Some(id(75))).unwrap();
                append(&log, later_records);
            });
            assert_eq!(findings.list, []);
            assert_eq!(check_on(&disk).unwrap().list, []);
        }
    }
}

#[test]
fn files_that_were_rolled_back_and_then_trimmed_are_not_reported() {
    let disk = SimDisk::new(1).disk();
    let log = open(&disk, 2, Threads::None);
    append(&log, 200);
    log.truncate_after(Some(id(5))).unwrap();
    append(&log, 3);
    log.trim_before(id(7)).unwrap();
    log.close().unwrap();
    assert_eq!(check_on(&disk).unwrap().list, []);
}

#[test]
fn damage_is_reported_although_the_log_changes_throughout_the_check() {
    for format in [1, 2] {
        for later_records in [2, 100] {
            let sim = SimDisk::new(1);
            let log = open(&sim.disk(), format, Threads::None);
            append(&log, 200);
            let damaged = append_damaged(&sim, &log, later_records);

            let mut first = 1;
            let findings = check_watched(&sim.disk(), &mut |_| {
                let last = append(&log, 3);
                log.truncate_after(Some(id(last - 1)))?;
                first = (first + 10).min(200);
                log.trim_before(id(first)).map(drop)
            });
            assert_only_lost(&findings.unwrap(), damaged);
        }
    }
}

#[test]
fn an_index_is_reported_as_missing_unless_the_writer_may_still_be_writing_it() {
    let disk = SimDisk::new(1).disk();
    let log = open(&disk, 2, Threads::None);
    append(&log, 100);
    let is_indexed = |number: &u32| disk.stat(Path::new(&format!("0/index.{number}"))).is_ok();
    let latest = format!("0/index.{}", (0..100).take_while(is_indexed).last().unwrap());
    disk.edit_file(Path::new(&latest)).unwrap().set_len(10).unwrap();
    disk.remove_file(Path::new("0/index.0")).unwrap();

    let reported = || {
        let list = check_on(&disk).unwrap().list;
        assert!(list.iter().all(|finding| finding.kind == FindingKind::Index), "{list:?}");
        list.into_iter().map(|finding| finding.at.path).collect::<Vec<_>>()
    };
    assert_eq!(reported(), [Path::new("0/index.0")]);
    log.close().unwrap();
    assert_eq!(reported(), [Path::new("0/index.0"), Path::new(&latest)]);
}

/// Appends, commits, rolls back and trims at random. Records from `kept` on are never trimmed, and those up to it are
/// never rolled back.
fn write_at_random(disk: &Disk, log: &Log, seed: u64, kept: Option<TransId>) {
    let mut random = Random::new(seed);
    let mut own = log.consumer("own").unwrap();
    let reader = Reader::open_on(disk).unwrap();
    for step in 0..repetitions(120, 400) {
        let level = if random.once_in(2) { Level::Os } else { Level::Disk };
        let len = usize::try_from(random.below(1500)).unwrap();
        log.append_at(level, TypeNo(1), &vec![7; len]).unwrap();
        let last = append(log, 1);
        let first = log.first().unwrap().get();
        let recent = last.saturating_sub(random.below(30)).max(first);
        match random.below(12) {
            0 => own.reset(Some(id(last))).unwrap(),
            1 => {
                reader.refresh().unwrap();
                reader.consumer(&format!("other-{}", step % 5)).unwrap().reset(Some(id(last))).unwrap();
            }
            2 => log.truncate_after(Some(id(recent)).max(kept)).unwrap(),
            3 | 4 => drop(log.trim_before(kept.unwrap_or(id(recent)).min(id(recent))).unwrap()),
            _ => {}
        }
    }
}

/// Scrubs a log again and again while another thread writes it.
fn scrub_beside_writer(disk: &Disk, log: &Log, seed: u64, damaged: Option<TransId>) {
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| write_at_random(disk, log, seed, damaged));
        while !writer.is_finished() {
            let findings = log.scrub(&Scrub::default()).unwrap();
            match damaged {
                Some(damaged) => assert_only_lost(&findings, damaged),
                None => assert_eq!(findings.list, []),
            }
        }
    });
}

fn seeds() -> std::ops::RangeInclusive<u64> {
    let chosen = std::env::var("LOGHOLD_SEED").ok().and_then(|seed| seed.parse().ok());
    chosen.map_or(1..=repetitions(1, 10), |seed| seed..=seed)
}

#[test]
fn a_healthy_log_has_no_findings_beside_a_busy_writer() {
    for seed in seeds() {
        println!("seed {seed}");
        for format in [1, 2] {
            let dir = tempfile::tempdir().unwrap();
            for disk in [SimDisk::new(seed).disk(), Disk::open(dir.path()).unwrap()] {
                scrub_beside_writer(&disk, &open(&disk, format, Threads::Own), seed, None);
            }
        }
    }
}

#[test]
fn every_check_beside_a_busy_writer_reports_a_damaged_record() {
    for seed in seeds() {
        println!("seed {seed}");
        for format in [1, 2] {
            let sim = SimDisk::new(seed);
            let log = open(&sim.disk(), format, Threads::None);
            append(&log, 50);
            let damaged = append_damaged(&sim, &log, 30);
            scrub_beside_writer(&sim.disk(), &log, seed, Some(damaged));
        }
    }
}
