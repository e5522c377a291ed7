//! `loghold append DIR --resume`, run again and again while programs write to the directory, and `--follow`.

use std::collections::BTreeSet;

use host::sim::{Random, repetitions};
use serde_json::json;

use crate::follow::Follower;
use crate::harness::{Proxy, TestServer, wait_until};

fn runs() -> usize {
    repetitions(80, 200)
}

/// The last cell of each row. A row that was read in part has another one.
const END: u64 = 123_456;

#[derive(Debug)]
struct LogFile {
    /// The name under which its program writes it.
    base: String,
    path: String,
    complete_rows: Vec<u64>,
    /// The row that is being written, and the rest of its line.
    open_row: Option<(u64, String)>,
}

struct Directory<'a> {
    server: &'a TestServer,
    random: Random,
    files: Vec<LogFile>,
    rows: u64,
    names: u64,
    /// All rows that were ever complete.
    written: BTreeSet<u64>,
}

impl LogFile {
    fn is_live(&self) -> bool {
        self.path == self.base
    }

    fn is_csv(&self) -> bool {
        self.base.contains(".csv")
    }
}

impl Directory<'_> {
    fn new(server: &TestServer) -> Directory<'_> {
        let seed = std::env::var("LOGHOLD_SEED").map_or(1, |seed| seed.parse().unwrap());
        println!("LOGHOLD_SEED={seed}");
        let random = Random::new(seed);
        Directory { server, random, files: Vec::new(), rows: 0, names: 0, written: BTreeSet::new() }
    }

    /// Returns the rows of the table, and fails if one is cut or doubled, or was never written.
    fn loaded(&self) -> BTreeSet<u64> {
        let response = self.server.query("SELECT n, s.last FROM s").send();
        let rows = if response.status == 200 { response.rows() } else { json!([]) };
        let mut loaded = BTreeSet::new();
        for row in rows.as_array().unwrap() {
            assert!(row["last"] == END && loaded.insert(row["n"].as_u64().unwrap()), "cut or doubled: {row}");
        }
        assert!(loaded.is_subset(&self.written));
        loaded
    }

    fn change(&mut self) {
        let index = usize::try_from(self.random.below(self.files.len() as u64 + 1)).unwrap();
        let Some(file) = self.files.get(index) else { return self.appear() };
        match (file.is_live(), self.random.below(10)) {
            (true, 0..7) => self.grow(index),
            (true, 7..9) => self.rotate(index),
            (false, 0..5) => self.compress(index),
            _ => self.server.remove(&self.files.remove(index).path),
        }
    }

    fn appear(&mut self) {
        self.names += 1;
        let extension = if self.random.below(2) == 0 { "csv" } else { "jsonl" };
        self.create(format!("d/host{}.{extension}", self.names));
    }

    fn create(&mut self, base: String) {
        let file = LogFile { path: base.clone(), base, complete_rows: Vec::new(), open_row: None };
        self.server.write(&file.path, if file.is_csv() { "n,padding,last\n" } else { "" });
        self.files.push(file);
    }

    fn finish_row(&mut self, index: usize) {
        let file = &mut self.files[index];
        if let Some((n, rest)) = file.open_row.take() {
            self.server.grow(&file.path, rest);
            file.complete_rows.push(n);
            self.written.insert(n);
        }
    }

    /// Writes a few rows, and may stop within the last.
    fn grow(&mut self, index: usize) {
        for _ in 0..=self.random.below(4) {
            self.finish_row(index);
            self.rows += 1;
            let n = self.rows;
            let file = &mut self.files[index];
            let padding = "x".repeat(if self.random.below(4) == 0 { 700 } else { 1 });
            let mut line = if file.is_csv() {
                format!("{n},{padding},{END}\n")
            } else {
                format!("{{\"n\":{n},\"padding\":\"{padding}\",\"last\":{END}}}\n")
            };
            let rest = line.split_off(line.len() - 2 - usize::try_from(self.random.below(8)).unwrap());
            self.server.grow(&file.path, line);
            file.open_row = Some((n, rest));
        }
        if self.random.below(2) == 0 {
            self.finish_row(index);
        }
    }

    /// Rotates by renaming, or by copying and truncating.
    fn rotate(&mut self, index: usize) {
        self.finish_row(index);
        self.names += 1;
        let file = &mut self.files[index];
        let base = file.base.clone();
        file.path = format!("{base}.{}", self.names);
        if self.random.below(2) == 0 {
            self.server.rename(&base, &file.path);
        } else {
            self.server.write(&file.path, self.server.read(&base));
        }
        self.create(base);
    }

    fn compress(&mut self, index: usize) {
        let file = &mut self.files[index];
        if !file.path.contains(".zst") {
            let plain = file.path.clone();
            let packed = format!("{}.zst", file.path);
            self.server.write(&packed, zstd::encode_all(self.server.read(&plain).as_bytes(), 1).unwrap());
            self.server.remove(&plain);
            file.path = packed;
        }
    }

    /// Starts a load, and kills it at some point of its requests.
    fn run_and_kill(&mut self) {
        let proxy = Proxy::start(self.server, 1 + self.random.below(4000), self.random.below(2) == 0);
        let mut client = self.server.spawn(&format!("append s d --resume --server {}", proxy.address));
        wait_until("the load stalls or ends", || proxy.is_stalled() || !client.is_running());
    }
}

#[test]
fn each_complete_row_of_a_changing_directory_is_loaded_once_or_its_file_is_refused() {
    let server = TestServer::start("");
    let mut directory = Directory::new(&server);
    let mut required = BTreeSet::new();
    let mut refusals = Vec::new();
    for run in 1..=runs() {
        for _ in 0..=directory.random.below(5) {
            directory.change();
        }
        if run < runs() && directory.random.below(4) == 0 {
            directory.run_and_kill();
            continue;
        }
        let notes = server.spawn("append s d --resume --verbose").exit_with_any(&[0, 4]).stderr;
        let refused = notes.lines().find_map(|line| line.split_once(" refused: ")).unwrap_or_default().1;
        for file in &directory.files {
            if refused.split(", ").all(|path| path != file.path) {
                required.extend(file.complete_rows.iter().copied());
            }
        }
        refusals.extend((!refused.is_empty()).then(|| notes.clone()));
    }

    assert_eq!(required.difference(&directory.loaded()).collect::<Vec<_>>(), [&0; 0], "lost");
    assert!(required.len() > runs(), "{}", required.len());
    assert!(refusals.len() <= runs() / 20, "these changes leave little doubt: {refusals:#?}");
}

#[test]
fn each_complete_row_of_a_followed_directory_is_loaded_once_or_its_file_is_refused() {
    let server = TestServer::start("");
    let mut directory = Directory::new(&server);
    directory.appear();
    let mut follower = Follower::start(&server, "s d");
    for run in 1..=runs() {
        for _ in 0..=directory.random.below(5) {
            directory.change();
        }
        if run < runs() && directory.random.below(4) == 0 {
            drop(follower);
            directory.run_and_kill();
            follower = Follower::start(&server, "s d");
            continue;
        }
        wait_until("all complete rows arrive", || {
            let loaded = directory.loaded();
            let notes = follower.notes();
            directory.files.iter().all(|file| {
                file.complete_rows.iter().all(|n| loaded.contains(n))
                    || notes.contains(&format!("{}: ", file.path))
            })
        });
    }

    assert!(directory.loaded().len() > runs());
    let notes = follower.notes();
    assert!(notes.matches("error: ").count() <= runs() / 20, "these changes leave little doubt: {notes}");
}
