//! Tests what only the real disk has: symbolic links, pipes, other processes, modes, and a missing root
//! directory.
#![expect(clippy::disallowed_methods, reason = "the trees under test are planted behind the disk's back")]

use std::assert_matches;
use std::fs::{self, FileTimes};
use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, symlink};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Barrier;
use std::time::SystemTime;

use host::{Blocks, Disk, File, Kind, LockError};

use crate::tree::bytes;

/// The root to lock. It is set for the child process of
/// `a_lock_is_held_across_processes_and_ends_with_a_killed_owner`.
const CHILD_ROOT: &str = "HOST_TEST_CHILD_ROOT";

fn path(path: &str) -> &Path {
    Path::new(path)
}

fn refused<T>(result: std::io::Result<T>) -> bool {
    result.is_err_and(|error| error.kind() == ErrorKind::InvalidInput)
}

#[test]
fn a_link_on_the_way_is_refused_by_every_operation_on_every_level() {
    let root = tempfile::tempdir().unwrap();
    let outside = tempfile::tempdir().unwrap();
    let disk = Disk::open(root.path()).unwrap();
    disk.create_dir_all(path("a/b")).unwrap();
    fs::create_dir_all(outside.path().join("sub/dir")).unwrap();
    fs::write(outside.path().join("sub/secret"), "secret").unwrap();
    fs::write(root.path().join("file"), "mine").unwrap();
    fs::create_dir(root.path().join("dir")).unwrap();
    for link in ["link", "a/link", "a/b/link"] {
        symlink(outside.path(), root.path().join(link)).unwrap();
        for below in ["sub", "sub/secret", "sub/dir", "sub/new"] {
            let bad = &path(link).join(below);
            assert!(refused(disk.list(bad)), "{bad:?}");
            assert!(refused(disk.stat(bad)), "{bad:?}");
            assert!(refused(disk.open_file(bad)), "{bad:?}");
            assert!(refused(disk.edit_file(bad)), "{bad:?}");
            assert!(refused(disk.create_file(bad)), "{bad:?}");
            assert!(refused(disk.create_dir(bad)), "{bad:?}");
            assert!(disk.create_dir_all(bad).is_err(), "{bad:?}");
            assert!(refused(disk.rename(bad, path("new"))), "{bad:?}");
            assert!(refused(disk.rename(path("file"), bad)), "{bad:?}");
            assert!(refused(disk.replace(bad, path("file"))), "{bad:?}");
            assert!(refused(disk.replace(path("file"), bad)), "{bad:?}");
            assert!(refused(disk.remove_file(bad)), "{bad:?}");
            assert!(refused(disk.remove_dir(bad)), "{bad:?}");
            assert!(refused(disk.remove_tree(bad)), "{bad:?}");
            assert!(refused(disk.sync_dir(bad)), "{bad:?}");
            assert!(refused(disk.publish_file(bad, b"bad")), "{bad:?}");
            assert!(refused(disk.publish_dir(path("dir"), bad)), "{bad:?}");
            assert_matches!(disk.lock(bad), Err(LockError::Io(_)), "{bad:?}");
        }
    }
    assert_eq!(fs::read(outside.path().join("sub/secret")).unwrap(), b"secret");
    assert_eq!(fs::read_dir(outside.path().join("sub")).unwrap().count(), 2);
}

#[test]
fn a_link_itself_is_told_as_other_never_opened_and_removed_alone() {
    let root = tempfile::tempdir().unwrap();
    let outside = tempfile::tempdir().unwrap();
    let disk = Disk::open(root.path()).unwrap();
    let target = outside.path().join("target");
    fs::write(&target, "target").unwrap();
    for name in ["one", "two", "three", "four"] {
        symlink(&target, root.path().join(name)).unwrap();
    }
    symlink(outside.path(), root.path().join("dir")).unwrap();
    assert!(disk.list(path("")).unwrap().iter().all(|entry| entry.kind == Kind::Other));
    assert_eq!(disk.stat(path("one")).unwrap().kind, Kind::Other);
    assert!(refused(disk.open_file(path("one"))));
    assert!(refused(disk.edit_file(path("one"))));
    assert!(refused(disk.list(path("dir"))));
    assert_eq!(disk.create_file(path("one")).unwrap_err().kind(), ErrorKind::AlreadyExists);
    assert_matches!(disk.lock(path("one")), Err(LockError::Io(_)));
    assert!(refused(disk.replace(path("one"), path("two"))));
    disk.publish_file(path("two"), b"published").unwrap();
    assert_eq!(bytes(&disk, "two"), b"published");
    disk.remove_file(path("three")).unwrap();
    disk.remove_tree(path("dir")).unwrap();
    assert_eq!(fs::read(&target).unwrap(), b"target");
}

#[test]
fn a_removed_tree_takes_links_but_not_their_targets() {
    let root = tempfile::tempdir().unwrap();
    let outside = tempfile::tempdir().unwrap();
    let disk = Disk::open(root.path()).unwrap();
    fs::write(outside.path().join("target"), "target").unwrap();
    disk.create_dir_all(path("a/b")).unwrap();
    symlink(outside.path(), root.path().join("a/b/dir")).unwrap();
    symlink(outside.path().join("target"), root.path().join("a/file")).unwrap();
    disk.remove_tree(path("a")).unwrap();
    assert_eq!(disk.list(path("")).unwrap(), []);
    assert_eq!(fs::read(outside.path().join("target")).unwrap(), b"target");
}

#[test]
fn a_pipe_is_refused_and_does_not_hang() {
    let root = tempfile::tempdir().unwrap();
    let disk = Disk::open(root.path()).unwrap();
    assert!(Command::new("mkfifo").arg(root.path().join("pipe")).status().unwrap().success());
    assert_eq!(disk.stat(path("pipe")).unwrap().kind, Kind::Other);
    assert!(refused(disk.open_file(path("pipe"))));
    assert!(refused(disk.edit_file(path("pipe"))));
    assert_matches!(disk.lock(path("pipe")), Err(LockError::Io(_)));
    disk.remove_tree(path("pipe")).unwrap();
}

#[test]
fn the_root_is_made_for_its_owner_alone_and_may_be_reached_through_links() {
    let base = tempfile::tempdir().unwrap();
    let root = base.path().join("deep/er/root");
    let disk = Disk::open(&root).unwrap();
    assert_eq!(disk.root(), root);
    assert_eq!(fs::metadata(&root).unwrap().permissions().mode() & 0o777, 0o700);
    disk.publish_file(path("file"), b"1").unwrap();
    symlink(&root, base.path().join("link")).unwrap();
    assert_eq!(bytes(&Disk::open(&base.path().join("link")).unwrap(), "file"), b"1");
    let error = Disk::open(&root.join("file")).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::NotADirectory);
    assert!(error.to_string().contains("deep/er/root/file"), "{error}");
}

#[test]
fn a_disk_stays_in_its_directory_when_that_is_moved() {
    let base = tempfile::tempdir().unwrap();
    let root = base.path().join("root");
    let moved = base.path().join("moved");
    let disk = Disk::open(&root).unwrap();
    fs::rename(&root, &moved).unwrap();
    disk.publish_file(path("file"), b"1").unwrap();
    assert_eq!(fs::read(moved.join("file")).unwrap(), b"1");
}

#[test]
fn a_directory_that_is_listed_keeps_its_access_time() {
    host::needs_linux!("O_NOATIME");
    let root = tempfile::tempdir().unwrap();
    let disk = Disk::open(root.path()).unwrap();
    disk.create_dir_all(path("dir/below")).unwrap();
    let dir = root.path().join("dir");
    let long_ago = FileTimes::new().set_accessed(SystemTime::UNIX_EPOCH);
    fs::File::open(&dir).unwrap().set_times(long_ago).unwrap();
    assert_eq!(disk.list(path("dir")).unwrap().len(), 1);
    assert_eq!(disk.measure(path("dir")).unwrap().len(), 1);
    assert_eq!(fs::metadata(dir).unwrap().accessed().unwrap(), SystemTime::UNIX_EPOCH);
}

#[test]
fn a_preallocated_file_takes_its_room_at_once() {
    let root = tempfile::tempdir().unwrap();
    let disk = Disk::open(root.path()).unwrap();
    let file = disk.create_file(path("file")).unwrap();
    file.write_all_at(b"data", 0).unwrap();
    let len = (1 << 20) + 1;
    file.preallocate(len).unwrap();
    assert!(fs::metadata(root.path().join("file")).unwrap().blocks() * 512 >= len);
    assert!(file.read_all(u64::MAX).unwrap() == [b"data".as_slice(), &vec![0; (1 << 20) - 3]].concat());

    let huge = file.preallocate(1 << 62).unwrap_err();
    assert_matches!(huge.kind(), ErrorKind::StorageFull | ErrorKind::FileTooLarge, "{huge}");
}

#[test]
fn a_preallocated_file_takes_its_room_without_fallocate_too() {
    let child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "real::a_preallocated_file_takes_its_room_at_once"])
        .env(host::PORTABLE_VARIABLE, "1")
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&child.stdout);
    assert!(stdout.contains("1 passed"), "{stdout}");
}

#[test]
#[cfg(target_os = "linux")]
fn the_spelling_of_a_name_without_letters_is_checked_without_a_listing() {
    use rustix::fs::inotify::{self, CreateFlags, WatchFlags};

    let root = tempfile::tempdir().unwrap();
    let disk = Disk::open(root.path()).unwrap();
    let mut names = vec!["7", "1-2_3", "8.", "t7"];
    for name in &names {
        disk.create_file(path(name)).unwrap();
    }
    // A name with a letter needs a listing on a case-insensitive file system.
    if disk.stat(path("T7")).is_ok() {
        names.pop();
    }
    let events = inotify::init(CreateFlags::NONBLOCK).unwrap();
    inotify::add_watch(&events, root.path(), WatchFlags::ACCESS).unwrap();
    let was_listed = || rustix::io::read(&events, &mut [0; 4096]).is_ok();

    for name in names {
        disk.ensure_exact_name(path(name)).unwrap();
        assert!(!was_listed(), "{name}");
    }
    disk.list(path("")).unwrap();
    assert!(was_listed());
}

#[test]
fn a_lock_is_held_across_processes_and_ends_with_a_killed_owner() {
    let root = tempfile::tempdir().unwrap();
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "--ignored", "--nocapture", "real::the_child_that_locks"])
        .env(CHILD_ROOT, root.path())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let said = BufReader::new(child.stdout.take().unwrap());
    assert!(said.lines().any(|line| line.unwrap().contains("locked")));
    let disk = Disk::open(root.path()).unwrap();
    let held = disk.lock(path("LOCK")).unwrap_err();
    assert_matches!(held, LockError::Held { pid: Some(pid) } if pid == child.id(), "{held}");
    assert_eq!(held.to_string(), format!("process {} holds the lock", child.id()));
    child.kill().unwrap();
    child.wait().unwrap();
    let lock = disk.lock(path("LOCK")).unwrap();
    assert_eq!(first_line(&disk), std::process::id().to_string());
    drop(lock);
}

fn first_line(disk: &Disk) -> String {
    let text = String::from_utf8(bytes(disk, "LOCK")).unwrap();
    text.lines().next().unwrap().trim_end().to_owned()
}

#[test]
#[ignore = "it is the other process of the test above, and does nothing alone"]
fn the_child_that_locks() {
    let Some(root) = std::env::var_os(CHILD_ROOT) else { return };
    let lock = Disk::open(Path::new(&root)).unwrap().lock(path("LOCK")).unwrap();
    println!("\nlocked");
    std::io::stdout().flush().unwrap();
    // The parent kills this process. If the parent dies first, the end of the pipe ends this process.
    std::io::stdin().read_line(&mut String::new()).unwrap();
    drop(lock);
}

#[test]
fn a_dead_owner_leaves_nothing_of_its_longer_number() {
    let root = tempfile::tempdir().unwrap();
    let disk = Disk::open(root.path()).unwrap();
    fs::write(root.path().join("LOCK"), "4194304999\n").unwrap();
    let _lock = disk.lock(path("LOCK")).unwrap();
    assert_eq!(first_line(&disk), std::process::id().to_string());
}

#[test]
fn a_lock_names_no_owner_that_is_dead() {
    let root = tempfile::tempdir().unwrap();
    let disk = Disk::open(root.path()).unwrap();
    let mut dead = Command::new("true").spawn().unwrap();
    dead.wait().unwrap();
    // The state between the two calls of a new owner: it has the lock, but the file still names the last
    // owner.
    let lock = disk.lock(path("LOCK")).unwrap();
    fs::write(root.path().join("LOCK"), format!("{}\n", dead.id())).unwrap();
    assert_matches!(disk.lock(path("LOCK")), Err(LockError::Held { pid: None }));
    drop(lock);
}

#[test]
fn a_lock_names_no_owner_whose_number_belongs_to_another_container() {
    host::needs_linux!("namespaces");
    let root = tempfile::tempdir().unwrap();
    let disk = Disk::open(root.path()).unwrap();
    let lock = disk.lock(path("LOCK")).unwrap();
    let held_by = |disk: &Disk| match disk.lock(path("LOCK")) {
        Err(LockError::Held { pid }) => pid,
        other => panic!("{other:?}"),
    };
    let own = std::process::id();
    assert_eq!(held_by(&disk), Some(own), "it is held in this process");
    let text = String::from_utf8(bytes(&disk, "LOCK")).unwrap();
    // Both containers have a process with this number, because most start with 1.
    fs::write(root.path().join("LOCK"), text.replace("pid:[", "pid:[9")).unwrap();
    assert_eq!(held_by(&disk), None);
    // Earlier versions wrote only the number. This process has the same one, so the number must belong to
    // another container.
    fs::write(root.path().join("LOCK"), format!("{own}\n")).unwrap();
    assert_eq!(held_by(&disk), None);
    drop(lock);
}

#[test]
fn earlier_versions_read_the_number_of_an_owner() {
    let root = tempfile::tempdir().unwrap();
    let disk = Disk::open(root.path()).unwrap();
    let _lock = disk.lock(path("LOCK")).unwrap();
    // They read 16 bytes, and expect a number followed by blanks.
    let read = bytes(&disk, "LOCK")[..16].to_vec();
    assert_eq!(String::from_utf8(read).unwrap().trim_end().parse(), Ok(std::process::id()));
}

#[test]
fn a_lock_file_with_rubbish_names_nobody() {
    let root = tempfile::tempdir().unwrap();
    let disk = Disk::open(root.path()).unwrap();
    let lock = disk.lock(path("LOCK")).unwrap();
    for rubbish in [&b""[..], b"\xff\xfe", b"99999999999", b"-1", &[b'1'; 5000]] {
        fs::write(root.path().join("LOCK"), rubbish).unwrap();
        assert_matches!(disk.lock(path("LOCK")), Err(LockError::Held { pid: None }));
    }
    drop(lock);
}

#[test]
fn whole_blocks_are_written_and_read_without_being_kept_in_memory() {
    let root = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let disk = Disk::open(root.path()).unwrap();
    let system = disk.file_system().unwrap();
    if !["ext4", "xfs"].contains(&system) {
        return eprintln!(
            "SKIPPED: {system} may keep in memory what is written past it: this asks ext4 or xfs"
        );
    }
    let file = disk.create_file(path("file")).unwrap();
    file.preallocate(9 * File::BLOCK_BYTES as u64).unwrap();
    let mut blocks = Blocks::new(8 * File::BLOCK_BYTES, 100);
    blocks.take(&vec![7; 8 * File::BLOCK_BYTES]);
    file.write_blocks(&blocks).unwrap();
    let opened = fs::File::open(root.path().join("file")).unwrap();
    // Otherwise the kernel reads neighbouring blocks too.
    #[cfg(target_os = "linux")]
    rustix::fs::fadvise(&opened, 0, None, rustix::fs::Advice::Random).unwrap();
    // The number of bytes that the device has read for this thread.
    let read_bytes = || {
        let counts = fs::read_to_string("/proc/thread-self/io").unwrap();
        counts.lines().find_map(|line| line.strip_prefix("read_bytes: ")).unwrap().to_owned()
    };
    let cached = |block: usize| {
        let before = read_bytes();
        opened.read_exact_at(&mut [0], (block * File::BLOCK_BYTES) as u64).unwrap();
        read_bytes() == before
    };
    let found: Vec<bool> = (0..8).rev().map(cached).collect();
    assert_eq!(
        found,
        [false, false, false, false, false, false, false, true],
        "only the first is no whole block"
    );
    file.sync().unwrap();
    file.evict().unwrap();
    let mut read = Blocks::new(8 * File::BLOCK_BYTES, 0);
    disk.open_file(path("file")).unwrap().read_blocks(&mut read).unwrap();
    assert!(read.bytes()[100..].iter().all(|&byte| byte == 7));
    assert!(!(0..8).rev().any(cached), "what was read is in memory");
    assert!(bytes(&disk, "file")[100..8 * File::BLOCK_BYTES].iter().all(|&byte| byte == 7));
}

#[test]
fn a_resting_lock_keeps_others_out_until_it_is_dropped() {
    let root = tempfile::tempdir().unwrap();
    let disk = Disk::open(root.path()).unwrap();
    for take in [Disk::lock, Disk::lock_tree] {
        let mut lock = take(&disk, path("LOCK")).unwrap();
        for _ in 0..2 {
            lock.wake().unwrap();
            lock.rest();
            assert_matches!(take(&disk, path("LOCK")), Err(LockError::Held { .. }));
        }
        drop(lock);
        drop(take(&disk, path("LOCK")).unwrap());
    }
}

#[test]
fn a_name_is_refused_exactly_if_it_leads_to_a_file_with_another_case() {
    let root = tempfile::tempdir().unwrap();
    let disk = Disk::open(root.path()).unwrap();
    disk.publish_file(path("billing"), b"").unwrap();
    let ignores_case = disk.publish_new(path("BILLING"), b"").is_err();
    disk.ensure_exact_name(path("billing")).unwrap();
    disk.ensure_exact_name(path("Other")).unwrap();
    for other in ["Billing", "BILLING"] {
        assert_eq!(disk.ensure_exact_name(path(other)).is_err(), ignores_case, "{other}");
    }
}

#[test]
fn only_one_of_many_simultaneous_claims_of_a_name_succeeds() {
    const WRITERS: usize = 8;
    let root = tempfile::tempdir().unwrap();
    let disk = Disk::open(root.path()).unwrap();
    let ready = Barrier::new(WRITERS);
    for round in 0..50 {
        let claim = |writer: usize| {
            let own = format!("{round}-{writer}");
            drop(disk.create_file(path(&own)).unwrap());
            ready.wait();
            disk.claim(path(&own), path(&round.to_string())).is_ok()
        };
        let winners = std::thread::scope(|scope| {
            let writers: Vec<_> = (0..WRITERS).map(|writer| scope.spawn(move || claim(writer))).collect();
            writers.into_iter().map(|writer| usize::from(writer.join().unwrap())).sum::<usize>()
        });
        assert_eq!(winners, 1, "round {round}");
    }
}
