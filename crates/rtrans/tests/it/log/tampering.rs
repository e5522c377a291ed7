//! Tests a writer whose files another program changes. It must stop before its next acknowledgement.
#![expect(clippy::disallowed_methods, reason = "files are changed behind the disk's back")]

use std::assert_matches;
use std::fs;

use super::*;

/// Changes the log in the first directory. The second one has a backup of it, which lacks the last record.
type Change = fn(&Path, &Path);

const DATA: &str = "0/data.0";

const CHANGES: [(&str, Change); 13] = [
    ("emptied", |log, _| fs::write(log.join(DATA), b"").unwrap()),
    ("cut by a handle that stays open", |log, _| {
        let file = fs::OpenOptions::new().write(true).open(log.join(DATA)).unwrap();
        file.set_len(100).unwrap();
        std::mem::forget(file);
    }),
    ("overwritten at its length", |log, _| {
        let len = fs::metadata(log.join(DATA)).unwrap().len();
        fs::write(log.join(DATA), vec![0; usize::try_from(len).unwrap()]).unwrap();
    }),
    ("removed", |log, _| fs::remove_file(log.join(DATA)).unwrap()),
    ("moved", |log, backup| fs::rename(log.join(DATA), backup.join("moved")).unwrap()),
    ("replaced, with another name left", |log, backup| {
        fs::hard_link(log.join(DATA), backup.join("linked")).unwrap();
        fs::rename(backup.join(DATA), log.join(DATA)).unwrap();
    }),
    ("directory moved", |log, backup| fs::rename(log.join("0"), backup.join("moved")).unwrap()),
    ("directory moved behind a link", |log, backup| {
        fs::rename(log.join("0"), backup.join("moved")).unwrap();
        std::os::unix::fs::symlink(backup.join("moved"), log.join("0")).unwrap();
    }),
    ("backup copied over it", |log, backup| copy_over(backup, log)),
    ("parameters removed", |log, _| fs::remove_file(log.join("metadata")).unwrap()),
    ("parameters emptied", |log, _| fs::write(log.join("metadata"), b"").unwrap()),
    ("tail overwritten", |log, backup| _ = fs::copy(backup.join("tail"), log.join("tail")).unwrap()),
    ("tail replaced", |log, backup| fs::rename(backup.join("tail"), log.join("tail")).unwrap()),
];

/// Copies like `cp -r`, which keeps the inodes of the targets.
fn copy_over(from: &Path, to: &Path) {
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_over(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}

/// Returns a log with three records, and its directory beside that of a backup with two.
fn with_backup(options: &Options) -> (tempfile::TempDir, Log) {
    let place = tempfile::tempdir().unwrap();
    let log = open_with(&Disk::open(&place.path().join("log")).unwrap(), options);
    fill(&log, 2);
    log.backup(place.path().join("backup")).unwrap();
    fill(&log, 1);
    (place, log)
}

#[test]
fn a_writer_whose_files_were_changed_acknowledges_nothing_more() {
    type Call = fn(&Log) -> Result<(), Error>;
    let calls: [(&str, Call); 4] = [
        ("append", |log| log.append(TypeNo(1), b"lost").map(drop)),
        ("append for the system", |log| log.append_at(Level::Os, TypeNo(1), b"lost").map(drop)),
        ("sync", |log| log.sync().map(drop)),
        ("trim", |log| log.trim_before(id(2)).map(drop)),
    ];
    for options in of_both_formats() {
        for (index, (what, change)) in CHANGES.into_iter().enumerate() {
            for (number, (name, call)) in calls.into_iter().enumerate() {
                let (place, mut log) = with_backup(&options);
                // A writer that has not written yet has to notice it too.
                if (index + number) % 3 == 0 {
                    drop(log);
                    log = Log::open(place.path().join("log"), options.clone()).unwrap();
                }
                change(&place.path().join("log"), &place.path().join("backup"));
                let done = call(&log);
                assert_matches!(done, Err(Error::Replaced { .. }), "{what}, {name}: {done:?}");
                assert!(log.close().is_err(), "{what}, {name}");
            }
        }
    }
}

#[test]
fn a_writer_whose_file_has_lost_its_head_acknowledges_nothing_more() {
    for is_reopened in [false, true] {
        let (place, mut log) = with_backup(&Options::default());
        if is_reopened {
            drop(log);
            log = Log::open(place.path().join("log"), Options::default()).unwrap();
        }
        let file = fs::OpenOptions::new().write(true).open(place.path().join("log").join(DATA)).unwrap();
        std::os::unix::fs::FileExt::write_all_at(&file, b"scribble", 30).unwrap();
        drop(file);
        assert_matches!(log.append(TypeNo(1), b"lost"), Err(Error::Replaced { .. }));
    }
}

#[test]
fn a_writer_of_format_1_whose_index_was_changed_acknowledges_nothing_more() {
    let changes: [fn(&Path); 2] = [
        |index| fs::write(index, b"").unwrap(),
        |index| fs::rename(index, index.with_extension("x")).unwrap(),
    ];
    for change in changes {
        let (place, log) = with_backup(&of_both_formats()[0]);
        change(&place.path().join("log/0/index.0"));
        assert_matches!(log.append_at(Level::Os, TypeNo(1), b"lost"), Err(Error::Replaced { .. }));
    }
}

#[test]
fn a_writer_that_has_stopped_leaves_a_restored_backup_as_it_is() {
    for options in of_both_formats() {
        let (place, log) = with_backup(&options);
        copy_over(&place.path().join("backup"), &place.path().join("log"));
        log.append(TypeNo(1), b"lost").unwrap_err();
        drop(log);
        let log = Log::open(place.path().join("log"), options).unwrap();
        assert!(log.recovery().is_clean(), "{}", log.recovery());
        assert_eq!(ids(&log), [1, 2]);
    }
}

#[test]
fn a_full_file_that_is_cut_before_its_sync_stops_the_writer() {
    let sim = SimDisk::new(1);
    let log = open_small(&sim.disk());
    for _ in 0..4 {
        log.append_at(Level::Os, TypeNo(1), &[1; 1500]).unwrap();
    }
    sim.disk().edit_file(Path::new(DATA)).unwrap().set_len(200).unwrap();
    assert_matches!(log.append_at(Level::Os, TypeNo(1), b"lost"), Err(Error::Replaced { .. }));
}

#[test]
fn a_prepared_file_that_was_cut_or_removed_is_made_again() {
    let changes: [fn(&Path); 2] =
        [|file| fs::write(file, b"").unwrap(), |file| fs::remove_file(file).unwrap()];
    for change in changes {
        let dir = tempfile::tempdir().unwrap();
        let log = Log::open(dir.path(), small()).unwrap();
        log.append(TypeNo(1), &[1; 2500]).unwrap();
        assert!(dir.path().join("0/data.1").exists());
        change(&dir.path().join("0/data.1"));
        log.append(TypeNo(1), &[2; 2500]).unwrap();
        assert_eq!(ids(&log), [1, 2]);
    }
}

#[test]
fn copies_links_and_new_permissions_do_not_stop_a_writer() {
    for options in of_both_formats() {
        let (place, log) = with_backup(&options);
        for name in [DATA, "tail", "metadata"] {
            let path = place.path().join("log").join(name);
            fs::copy(&path, place.path().join("copy")).unwrap();
            fs::hard_link(&path, place.path().join(path.file_name().unwrap())).unwrap();
            fs::set_permissions(&path, fs::metadata(&path).unwrap().permissions()).unwrap();
            drop(fs::OpenOptions::new().append(true).open(&path).unwrap());
            fill(&log, 1);
        }
        log.close().unwrap();
    }
}
