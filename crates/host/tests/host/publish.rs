//! Tests that publishing is all or nothing. The power is cut at every call, or each call fails, with many
//! seeds. The same checks must notice typical mistakes in publishing.

use std::io;
use std::path::Path;

use host::sim::{Fault, SimDisk, Times};
use host::{Disk, is_unpublished};

use crate::tree::{bytes, put, tree};

const SEEDS: u64 = 60;
const OLD: [u8; 3000] = [1; 3000];
const NEW: [u8; 4000] = [2; 4000];

/// More calls than any operation here makes. A loop beyond this limit would never end.
const CALLS_MAX: u64 = 100;

fn path(path: &str) -> &Path {
    Path::new(path)
}

fn with_old_file(seed: u64) -> SimDisk {
    let sim = SimDisk::new(seed);
    sim.disk().create_dir_all(path("dir")).unwrap();
    sim.disk().publish_file(path("dir/file"), &OLD).unwrap();
    sim
}

fn with_staged_dir(seed: u64) -> SimDisk {
    let sim = SimDisk::new(seed);
    let disk = sim.disk();
    disk.create_dir_all(path("staging/chunk")).unwrap();
    for name in ["a", "b", "c"] {
        put(&disk, format!("staging/chunk/{name}"), name.repeat(900).as_bytes()).sync().unwrap();
    }
    sim
}

/// Publishes a chunk and the directories above it.
fn publish_chunk(disk: &Disk) -> io::Result<()> {
    disk.create_dir_all(path("dataset/range"))?;
    disk.publish_dir(path("staging/chunk"), path("dataset/range/chunk"))
}

/// Returns an error if the disk is wrong after an interrupted operation. `is_done` is true if the operation
/// returned `Ok`.
type Judge = fn(disk: &Disk, is_done: bool) -> Result<(), String>;

fn ensure(is_fine: bool, wrong: &str) -> Result<(), String> {
    if is_fine { Ok(()) } else { Err(wrong.to_owned()) }
}

/// Cuts the power at each call of `operation` in turn, with all seeds, and checks the disk each time.
fn cut_everywhere(
    start: impl Fn(u64) -> SimDisk,
    operation: impl Fn(&Disk) -> io::Result<()>,
    judge: Judge,
) -> Result<(), String> {
    for seed in 0..SEEDS {
        for call in 1..=CALLS_MAX {
            ensure(call < CALLS_MAX, "the operation makes too many calls")?;
            let sim = start(seed);
            sim.crash_at(sim.calls() + call);
            let is_done = operation(&sim.disk()).is_ok();
            sim.crash();
            judge(&sim.disk(), is_done)
                .map_err(|wrong| format!("{wrong}; seed {seed}, call {call}: {:#?}", sim.trace()))?;
            if is_done {
                break;
            }
        }
    }
    Ok(())
}

/// Makes each call of `operation` fail in turn, and checks the disk at once and after a crash.
fn fail_everywhere(
    start: impl Fn(u64) -> SimDisk,
    operation: impl Fn(&Disk) -> io::Result<()>,
    judge: Judge,
) -> Result<(), String> {
    for fault in [Fault::Eio, Fault::Enospc, Fault::Emfile] {
        for (times, seed) in
            [Times::Once, Times::Forever].into_iter().flat_map(|times| (0..20).map(move |seed| (times, seed)))
        {
            for call in 1..=CALLS_MAX {
                ensure(call < CALLS_MAX, "the operation makes too many calls")?;
                let sim = start(seed);
                let failing = sim.calls() + call;
                sim.fail_call(failing, fault, times);
                let is_done = operation(&sim.disk()).is_ok();
                if sim.calls() < failing {
                    break;
                }
                let describe =
                    |wrong| format!("{wrong}; {fault:?} {times:?}, seed {seed}: {:#?}", sim.trace());
                ensure(!is_done, "a failure was swallowed").map_err(describe)?;
                if times == Times::Once {
                    judge(&sim.disk(), false).map_err(describe)?;
                }
                sim.crash();
                judge(&sim.disk(), false).map_err(describe)?;
            }
        }
    }
    Ok(())
}

fn judge_file(disk: &Disk, is_done: bool) -> Result<(), String> {
    let found = bytes(disk, "dir/file");
    ensure(found == NEW || found == OLD, "the file is neither the old nor the new one")?;
    ensure(found == NEW || !is_done, "the file is old though the new one was acknowledged")?;
    let names = disk.list(path("dir")).unwrap();
    let is_known = |name: &std::ffi::OsStr| name == "file" || is_unpublished(name);
    ensure(names.iter().all(|entry| is_known(&entry.name)), "something else is beside the file")
}

fn judge_first_file(disk: &Disk, is_done: bool) -> Result<(), String> {
    match disk.stat(path("file")) {
        Ok(_) => ensure(bytes(disk, "file") == NEW, "the file is not whole"),
        Err(_) => ensure(!is_done, "the file is missing though it was acknowledged"),
    }
}

fn judge_chunk(disk: &Disk, is_done: bool) -> Result<(), String> {
    let tree = tree(disk);
    let published = path("dataset/range/chunk");
    if !tree.contains_key(published) {
        ensure(tree.contains_key(path("staging/chunk")), "the chunk is at neither place")?;
        return ensure(!is_done, "the chunk is not published though it was acknowledged");
    }
    ensure(!tree.contains_key(path("staging/chunk")), "the chunk is at both places")?;
    for name in ["a", "b", "c"] {
        let found = tree.get(&published.join(name)).cloned().flatten();
        ensure(found == Some(name.repeat(900).into_bytes()), "a file of the chunk is not whole")?;
    }
    Ok(())
}

#[test]
fn a_file_that_is_published_is_old_or_new_after_a_cut_anywhere() {
    cut_everywhere(with_old_file, |disk| disk.publish_file(path("dir/file"), &NEW), judge_file).unwrap();
}

#[test]
fn a_first_file_is_missing_or_whole_after_a_cut_anywhere() {
    cut_everywhere(SimDisk::new, |disk| disk.publish_file(path("file"), &NEW), judge_first_file).unwrap();
}

#[test]
fn a_directory_that_is_published_is_all_or_nothing_after_a_cut_anywhere() {
    cut_everywhere(with_staged_dir, publish_chunk, judge_chunk).unwrap();
}

#[test]
fn publishing_a_directory_syncs_its_names_and_both_parents() {
    let sim = with_staged_dir(1);
    sim.disk().create_dir_all(path("shelf")).unwrap();
    let before = sim.trace().len();
    sim.disk().publish_dir(path("staging/chunk"), path("shelf/chunk")).unwrap();
    let trace = sim.trace();
    let calls: Vec<&str> =
        trace[before..].iter().filter_map(|line| line.split_once(' ')).map(|(_, call)| call).collect();
    // A file system without a journal may write the two parents separately, so both need a sync.
    let expected =
        ["sync_dir staging/chunk", "rename staging/chunk shelf/chunk", "sync_dir shelf", "sync_dir staging"];
    assert_eq!(calls, expected);
}

#[test]
fn directories_that_were_made_are_durable() {
    let judge: Judge =
        |disk, is_done| ensure(!is_done || disk.stat(path("a/b/c")).is_ok(), "a directory was forgotten");
    cut_everywhere(SimDisk::new, |disk| disk.create_dir_all(path("a/b/c")), judge).unwrap();
}

#[test]
fn directories_that_somebody_else_made_are_durable_too() {
    let make = |disk: &Disk| {
        // The state of a thread that has not reached its sync yet, or of a process that was killed before it.
        disk.create_dir(path("a"))?;
        disk.create_dir_all(path("a/b"))
    };
    let judge: Judge =
        |disk, is_done| ensure(!is_done || disk.stat(path("a/b")).is_ok(), "a directory was forgotten");
    cut_everywhere(SimDisk::new, make, judge).unwrap();
}

#[test]
fn a_file_is_old_or_new_whatever_call_fails() {
    fail_everywhere(with_old_file, |disk| disk.publish_file(path("dir/file"), &NEW), judge_file).unwrap();
}

#[test]
fn a_directory_is_all_or_nothing_whatever_call_fails() {
    let start = |seed| {
        let sim = with_staged_dir(seed);
        sim.disk().create_dir_all(path("dataset/range")).unwrap();
        sim
    };
    let publish = |disk: &Disk| disk.publish_dir(path("staging/chunk"), path("dataset/range/chunk"));
    fail_everywhere(start, publish, judge_chunk).unwrap();
}

#[test]
fn a_file_that_is_renamed_without_a_sync_is_caught() {
    let publish = |disk: &Disk| {
        put(disk, "dir/.unpublished-999", &NEW);
        disk.replace(path("dir/.unpublished-999"), path("dir/file"))?;
        disk.sync_dir(path("dir"))
    };
    assert_caught(&cut_at_the_end(with_old_file, publish, judge_file), "neither the old nor the new");
}

#[test]
fn a_rename_without_a_sync_of_the_directory_is_caught() {
    let publish = |disk: &Disk| {
        put(disk, "dir/.unpublished-999", &NEW).sync()?;
        disk.replace(path("dir/.unpublished-999"), path("dir/file"))
    };
    assert_caught(&cut_at_the_end(with_old_file, publish, judge_file), "the new one was acknowledged");
}

#[test]
fn a_file_that_is_written_in_place_is_caught() {
    let publish = |disk: &Disk| disk.edit_file(path("dir/file"))?.write_all_at(&NEW, 0);
    assert_caught(&cut_at_the_end(with_old_file, publish, judge_file), "neither the old nor the new");
}

#[test]
fn a_chunk_in_a_directory_that_is_not_durable_is_caught() {
    let publish = |disk: &Disk| {
        disk.create_dir(path("dataset"))?;
        disk.create_dir(path("dataset/range"))?;
        disk.publish_dir(path("staging/chunk"), path("dataset/range/chunk"))
    };
    assert_caught(&cut_at_the_end(with_staged_dir, publish, judge_chunk), "neither place");
}

#[test]
fn a_chunk_whose_own_names_are_not_durable_is_caught() {
    let publish = |disk: &Disk| {
        disk.create_dir_all(path("dataset/range"))?;
        disk.rename(path("staging/chunk"), path("dataset/range/chunk"))?;
        disk.sync_dir(path("dataset/range"))
    };
    assert_caught(&cut_at_the_end(with_staged_dir, publish, judge_chunk), "a file of the chunk is not whole");
}

/// Cuts the power directly after the whole operation, which is enough to show the mistakes above.
fn cut_at_the_end(
    start: impl Fn(u64) -> SimDisk,
    operation: impl Fn(&Disk) -> io::Result<()>,
    judge: Judge,
) -> Vec<String> {
    let wrong = (0..SEEDS).filter_map(|seed| {
        let sim = start(seed);
        operation(&sim.disk()).unwrap();
        sim.crash();
        judge(&sim.disk(), true).err()
    });
    wrong.collect()
}

fn assert_caught(found: &[String], mistake: &str) {
    assert!(found.iter().any(|wrong| wrong.contains(mistake)), "{found:?}");
}

fn with_image(seed: u64) -> SimDisk {
    let sim = SimDisk::new(seed);
    let disk = sim.disk();
    disk.create_dir_all(path("chunk/below")).unwrap();
    for name in ["chunk/a", "chunk/below/b"] {
        put(&disk, name, name.as_bytes()).sync().unwrap();
    }
    disk.sync_all().unwrap();
    sim.fix_dirs();
    sim
}

#[test]
fn a_directory_that_cannot_be_moved_is_taken_away_in_its_place_and_half_of_it_is_never_taken_for_whole() {
    let take = |disk: &Disk| disk.take_away(path("chunk"), path(".trash"));
    let judge: Judge = |disk, is_done| {
        let tree = tree(disk);
        let is_whole = tree.contains_key(path("chunk/a")) && tree.contains_key(path("chunk/below/b"));
        ensure(!is_done || !tree.contains_key(path("chunk")) || is_whole, "half of it is left")?;
        ensure(
            is_whole || tree.get(path(".trash")).is_some_and(Option::is_some),
            "nothing tells that it goes",
        )
    };
    cut_everywhere(with_image, take, judge).unwrap();
    fail_everywhere(with_image, take, judge).unwrap();
    let sim = with_image(1);
    take(&sim.disk()).unwrap();
    sim.disk().remove_tree(path(".trash")).unwrap();
    assert_eq!(tree(&sim.disk()).len(), 0);
}

#[test]
fn a_directory_that_cannot_be_moved_whole_is_moved_file_by_file() {
    let sim = with_image(1);
    let disk = sim.disk();
    assert_eq!(disk.rename(path("chunk"), path("aside")).unwrap_err().kind(), io::ErrorKind::CrossesDevices);
    disk.move_dir(path("chunk"), path("aside")).unwrap();
    assert_eq!(bytes(&disk, "aside/below/b"), b"chunk/below/b");
    assert_eq!(bytes(&disk, "aside/a"), b"chunk/a");
    assert!(disk.stat(path("chunk")).is_err());
}
