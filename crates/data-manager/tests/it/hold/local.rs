//! Tests `DataManagerImpl::local`: paths and file URLs as sources, and their rejection by other data managers.

use std::collections::HashMap;
use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use data_manager::data_chunk::DataChunk;
use data_manager::data_manager::DataManagerImpl;
use data_manager::status::FailureKind;
use data_manager::verify::Verify;
use data_manager::{Error, ErrorKind, Options};
use origin::{Fault, Plan};
use tempfile::TempDir;
use url::Url;

use super::fixture::{DATASET, PATIENCE, World, bytes_of, id};

fn chunk(number: u8, location: &str) -> DataChunk {
    let first = u64::from(number) * 10;
    let files = HashMap::from([("file".to_owned(), location.to_owned())]);
    DataChunk { id: id(number), dataset_id: DATASET, block_range: first..first + 10, files }
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn open() -> (TempDir, DataManagerImpl) {
    let dir = tempfile::tempdir().unwrap();
    let manager = DataManagerImpl::local(dir.path().join("data")).unwrap();
    (dir, manager)
}

/// Downloads a chunk, and returns the content of its file.
fn download(manager: &DataManagerImpl, number: u8, location: &str) -> Result<Vec<u8>, Error> {
    manager.download_chunk(chunk(number, location))?;
    let chunk = manager.wait_chunk(id(number), PATIENCE)?;
    Ok(fs::read(chunk.path().join("file")).unwrap())
}

#[test]
fn paths_are_literal_and_file_urls_are_percent_decoded() {
    let (dir, manager) = open();
    let names = ["a b", "a%20b", "a%2Fb", "100%", "a#size=1", "a?b", "a:b", "a:", "a\\b", "größe 表", "a\n "];
    for name in names {
        fs::write(dir.path().join(name), name).unwrap();
    }
    let mut numbers = 1..;
    for name in names {
        let path = dir.path().join(name);
        let url = Url::from_file_path(&path).unwrap();
        let with_host = format!("file://localhost{}#size={}", url.path(), name.len());
        for location in [text(&path), url.as_str(), &with_host] {
            let content = download(&manager, numbers.next().unwrap(), location).expect(location);
            assert_eq!(content, name.as_bytes(), "{location}");
        }
    }
    let elsewhere = download(&manager, 0, "file://other.example/a").unwrap_err();
    assert_eq!(elsewhere.kind(), ErrorKind::Invalid, "{elsewhere}");
}

#[test]
fn symbolic_links_are_followed_also_before_a_parent_component() {
    let (dir, manager) = open();
    let at = |name: &str| dir.path().join(name);
    fs::create_dir_all(at("outer/inner")).unwrap();
    fs::write(at("source"), "top").unwrap();
    fs::write(at("outer/source"), "outer").unwrap();
    symlink(at("outer/inner"), at("to-inner")).unwrap();
    symlink(at("source"), at("to-source")).unwrap();
    assert_eq!(download(&manager, 1, text(&at("to-inner/../source"))).unwrap(), b"outer");
    assert_eq!(download(&manager, 2, text(&at("to-source"))).unwrap(), b"top");
    assert!(!manager.get_chunk(id(2)).unwrap().path().join("file").is_symlink());
}

/// The working directory belongs to the process, so this test runs itself in a child process.
#[test]
fn relative_paths_are_resolved_when_the_chunk_is_requested() {
    const IN_CHILD: &str = "DATA_MANAGER_TEST_CHILD";
    if std::env::var_os(IN_CHILD).is_none() {
        let dir = tempfile::tempdir().unwrap();
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args(["--exact", "hold::local::relative_paths_are_resolved_when_the_chunk_is_requested"]);
        let output = child.env(IN_CHILD, "1").current_dir(dir.path()).output().unwrap();
        assert!(output.status.success() && dir.path().join("data").exists(), "{output:?}");
        return;
    }
    fs::create_dir("other").unwrap();
    fs::write("a:b", "top").unwrap();
    fs::write("other/a:b", "other").unwrap();
    let manager = DataManagerImpl::local("data").unwrap();
    assert_eq!(download(&manager, 1, "a:b").unwrap(), b"top");

    std::env::set_current_dir("other").unwrap();
    assert_eq!(download(&manager, 2, "./a:b").unwrap(), b"other");
    assert_eq!(download(&manager, 3, "../a:b").unwrap(), b"top");
    // A repair uses the stored location, which must not depend on the new working directory.
    let copy = manager.get_chunk(id(1)).unwrap().path().join("file");
    fs::write(&copy, "bad").unwrap();
    assert_eq!(manager.verify(Verify::default()).unwrap().wait().unwrap().damaged.len(), 1);
    assert_eq!(fs::read(manager.wait_chunk(id(1), PATIENCE).unwrap().path().join("file")).unwrap(), b"top");
}

#[test]
fn a_chunk_is_a_copy_that_is_independent_of_its_source() {
    let (dir, manager) = open();
    // The second source is inside the data directory.
    for (number, source) in [(1, dir.path().join("source")), (2, dir.path().join("data/source"))] {
        fs::write(&source, "first").unwrap();
        assert_eq!(download(&manager, number, text(&source)).unwrap(), b"first");
        assert_eq!(fs::metadata(&source).unwrap().nlink(), 1);
        fs::write(&source, "second").unwrap();
        assert_eq!(download(&manager, number, text(&source)).unwrap(), b"first");
        manager.delete_chunk(id(number));
        manager.wait_gone(id(number), PATIENCE).unwrap();
        assert_eq!(fs::read(&source).unwrap(), b"second");

        assert_eq!(download(&manager, number, text(&source)).unwrap(), b"second");
        fs::remove_file(&source).unwrap();
        assert_eq!(download(&manager, number, text(&source)).unwrap(), b"second");
    }
    assert_eq!(manager.list_chunks().len(), 2);

    let of_other_chunk = manager.get_chunk(id(1)).unwrap().path().join("file");
    download(&manager, 3, text(&of_other_chunk)).unwrap();
    manager.delete_chunk(id(1));
    manager.wait_gone(id(1), PATIENCE).unwrap();
    assert_eq!(download(&manager, 3, text(&of_other_chunk)).unwrap(), b"second");
}

#[test]
fn a_source_that_is_not_a_regular_file_fails_at_once_and_can_be_requested_again() {
    let (dir, manager) = open();
    let at = |name: &str| dir.path().join(name);
    fs::create_dir(at("directory")).unwrap();
    symlink("nowhere", at("dangling")).unwrap();
    assert!(Command::new("mkfifo").arg(at("fifo")).status().unwrap().success());
    let long = "x".repeat(300);
    let cases = [
        ("missing", "No such file"),
        (long.as_str(), "too long"),
        ("dangling", "No such file"),
        ("directory", "not a regular file"),
        ("fifo", "not a regular file"),
    ];
    for (number, (name, reason)) in (1..).zip(cases) {
        let error = download(&manager, number, text(&at(name))).unwrap_err();
        let message = error.to_string();
        assert_eq!(error.kind(), ErrorKind::Source, "{message}");
        assert!(message.contains(name) && message.contains(reason), "{message}");
        assert_eq!(manager.status(id(number)).unwrap().last_failure, Some(FailureKind::Missing));
    }
    fs::write(at("missing"), "created").unwrap();
    assert_eq!(download(&manager, 1, text(&at("missing"))).unwrap(), b"created");
}

#[test]
fn a_download_that_a_restart_interrupts_never_mixes_two_versions_of_its_source() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let source = dir.path().join("source");
    fs::write(&source, bytes_of(1, "file", 8 << 20)).unwrap();
    let mut options = Options::new(&data);
    options.local_files = true;
    options.limits.bytes_per_second_max = Some(1 << 20);
    let manager = DataManagerImpl::open(options).unwrap();
    manager.download_chunk(chunk(1, text(&source))).unwrap();
    while manager.status(id(1)).unwrap().bytes_done < 2 << 20 {
        assert!(manager.wait_chunk(id(1), Duration::from_millis(20)).is_err());
    }
    manager.close();

    // Like `cp -p`, this overwrite keeps the inode, the length and the modification time.
    let modified = fs::metadata(&source).unwrap().modified().unwrap();
    let replacement = bytes_of(2, "file", 8 << 20);
    fs::write(&source, &replacement).unwrap();
    fs::File::options().write(true).open(&source).unwrap().set_modified(modified).unwrap();
    let manager = DataManagerImpl::local(&data).unwrap();
    assert!(manager.list_chunks().is_empty());
    assert!(download(&manager, 1, text(&source)).unwrap() == replacement);
}

#[test]
fn default_options_keep_local_chunks_but_reject_new_ones_and_name_local() {
    let (dir, manager) = open();
    let source = dir.path().join("source");
    fs::write(&source, "content").unwrap();
    download(&manager, 1, text(&source)).unwrap();
    let empty = download(&manager, 2, "").unwrap_err();
    assert!(empty.kind() == ErrorKind::Invalid && empty.to_string().contains("is empty"), "{empty}");
    manager.close();

    let manager = DataManagerImpl::new(dir.path().join("data"));
    assert_eq!(download(&manager, 1, text(&source)).unwrap(), b"content");
    let path = text(&source);
    let others = [format!("file://{path}"), format!("{path}#1"), format!("{path}/../source")];
    for location in ["", "source", "./source", path].into_iter().chain(others.iter().map(String::as_str)) {
        let error = manager.download_chunk(chunk(2, location)).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Invalid, "{error}");
        assert!(error.to_string().contains("DataManagerImpl::local"), "{location}: {error}");
    }
}

#[test]
fn loopback_http_works_but_cannot_redirect_to_a_file() {
    let world = World::with(2, &[("file", 100)]);
    let (dir, manager) = open();
    assert_eq!(download(&manager, 1, &world.origin.url("1/file")).unwrap(), bytes_of(1, "file", 100));

    let source = dir.path().join("source");
    fs::write(&source, "content").unwrap();
    let target = Url::from_file_path(&source).unwrap().to_string();
    world.origin.set_fault("", Plan::always(Fault::RedirectTo(target)));
    let error = download(&manager, 2, &world.origin.url("2/file")).unwrap_err();
    assert!(error.to_string().contains("redirected from http to file"), "{error}");
    assert_eq!(manager.list_chunks(), [id(1)]);
}
