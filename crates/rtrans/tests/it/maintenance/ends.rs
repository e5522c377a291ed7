//! Tests the reports about a log that ends too early, after a crash or in a copy that was made during a
//! write.

use std::path::Path;

use host::sim::SimDisk;
use host::{Clock, Disk};
use rtrans::{Batch, Log, Options, Parameters, Threads, TypeNo, check_on};

fn open(disk: &Disk) -> Log {
    let parameters = Parameters { max_size_data_file: 1 << 20, ..Parameters::format_2() };
    let options = Options { parameters: Some(parameters), threads: Threads::None, ..Options::default() };
    Log::open_on(disk, &Clock::system(), options).unwrap()
}

#[test]
fn an_unfinished_write_is_told_with_all_bytes_that_had_come() {
    const LEN: u64 = 60_000;
    let sim = SimDisk::new(1);
    let log = open(&sim.disk());
    log.append(TypeNo(1), b"before").unwrap();
    let batch = (0..2000).fold(Batch::new(), |batch, _| batch.push(TypeNo(1), &[7; 40]));
    log.append_batch(&batch).unwrap();
    drop(log);
    let disk = SimDisk::new(2).disk();
    for (path, mut bytes) in sim.files().unwrap().into_iter().filter(|(path, _)| path != Path::new("tail")) {
        if path.ends_with("data.0") {
            bytes.truncate(usize::try_from(LEN).unwrap());
            // Files have their full length from the beginning.
            bytes.resize(1 << 20, 0);
        }
        disk.create_dir_all(path.parent().unwrap()).unwrap();
        disk.create_file(&path).unwrap().write_all_at(&bytes, 0).unwrap();
    }
    let findings = check_on(&disk).unwrap();
    let log = open(&disk);
    let torn = log.recovery().torn.clone().unwrap();
    assert_eq!(torn.offset + torn.bytes, LEN, "{torn:?}");
    assert!(findings.list[0].at.what.contains(&torn.bytes.to_string()), "{:?}", findings.list);
}

#[test]
fn a_copy_whose_tail_is_newer_than_its_data_is_told_as_one_with_the_command_for_whole_ones() {
    let sim = SimDisk::new(1);
    let log = open(&sim.disk());
    let append = |log: &Log| {
        for _ in 0..20 {
            log.append(TypeNo(1), b"record").unwrap();
        }
    };
    append(&log);
    let mut files = sim.files().unwrap();
    append(&log);
    let later = sim.files().unwrap().into_iter().find(|(path, _)| path == Path::new("tail")).unwrap();
    files.retain(|(path, _)| path != Path::new("tail"));
    files.push(later);
    let disk = SimDisk::new(2).disk();
    for (path, bytes) in &files {
        disk.create_dir_all(path.parent().unwrap()).unwrap();
        disk.create_file(path).unwrap().write_all_at(bytes, 0).unwrap();
    }
    let copy = open(&disk);
    let said = copy.recovery().to_string();
    assert!(said.contains("loghold log backup") && said.contains("(records 21 to 40)"), "{said}");
    assert_eq!(copy.scan(..).flatten().count(), 20);
    assert_eq!(copy.append(TypeNo(1), b"on").unwrap().get(), 41);
}
