//! Tests that the bytes of trimmed records can be made to leave the disk.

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
