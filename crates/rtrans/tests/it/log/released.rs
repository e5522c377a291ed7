//! Tests that logs written by the released program can be read whole and appended to. The fixtures were
//! written by `loghold log init`, `append`, `tail --consumer`, `commit`, `truncate` and `trim` of commit
//! a97d512.

use std::fs;
use std::path::Path;

use rtrans::{Error, Log, Options, Reader, TypeNo, check};

use crate::log::id;

#[expect(clippy::disallowed_methods, reason = "a fixture is copied as an outsider would")]
fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("there is room");
    for entry in fs::read_dir(from).expect("the fixture is there") {
        let entry = entry.expect("the fixture is there");
        let to = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &to);
        } else {
            fs::copy(entry.path(), &to).expect("there is room");
        }
    }
}

/// The log had 60 records, was truncated after 50, and got 10 others. Consumer `beside` had seen all 60,
/// `slow` 20. Records before 18 were trimmed, where the format can do that.
#[test]
fn a_log_that_the_released_program_wrote_is_read_whole_and_written_on() {
    for (format_no, first) in [(1u64, 1), (2, 18)] {
        let dir = tempfile::tempdir().unwrap();
        copy(
            &Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/fixtures/log-{format_no}")),
            dir.path(),
        );
        let expected: Vec<(u64, u32, String)> = (first..=60)
            .map(|number| match number {
                ..=50 => (number, 7, format!("record {number}")),
                _ => (number, 8, format!("later {}", number - 50)),
            })
            .collect();
        let read = |reader: &Reader| -> Vec<(u64, u32, String)> {
            let records = reader.scan(..).map(Result::unwrap);
            records
                .map(|record| (record.id.get(), record.type_no.0, String::from_utf8(record.bytes).unwrap()))
                .collect()
        };
        let positions = |reader: &Reader| -> Vec<(String, u64)> {
            let consumers = reader.consumers().unwrap().into_iter();
            consumers.map(|status| (status.name, status.position.unwrap().get())).collect()
        };
        let at = [("beside".to_owned(), 50), ("slow".to_owned(), 20)];
        let reader = Reader::open(dir.path()).unwrap();
        assert_eq!(
            (read(&reader), positions(&reader)),
            (expected.clone(), at.to_vec()),
            "format {format_no}"
        );

        let log = Log::open(dir.path(), Options::default()).unwrap();
        assert!(log.recovery().is_clean(), "{}", log.recovery());
        assert_eq!(
            (read(log.reader()), positions(log.reader())),
            (expected, at.to_vec()),
            "format {format_no}"
        );
        let mut beside = reader.consumer("beside").unwrap();
        assert_eq!(beside.next_batch(1).unwrap()[0].bytes, b"later 1");
        beside.commit(id(51)).unwrap();
        assert_eq!(log.append(TypeNo(9), b"now").unwrap(), id(61));
        log.close().unwrap();
        assert_eq!(positions(&Reader::open(dir.path()).unwrap())[0].1, 51);
    }
}

/// Both logs have the same records. The file with 4 to 6 was lost and given up. The ids 10 to 99 were skipped, and 103 to
/// 999 in two steps, of which a rollback has shortened the second. The first log has each skip stored as a loss.
#[test]
fn skips_are_told_from_losses_whichever_version_stored_them() {
    for fixture in ["log-2-skipped-as-lost", "log-2-skipped"] {
        let dir = tempfile::tempdir().unwrap();
        copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(fixture), dir.path());
        let verify = |reader: &Reader| {
            let ids = reader.scan(..).flatten().map(|record| record.id.get());
            assert!(ids.eq((1..4).chain(7..10).chain(100..103).chain(1000..1006)), "{fixture}");
            let errors: Vec<Error> = reader.scan(..).filter_map(Result::err).collect();
            let [Error::Corrupt(lost)] = errors.as_slice() else { panic!("{fixture}: {errors:?}") };
            assert_eq!(lost.ids, Some((id(4), id(6))), "{fixture}");
        };
        verify(&Reader::open(dir.path()).unwrap());
        let findings = check(dir.path()).unwrap();
        assert_eq!((findings.records, findings.list.len()), (15, 1), "{fixture}: {findings:?}");

        // The next data file stores the skips, so they outlive the files that prove them.
        let log = Log::open(dir.path(), Options::default()).unwrap();
        verify(log.reader());
        log.end_file_of(id(1005)).unwrap();
        log.close().unwrap();
        host::Disk::open(dir.path()).unwrap().remove_file(Path::new("0/data.4")).unwrap();
        verify(&Reader::open(dir.path()).unwrap());
    }
}
