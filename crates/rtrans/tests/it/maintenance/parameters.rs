//! Tests logs whose file `metadata` is lost, or has another version.

use std::assert_matches;
use std::path::{Path, PathBuf};

use host::{Clock, Disk};
use rtrans::{
    Create, Error, Log, Options, Parameters, Reader, Threads, TypeNo, check_on, plan_repair, repair,
};

fn options(parameters: Option<Parameters>, create: Create) -> Options {
    Options { parameters, create, threads: Threads::None, ..Options::default() }
}

/// Returns a log with these parameters and a hundred records, without the file `metadata`.
fn without_metadata(parameters: Parameters) -> (tempfile::TempDir, Disk) {
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::open(dir.path()).unwrap();
    let log = Log::open_on(&disk, &Clock::system(), options(Some(parameters), Create::New)).unwrap();
    for number in 0..100 {
        log.append(TypeNo(number), format!("record {number}").as_bytes()).unwrap();
    }
    log.close().unwrap();
    disk.remove_file(Path::new("metadata")).unwrap();
    (dir, disk)
}

fn data_files(disk: &Disk) -> Vec<(PathBuf, u64)> {
    let names = disk.list(Path::new("0")).unwrap().into_iter().map(|file| Path::new("0").join(file.name));
    let mut files: Vec<_> = names.map(|path| (path.clone(), disk.stat(&path).unwrap().len)).collect();
    files.sort();
    files
}

#[test]
fn a_log_without_parameters_is_refused_with_the_way_out_and_stays_as_it_is() {
    let small = Parameters { max_size_data_file: 65536, ..Parameters::format_2() };
    for (parameters, others) in [
        (Parameters::format_1(), [None, Some(Parameters::format_1())]),
        (small, [None, Some(Parameters::format_1())]),
    ] {
        let (_dir, disk) = without_metadata(parameters);
        let before = data_files(&disk);
        for wanted in others {
            for create in [Create::IfMissing, Create::New, Create::Never] {
                let refused = Log::open_on(&disk, &Clock::system(), options(wanted, create));
                let Err(Error::Corrupt(at)) = refused else { panic!("{create:?}: {refused:?}") };
                assert_eq!(at.path, Path::new("metadata"));
                assert!(at.what.contains("loghold log repair"), "{at}");
            }
        }
        assert_matches!(Reader::open_on(&disk), Err(Error::Corrupt(_)));
        assert_eq!(data_files(&disk), before);
    }
}

#[test]
fn a_version_is_newer_unless_the_data_files_contradict_it() {
    let template = tempfile::tempdir().unwrap();
    Log::open(template.path(), options(Some(Parameters::format_1()), Create::New)).unwrap().close().unwrap();
    let mut bytes = [0; 28];
    let file = Disk::open(template.path()).unwrap().open_file(Path::new("metadata")).unwrap();
    file.read_exact_at(&mut bytes, 0).unwrap();
    bytes[0] = 3;
    let check = |disk: &Disk| {
        disk.publish_file(Path::new("metadata"), &bytes).unwrap();
        check_on(disk)
    };
    for parameters in [Parameters::format_1(), Parameters::format_2()] {
        let (_dir, disk) = without_metadata(parameters);
        assert_eq!(check(&disk).unwrap().list[0].at.path, Path::new("metadata"), "{parameters:?}");
    }

    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::open(dir.path()).unwrap();
    assert_matches!(check(&disk), Err(Error::NewerFormat { .. }));
    let opened = Log::open_on(&disk, &Clock::system(), options(None, Create::IfMissing));
    assert_matches!(opened, Err(Error::NewerFormat { .. }));
}

#[test]
fn a_repair_finds_parameters_that_are_usual_but_for_one_and_the_length_of_data_files() {
    let usual = [Parameters::format_1(), Parameters::format_2()];
    for parameters in [
        usual[0],
        Parameters { need_compress: 1, ..usual[0] },
        usual[1],
        Parameters { max_size_data_file: 70_000, need_compress: 3, ..usual[1] },
        Parameters { max_size_data_file: 1 << 20, index_file_num_per_dir: 100, ..usual[1] },
    ] {
        let (dir, disk) = without_metadata(parameters);
        let plan = plan_repair(dir.path(), &check_on(&disk).unwrap()).unwrap();
        let repaired = repair(dir.path(), &plan).unwrap();
        assert_eq!(
            (repaired.findings.records, repaired.findings.list.as_slice()),
            (100, &[][..]),
            "{parameters:?}"
        );
        let log = Log::open_on(&disk, &Clock::system(), options(None, Create::Never)).unwrap();
        assert_eq!((log.parameters(), log.scan(..).flatten().count()), (parameters, 100));
    }
}

#[test]
fn a_repair_finds_the_parameters_of_a_log_of_format_1_whose_writer_was_killed() {
    let running = tempfile::tempdir().unwrap();
    let log = Log::open(running.path(), options(Some(Parameters::format_1()), Create::New)).unwrap();
    for number in 0..100 {
        log.append(TypeNo(number), b"a record").unwrap();
    }
    // The files of this log have zeros after the last entry.
    let killed = tempfile::tempdir().unwrap();
    let disk = Disk::open(killed.path()).unwrap();
    disk.create_dir(Path::new("0")).unwrap();
    for name in ["0/index.0", "0/data.0"] {
        let file = Disk::open(running.path()).unwrap().open_file(Path::new(name)).unwrap();
        let mut bytes = vec![0; usize::try_from(file.len().unwrap()).unwrap()];
        file.read_exact_at(&mut bytes, 0).unwrap();
        assert!(bytes.len() >= 36_000, "{name} has {} bytes", bytes.len());
        disk.publish_file(Path::new(name), &bytes).unwrap();
    }
    let plan = plan_repair(killed.path(), &check_on(&disk).unwrap()).unwrap();
    assert_eq!(repair(killed.path(), &plan).unwrap().findings.records, 100);

    log.close().unwrap();
    let left = Disk::open(running.path()).unwrap().stat(Path::new("0/index.0")).unwrap().len;
    assert_eq!(left, 100 * 36);
}

#[test]
fn a_log_of_format_1_with_other_parameters_is_left_to_its_owner_and_opens_with_a_copy_of_them() {
    for parameters in [
        Parameters { index_num_per_file: 20, ..Parameters::format_1() },
        Parameters { data_blk_size: 16, ..Parameters::format_1() },
    ] {
        let (dir, disk) = without_metadata(parameters);
        assert!(plan_repair(dir.path(), &check_on(&disk).unwrap()).unwrap().actions.is_empty());
        // The error message recommends this: take the file from a new log with the same parameters.
        let other = tempfile::tempdir().unwrap();
        Log::open(other.path(), options(Some(parameters), Create::New)).unwrap().close().unwrap();
        let mut bytes = [0; 28];
        let path = Path::new("metadata");
        Disk::open(other.path()).unwrap().open_file(path).unwrap().read_exact_at(&mut bytes, 0).unwrap();
        disk.publish_file(path, &bytes).unwrap();
        assert_eq!(Reader::open_on(&disk).unwrap().scan(..).flatten().count(), 100);
        assert_eq!(check_on(&disk).unwrap().list, []);
    }
}

#[test]
fn a_log_is_made_again_around_data_files_that_were_written_under_the_same_parameters() {
    let (_dir, disk) = without_metadata(Parameters::format_2());
    let log = Log::open_on(&disk, &Clock::system(), options(None, Create::IfMissing)).unwrap();
    assert_eq!(log.scan(..).flatten().count(), 100);
    assert_eq!(log.append(TypeNo(1), b"on").unwrap().get(), 101);
}

#[test]
fn a_foreign_file_in_the_place_of_a_data_file_is_not_overwritten() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::open(dir.path()).unwrap();
    disk.create_dir(Path::new("0")).unwrap();
    disk.create_file(Path::new("0/data.0")).unwrap().write_all_at(b"precious", 0).unwrap();
    let refused = Log::open_on(&disk, &Clock::system(), options(None, Create::IfMissing));
    assert_matches!(refused, Err(Error::Corrupt(_)), "{refused:?}");
    let mut bytes = [0; 8];
    disk.open_file(Path::new("0/data.0")).unwrap().read_exact_at(&mut bytes, 0).unwrap();
    assert_eq!(&bytes, b"precious");
}
