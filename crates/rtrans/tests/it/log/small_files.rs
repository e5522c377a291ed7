//! Tests that the files of a log fit its disk, its retention and its state.

use std::path::Path;

use host::sim::SimDisk;
use host::{Clock, Disk, Kind};
use rtrans::{AppendKey, Batch, Log, Options, Parameters, Retention, Threads, TypeNo};

/// Returns the total length of all files below `dir`.
pub(crate) fn bytes_in(disk: &Disk, dir: &Path) -> u64 {
    // A background thread may delete files meanwhile.
    let entries = disk.list(dir).unwrap_or_default().into_iter();
    let bytes = |entry: host::Entry| {
        let path = dir.join(entry.name);
        if entry.kind == Kind::Dir {
            bytes_in(disk, &path)
        } else {
            disk.stat(&path).map_or(0, |stat| stat.len)
        }
    };
    entries.map(bytes).sum()
}

fn open(disk: &Disk, max_size_data_file: u64) -> Log {
    let parameters = Some(Parameters { max_size_data_file, ..Parameters::format_2() });
    Log::open_on(disk, &Clock::system(), Options { parameters, threads: Threads::None, ..Options::default() })
        .unwrap()
}

#[test]
fn a_state_larger_than_a_file_is_not_repeated_for_each_append() {
    let disk = SimDisk::new(1).disk();
    let log = open(&disk, 32 << 10);
    let append = |number: u64, bytes: &[u8]| {
        let key = AppendKey { key: u128::from(number).to_le_bytes(), digest: 0 };
        log.append_batch(&Batch::new().push(TypeNo(1), bytes).key(key)).unwrap();
    };
    (0..1100).for_each(|number| append(number, b"x"));

    let before = bytes_in(&disk, Path::new(""));
    (1100..1300).for_each(|number| append(number, &[7; 5000]));
    let cost = bytes_in(&disk, Path::new("")) - before;
    assert!(cost < 2_000_000, "1 MB of records takes {cost} bytes");
}

#[test]
fn the_files_of_every_log_fit_a_small_disk() {
    let sim = SimDisk::new(1);
    sim.capacity(24 << 20);
    let log = open(&sim.disk(), 16 << 20);
    for _ in 0..100 {
        let id = log.append(TypeNo(1), &vec![7; 64 << 10]).unwrap();
        log.trim_before(id).unwrap();
        assert!(bytes_in(&sim.disk(), Path::new("")) < 1 << 20);
    }
}

#[test]
fn retention_by_size_shortens_new_files() {
    let disk = SimDisk::new(1).disk();
    let log = open(&disk, 16 << 20);
    let policy = Retention { bytes_max: Some(4 << 20), ..Retention::default() };
    for _ in 0..300 {
        log.append(TypeNo(1), &vec![7; 64 << 10]).unwrap();
        log.retain(&policy).unwrap();
        let bytes = bytes_in(&disk, Path::new(""));
        assert!(bytes < (4 << 20) + (528 << 10), "{bytes}");
    }
    assert!(log.scan(..).count() > 30);
}
