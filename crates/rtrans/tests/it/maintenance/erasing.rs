//! Tests the physical deletion of trimmed records.

use std::path::Path;

use host::sim::SimDisk;
use host::{Clock, Disk, Kind};
use rtrans::{Log, Options, Parameters, Threads, TransId, TypeNo};

const SECRET: &[u8] = b"a value that has to go";

fn open(disk: &Disk) -> Log {
    let parameters = Some(Parameters { max_size_data_file: 4096, ..Parameters::format_2() });
    let log = Log::open_on(
        disk,
        &Clock::system(),
        Options { parameters, threads: Threads::None, ..Options::default() },
    )
    .unwrap();
    log.never_reuse_files().unwrap();
    log
}

fn has_secret(disk: &Disk, dir: &Path) -> bool {
    disk.list(dir).unwrap().into_iter().any(|entry| {
        let path = dir.join(entry.name);
        let bytes = || disk.open_file(&path).unwrap().read_all(u64::MAX).unwrap();
        if entry.kind == Kind::Dir {
            has_secret(disk, &path)
        } else {
            bytes().windows(SECRET.len()).any(|part| part == SECRET)
        }
    })
}

#[test]
fn a_record_leaves_the_disk_with_its_file_and_later_files_stay() {
    for later in [0, 3, 100] {
        let sim = SimDisk::new(later);
        let log = open(&sim.disk());
        let fill = |count| (0..count).for_each(|_| assert!(log.append(TypeNo(0), &[7; 100]).is_ok()));
        fill(50);
        let id = log.append(TypeNo(0), SECRET).unwrap();
        fill(later);
        log.trim_before(id.next()).unwrap();
        assert!(has_secret(&sim.disk(), Path::new("")), "a trim only hides it");
        let end = log.end_file_of(id).unwrap();
        assert_eq!((log.end_file_of(id).unwrap(), end == log.next_id()), (end, later < 100));
        log.trim_before(end).unwrap();
        log.remove_freed_files().unwrap();
        sim.crash();
        assert!(!has_secret(&sim.disk(), Path::new("")));
        let log = open(&sim.disk());
        assert_eq!((log.first_id(), log.append(TypeNo(0), b"next").ok()), (end, TransId::new(52 + later)));
    }
}

fn bytes_in(disk: &Disk, dir: &Path) -> u64 {
    let bytes = |entry: host::Entry| {
        let path = dir.join(entry.name);
        if entry.kind == Kind::Dir { bytes_in(disk, &path) } else { disk.stat(&path).unwrap().len }
    };
    disk.list(dir).unwrap().into_iter().map(bytes).sum()
}

#[test]
fn only_an_empty_log_frees_its_preallocated_files() {
    // The first count fills more than half of a file, so that the next one is prepared too.
    for count in [9, 14] {
        let sim = SimDisk::new(count);
        let options = || Options { threads: Threads::None, ..Options::default() };
        let log = Log::open_on(&sim.disk(), &Clock::system(), options()).unwrap();
        // A first file has room for only one of these, so this also tests that files grow.
        let record = vec![7; 100_000];
        (1..count).for_each(|_| assert!(log.append(TypeNo(0), &record).is_ok()));
        let last = log.append(TypeNo(0), &record).unwrap();
        let bytes = || bytes_in(&sim.disk(), Path::new(""));
        log.trim_before(last).unwrap();
        log.shrink_if_empty().unwrap();
        assert_eq!(log.reader().read(last).unwrap().unwrap().bytes, record);
        log.trim_before(last.next()).unwrap();
        assert!(bytes() >= 1 << 20, "a trim keeps the last file: {} bytes", bytes());

        log.shrink_if_empty().unwrap();
        assert!(bytes() < 300 << 10, "{} bytes", bytes());
        let files = sim.disk().list(Path::new("0")).unwrap();
        log.shrink_if_empty().unwrap();
        assert_eq!(sim.disk().list(Path::new("0")).unwrap(), files, "a short file stays");
        sim.crash();
        let log = Log::open_on(&sim.disk(), &Clock::system(), options()).unwrap();
        assert_eq!((log.first(), log.append(TypeNo(0), &record).unwrap()), (None, last.next()));
    }
}

#[test]
fn files_that_fit_the_disk_preallocate_little_of_it() {
    let sim = SimDisk::new(1);
    sim.capacity(48 << 20);
    let options = Options { threads: Threads::None, ..Options::default() };
    let log = Log::open_on(&sim.disk(), &Clock::system(), options).unwrap();
    log.fit_files_to_disk().unwrap();
    (0..400).for_each(|_| assert!(log.append(TypeNo(0), &[7; 10_000]).is_ok()));
    assert!(bytes_in(&sim.disk(), Path::new("")) < 6 << 20);
}
