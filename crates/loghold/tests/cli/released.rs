//! Tests that the data of the first release (commit a97d512), which has written the fixtures itself, is read
//! completely and continued.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use data_manager::data_chunk::hex_id;
use data_manager::status::ChunkState;
use data_manager::{Hold, Options, Parts, dataset_id};
use host::sim::ManualClock;

use crate::program::{Program, damage, id_of};

const RECORDS: &str = include_str!("../fixtures/released/read.jsonl");

/// The time at which its lease was taken. The lease ended 30 days later.
const WRITTEN: Duration = Duration::from_secs(1_797_720_901);

fn copy(name: &str, to: &Path) -> PathBuf {
    copy_fixture(&format!("released/{name}"), &to.join(name))
}

fn copy_fixture(name: &str, to: &Path) -> PathBuf {
    let from = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(name);
    copy_all(&from, to);
    to.to_path_buf()
}

fn copy_all(from: &Path, to: &Path) {
    if !from.is_dir() {
        fs::copy(from, to).unwrap();
        return;
    }
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        copy_all(&entry.path(), &to.join(entry.file_name()));
    }
}

/// The hold has three chunks of its own, one of an SQD worker and one of the first manager. One of its own
/// was removed while a lease held it.
#[test]
fn a_hold_that_it_wrote_opens_with_its_leases_and_the_chunks_of_others() {
    let dir = tempfile::tempdir().unwrap();
    let clock = ManualClock::new(UNIX_EPOCH + WRITTEN);
    let parts = Parts { clock: Some(clock.clock()), ..Parts::default() };
    let hold = Hold::open_with(Options::new(copy("hold", dir.path())), parts).unwrap();
    let trial = dataset_id("trial");
    assert_eq!(hold.coverage(trial), [0..10, 20..30, 100..110, 200..210]);
    assert_eq!(hold.verify(data_manager::verify::Verify::default()).unwrap().wait().unwrap().damaged, []);

    let leases = hold.leases();
    assert_eq!(leases.len(), 1);
    assert_eq!((leases[0].lease.name.as_str(), leases[0].lease.owner.as_str()), ("reader", "a query"));
    let removed = hold.status([2; 32]).unwrap();
    assert_eq!((removed.state, removed.leases), (ChunkState::Retired, vec!["reader".to_owned()]));
    let path = hold.find_chunk(trial, 5).unwrap();
    assert!(data_manager::DataChunkRef::path(&path).ends_with(format!("chunk={}", hex_id(&[1; 32]))));
}

/// A later format, whose chunk had no digests in its descriptor.
#[test]
fn a_chunk_with_manifest_2_is_verified_and_found_damaged() {
    let program = Program::new();
    let hold = copy_fixture("chunk-2", &program.path("hold"));
    let verify = || program.run(&["chunk", "verify", "--data-dir", hold.to_str().unwrap(), "-o", "json"]);
    let sound = verify();
    assert_eq!((sound.code, sound.json()), (0, serde_json::json!([])), "{sound:?}");
    assert!(sound.stderr.contains("1 chunk is intact"), "{sound:?}");
    let name = "dataset_id=0x07/first_block=0/last_block=9/chunk=0x02/blocks.parquet";
    damage(&hold.join(name.replace("0x07", &id_of(7)).replace("0x02", &id_of(2))));
    let damaged = verify();
    assert!(damaged.code != 0 && damaged.stdout.contains(&id_of(2)), "{damaged:?}");
}

#[test]
fn a_store_that_it_sealed_is_read_whole_and_sealed_on() {
    let program = Program::new();
    let dir = program.path("");
    let store = copy("store", &dir);
    let log = copy("log", &dir);
    let url = format!("file://{}", store.display());
    let read = program.run(&["read", &url, "0..=29", "-o", "jsonl"]);
    assert_eq!((read.code, read.stdout.as_str()), (0, RECORDS), "{read:?}");

    let plan = fs::read_to_string(copy("plan.toml", &dir)).unwrap();
    let plan = program.write("here.toml", plan.replace("file://STORE", &url));
    let log = log.to_str().unwrap();
    let plan = plan.to_str().unwrap();
    let lines: Vec<String> = (35..45)
        .map(|number| format!("{{\"number\": {number}, \"hash\": \"0x00\", \"time\": 1700000000}}"))
        .collect();
    let appended = program.run_with(&["log", "append", "--log", log, "--type", "1"], &lines.join("\n"));
    assert_eq!(appended.code, 0, "{appended:?}");
    let sealed = program.run(&["seal", "--log", log, "--plan", plan, "-o", "json"]).json();
    assert_eq!((&sealed[0]["sequence"], &sealed[0]["first_block"]), (&5.into(), &30.into()), "{sealed}");
    let all = program.run(&["read", &url, "0..=39", "-o", "jsonl"]);
    assert_eq!(all.stdout.lines().count(), 40, "{all:?}");
}

/// The first set of types (commit 6a322df) and the second. Each store continues as it began.
#[test]
fn a_store_keeps_the_types_that_it_began_with() {
    for (name, column, rejected) in
        [("columns-1", "\"price\",\"note\",\"more\"]", 3), ("columns-2", "\"name\":\"more\"", 0)]
    {
        let program = Program::new();
        let dir = copy_fixture(name, &program.path("fixture"));
        let url = format!("file://{}", dir.join("store").display());
        let read = || program.run(&["read", &url, "0..=11", "-o", "jsonl"]).stdout;
        let before = fs::read_to_string(dir.join("read.jsonl")).unwrap();
        assert_eq!(read(), before, "{name}");

        let log = dir.join("log").display().to_string();
        let plan = fs::read_to_string(dir.join("plan.toml")).unwrap().replace("file://STORE", &url);
        let seal = |plan: String| {
            let plan = program.write("here.toml", plan);
            program.run(&["seal", "--log", &log, "--plan", plan.to_str().unwrap(), "-o", "json"])
        };
        let other = seal(plan.replace("\"price\", type = \"f64\"", "\"price\", type = \"utf8\""));
        assert!(other.code == 2 && other.stderr.contains("the type f64"), "{name}: {other:?}");
        // A record without `at` fits only if columns may be null by default.
        let lines = "{\"number\":9}\n{\"number\":10,\"more\":\"x\"}\n{\"number\":11,\"at\":1700000011}\n{\"number\":12}";
        assert_eq!(program.run_with(&["log", "append", "--log", &log], lines).code, 0);
        let more = "{ name = \"more\", type = \"utf8\", optional = true },\n]";
        let sealed = seal(plan.replace("\n]", &format!("\n  {more}"))).json();
        assert_eq!(
            (&sealed[0]["last_block"], &sealed[0]["rejected"]),
            (&11.into(), &rejected.into()),
            "{name}: {sealed}"
        );
        let columns = fs::read_to_string(dir.join("store/manifests/columns-2.json")).unwrap();
        assert!(columns.contains(column), "{name}: {columns}");
        let after = read();
        assert!(after.starts_with(&before) && after.lines().count() == 12, "{name}: {after}");
    }
}

/// A store that a second log has continued. Its note says that record 3 of that log has the number 5.
#[test]
fn a_continued_store_is_read_and_sealed_on() {
    let program = Program::new();
    let dir = copy_fixture("continued", &program.path("continued"));
    let log = dir.join("log").display().to_string();
    let url = format!("file://{}", dir.join("store").display());
    let plan = fs::read_to_string(dir.join("plan.toml")).unwrap().replace("file://STORE", &url);
    program.write("plan.toml", plan);
    let read = program.run(&["read", "--plan", "plan.toml", "--log", &log, "0..", "-o", "raw"]);
    assert_eq!(read.stdout, "a\nb\nx\ny\nz\n", "{read:?}");
    let refused = program.run(&["log", "truncate", "--log", &log, "--after", "1"]);
    assert!(refused.code == 1 && refused.stderr.contains("archive"), "{refused:?}");
    let sealed = program.run(&["seal", "--end", "--plan", "plan.toml", "--log", &log, "-o", "json"]).json();
    assert_eq!(sealed[0]["first_transid"], 5, "{sealed}");
}
