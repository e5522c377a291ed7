//! Changes single bytes in a batch of many records. Readers, checks, repairs and imports must all report the
//! same loss.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use host::sim::SimDisk;
use host::{Clock, Disk};
use rtrans::{
    Batch, Error, Findings, Log, Options, Parameters, Reader, Threads, TransId, TypeNo, check_on,
    import_from, plan_repair, repair,
};

/// The number of records in a batch.
const BATCH: u64 = 20;

/// The length of a batch's header.
const HEAD_BYTES: usize = 48;

fn options(need_compress: u16) -> Options {
    let parameters = Parameters { max_size_data_file: 8192, need_compress, ..Parameters::format_2() };
    Options { parameters: Some(parameters), threads: Threads::None, ..Options::default() }
}

fn bytes_of(number: u64) -> Vec<u8> {
    format!("record {number} {}", "x".repeat(usize::try_from(number * 7 % 60).unwrap())).into_bytes()
}

/// Returns the files of a log with this many batches.
fn files_of(batches: u64, options: &Options) -> Vec<(PathBuf, Vec<u8>)> {
    let sim = SimDisk::new(1);
    let log = Log::open_on(&sim.disk(), &Clock::system(), options.clone()).unwrap();
    for batch in 0..batches {
        let records: Vec<_> = (1..=BATCH).map(|place| bytes_of(batch * BATCH + place)).collect();
        let types = (0..).map(|number| TypeNo(number % 3));
        let batch = records
            .iter()
            .zip(types)
            .fold(Batch::new(), |batch, (bytes, type_no)| batch.push(type_no, bytes));
        log.append_batch(&batch).unwrap();
    }
    log.close().unwrap();
    sim.files().unwrap()
}

fn put(disk: &Disk, files: &[(PathBuf, Vec<u8>)]) {
    for (path, bytes) in files {
        disk.create_dir_all(path.parent().unwrap()).unwrap();
        disk.create_file(path).unwrap().write_all_at(bytes, 0).unwrap();
    }
}

/// Returns the file of the batch with this record, the offset of the batch, and the end of its records.
fn batch_of(files: &[(PathBuf, Vec<u8>)], number: u64) -> (PathBuf, usize, usize) {
    let first = (number - 1) / BATCH * BATCH + 1;
    let place = |number| {
        let text = bytes_of(number);
        files.iter().find_map(|(path, bytes)| {
            let at = bytes.windows(text.len()).position(|window| window == text)?;
            path.to_str()?.contains("data.").then(|| (path.clone(), at))
        })
    };
    let (path, start) = place(first).unwrap();
    let (_, end) = place(first + BATCH - 1).unwrap();
    (path, start - 12 - HEAD_BYTES, end + bytes_of(first + BATCH - 1).len())
}

/// Returns the lost records, and checks that every way of reading agrees. All other records must be
/// unchanged.
fn lost_by_reading(reader: &Reader, count: u64) -> BTreeSet<u64> {
    let mut lost: BTreeSet<u64> = (1..=count).collect();
    for record in reader.scan(..).flatten() {
        assert_eq!(record.bytes, bytes_of(record.id.get()));
        lost.remove(&record.id.get());
    }
    let ids = (1..=count).filter_map(TransId::new);
    let by_id = ids.filter(|id| !matches!(reader.read(*id), Ok(Some(_)))).map(TransId::get).collect();
    assert_eq!(lost, by_id, "in order, and one by one");
    let found = (0..3).flat_map(|type_no| reader.scan(..).types([TypeNo(type_no)]).flatten()).count();
    assert_eq!(found as u64, count - lost.len() as u64, "by types");
    let told: BTreeSet<u64> =
        reader.scan(..).filter_map(Result::err).flat_map(|error| ids_of(&error)).collect();
    assert_eq!(lost, told, "as errors say");
    lost
}

fn ids_of(error: &Error) -> Vec<u64> {
    match error {
        Error::Corrupt(at) => at.ids.map_or(Vec::new(), |(first, last)| (first.get()..=last.get()).collect()),
        other => panic!("{other}"),
    }
}

fn lost_by_check(findings: &Findings) -> BTreeSet<u64> {
    let ids = findings.list.iter().filter_map(|finding| finding.at.ids);
    ids.flat_map(|(first, last)| first.get()..=last.get()).collect()
}

/// Changes one byte after the other, and compares how many records each reader has lost.
fn change_each(
    files: &[(PathBuf, Vec<u8>)],
    path: &Path,
    range: std::ops::Range<usize>,
    missing: &BTreeSet<u64>,
    count: u64,
) -> BTreeSet<usize> {
    let mut costs = BTreeSet::new();
    for at in range {
        let mut files = files.to_vec();
        files.iter_mut().find(|(found, _)| found == path).unwrap().1[at] ^= 0x41;
        let sim = SimDisk::new(1);
        put(&sim.disk(), &files);
        let what = format!("byte {at} of {}", path.display());
        let findings = check_on(&sim.disk()).unwrap();
        let lost = lost_by_reading(&Reader::open_on(&sim.disk()).unwrap(), count);
        assert_eq!(lost_by_check(&findings), lost, "{what}: a check and a reader");
        assert_eq!(findings.records, count - lost.len() as u64, "{what}");
        assert!(!findings.is_sound(), "{what}: nobody is told");
        let log =
            Log::open_on(&sim.disk(), &Clock::system(), Options { parameters: None, ..options(0) }).unwrap();
        assert_eq!(lost_by_reading(log.reader(), count), lost, "{what}: a writer and a reader");
        let new = SimDisk::new(2);
        let new = Log::open_on(&new.disk(), &Clock::system(), options(0)).unwrap();
        assert_eq!(import_from(log.reader(), &new).unwrap().lost, lost.len() as u64, "{what}: an import");
        assert!(lost.is_superset(missing), "{what}");
        costs.insert(lost.len() - missing.len());
    }
    costs
}

#[test]
fn a_changed_byte_in_the_last_data_file_costs_one_record_at_most() {
    let files = files_of(3, &options(0));
    let (path, start, end) = batch_of(&files, 25);
    assert_eq!(change_each(&files, &path, start..end, &BTreeSet::new(), 60), BTreeSet::from([0, 1]));
}

#[test]
fn a_changed_byte_in_a_full_data_file_costs_one_record_at_most_with_its_index_and_without() {
    let mut files = files_of(20, &options(0));
    let (path, start, end) = batch_of(&files, 30);
    assert_eq!(path, Path::new("0/data.0"));
    let bytes = || (start..end).step_by(7);
    for is_indexed in [true, false] {
        if !is_indexed {
            files.retain(|(path, _)| path != Path::new("0/index.0"));
        }
        for at in bytes() {
            let costs = change_each(&files, &path, at..at + 1, &BTreeSet::new(), 400);
            assert!(costs.iter().all(|cost| *cost <= 1), "byte {at}: {costs:?}");
        }
    }
}

#[test]
fn a_changed_byte_costs_one_record_though_the_next_data_file_is_missing() {
    let mut files = files_of(30, &options(0));
    files.retain(|(path, _)| path != Path::new("0/data.1"));
    let sim = SimDisk::new(1);
    put(&sim.disk(), &files);
    let missing = lost_by_reading(&Reader::open_on(&sim.disk()).unwrap(), 600);
    assert!(!missing.is_empty());
    let (path, start, end) = batch_of(&files, 30);
    for at in (start..end).step_by(11) {
        let costs = change_each(&files, &path, at..at + 1, &missing, 600);
        assert!(costs.iter().all(|cost| *cost <= 1), "byte {at}: {costs:?}");
    }
}

#[test]
fn what_is_given_up_is_the_damaged_record_and_new_damage_beside_it_is_told() {
    for batches in [3, 20] {
        let files = files_of(batches, &options(0));
        let (path, start, _) = batch_of(&files, 30);
        let bytes = &files.iter().find(|(found, _)| *found == path).unwrap().1;
        let place = |number| {
            let text = bytes_of(number);
            start + bytes[start..].windows(text.len()).position(|window| window == text).unwrap()
        };

        let dir = tempfile::tempdir().unwrap();
        let disk = Disk::open(dir.path()).unwrap();
        put(&disk, &files);
        let damage = |number| {
            let file = disk.edit_file(&path).unwrap();
            file.write_all_at(b"?", place(number) as u64).unwrap();
        };

        damage(30);
        let plan = plan_repair(dir.path(), &check_on(&disk).unwrap()).unwrap();
        let repaired = repair(dir.path(), &plan).unwrap();
        assert!(repaired.findings.is_sound(), "{:?}", repaired.findings);
        let id = |number| TransId::new(number).unwrap();
        assert_eq!(Reader::open_on(&disk).unwrap().gaps().unwrap(), [(id(30), id(30))]);

        for number in [31, 33] {
            damage(number);
            let findings = check_on(&disk).unwrap();
            assert!(!findings.is_sound(), "{batches} batches: damage to {number} is silent");
            repair(dir.path(), &plan_repair(dir.path(), &findings).unwrap()).unwrap();
            assert!(check_on(&disk).unwrap().is_sound(), "{batches} batches, {number}");
            let lost = lost_by_reading(&Reader::open_on(&disk).unwrap(), batches * BATCH);
            assert_eq!(lost.last(), Some(&number));
        }
    }
}

#[test]
fn a_changed_byte_in_a_compressed_batch_leaves_what_its_codec_can_still_make_of_it() {
    for need_compress in [1, 2, 3] {
        let mut files = files_of(3, &options(need_compress));
        let path = Path::new("0/data.0");
        let bytes = &mut files.iter_mut().find(|(found, _)| found == path).unwrap().1;
        let heads: Vec<_> =
            (80..bytes.len() - 2).step_by(8).filter(|at| &bytes[*at..at + 2] == b"LB").collect();
        // The first batch has no records.
        let start = heads[2] + HEAD_BYTES;
        let end = heads[3];
        let costs: BTreeSet<_> = (start..end - 8)
            .step_by(5)
            .flat_map(|at| change_each(&files, path, at..at + 1, &BTreeSet::new(), 60))
            .collect();
        println!("codec {need_compress}: {costs:?}");
        assert!(costs.first() < Some(&2), "codec {need_compress}: {costs:?}");
        assert!(costs.last() <= Some(&usize::try_from(BATCH).unwrap()), "codec {need_compress}: {costs:?}");
    }
}
