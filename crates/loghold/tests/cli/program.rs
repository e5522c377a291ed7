//! Runs the program in a directory of its own, with an origin that it can download from.

use std::ffi::OsString;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use host::Disk;
use origin::{Content, Origin, Site};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// A run that takes longer hangs, and is ended.
const RUN_TIME_MAX: Duration = Duration::from_mins(2);

/// The exit code and output of a finished run.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Run {
    /// Parses stdout as one JSON document.
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.stdout).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

/// The program with a data directory.
#[derive(Debug)]
pub(crate) struct Program {
    dir: TempDir,
}

impl Program {
    pub(crate) fn new() -> Program {
        Program { dir: tempfile::tempdir().unwrap() }
    }

    /// Returns a program with chunks 1, 2 and 3 of `trial`. They have blocks 0..10, 10..20 and 30..40, and
    /// their descriptors are in `chunks.jsonl`.
    pub(crate) fn with_three_chunks() -> Program {
        let program = Program::new();
        let descriptors: Vec<String> = [(1, 0, 10), (2, 10, 20), (3, 30, 40)]
            .into_iter()
            .map(|(byte, start, end)| {
                let file = program.write(&format!("source/{byte}.parquet"), [byte; 1_000]);
                descriptor(byte, start, end, &format!("file://{}#size=1000", file.display()))
            })
            .collect();
        program.write("chunks.jsonl", descriptors.join("\n"));
        let run = program.run(&["chunk", "get", "chunks.jsonl", "--allow-files"]);
        assert_eq!(run.code, 0, "{run:?}");
        program
    }

    /// Returns a path next to the data directory.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes a file next to the data directory, and creates its parent directories.
    pub(crate) fn write(&self, name: &str, bytes: impl AsRef<[u8]>) -> PathBuf {
        let path = self.path(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, bytes).unwrap();
        path
    }

    pub(crate) fn run(&self, arguments: &[&str]) -> Run {
        self.run_with(arguments, "")
    }

    pub(crate) fn run_with(&self, arguments: &[&str], stdin: &str) -> Run {
        finish(&mut self.command(arguments), stdin)
    }

    /// Runs the program with a log that an environment variable names.
    pub(crate) fn run_in(&self, arguments: &[&str], log: Option<&str>) -> Run {
        finish(self.command(arguments).envs(log.map(|log| ("LOGHOLD_LOG", log))), "")
    }

    /// Runs the program in this time zone, in the form of `TZ`.
    pub(crate) fn run_in_zone(&self, arguments: &[&str], zone: &str) -> Run {
        finish(self.command(arguments).env("TZ", zone), "")
    }

    /// Runs a script of `sh`, in which `$0` is the program.
    pub(crate) fn run_script(&self, script: &str) -> Run {
        let mut command = Command::new("sh");
        command.args(["-c", script, env!("CARGO_BIN_EXE_loghold")]).current_dir(self.dir.path());
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).env("LOGHOLD_DATA_DIR", self.path("data"));
        finish(&mut command, "")
    }

    /// Starts a run in the background.
    pub(crate) fn start(&self, arguments: &[&str]) -> Child {
        self.command(arguments).stdin(Stdio::null()).spawn().unwrap()
    }

    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_loghold"));
        command.args(arguments).current_dir(self.dir.path()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command.env_remove("NO_COLOR").env("LOGHOLD_DATA_DIR", self.path("data"));
        command
    }
}

/// Runs a command with this input, and kills it if it hangs.
pub(crate) fn finish(command: &mut Command, input: &str) -> Run {
    let mut child = command.stdin(Stdio::piped()).spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    let process = Pid::from_child(&child);
    let (running, over) = sync_channel::<()>(0);
    std::thread::scope(|scope| {
        // The program need not read all of it.
        scope.spawn(move || drop(stdin.write_all(input.as_bytes())));
        scope.spawn(move || {
            if over.recv_timeout(RUN_TIME_MAX) == Err(RecvTimeoutError::Timeout) {
                kill_process(process, Signal::KILL).unwrap();
            }
        });
        let _running = running;
        ended(child)
    })
}

/// Waits for a run in the background.
pub(crate) fn ended(child: Child) -> Run {
    let output = child.wait_with_output().unwrap();
    Run {
        code: output.status.code().unwrap_or(-1),
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr: String::from_utf8(output.stderr).unwrap(),
    }
}

/// Sends a signal by name, such as `INT`.
pub(crate) fn send_signal(child: &Child, signal: &str) {
    let command = format!("kill -{signal} {}", child.id());
    assert!(Command::new("sh").args(["-c", &command]).status().unwrap().success());
}

pub(crate) fn read(path: &Path) -> Vec<u8> {
    std::fs::read(path).unwrap()
}

/// Flips one bit of a file.
pub(crate) fn damage(path: &Path) {
    let mut bytes = read(path);
    bytes[0] ^= 1;
    std::fs::write(path, bytes).unwrap();
}

pub(crate) fn remove(path: &Path) {
    std::fs::remove_file(path).unwrap();
}

pub(crate) fn rename(from: &Path, to: &Path) {
    std::fs::rename(from, to).unwrap();
}

pub(crate) fn remove_all(path: &Path) {
    std::fs::remove_dir_all(path).unwrap();
}

/// Returns the names in a directory, which is created if it is missing.
pub(crate) fn names_in(path: &Path) -> Vec<OsString> {
    Disk::open(path).unwrap().list(Path::new("")).unwrap().into_iter().map(|entry| entry.name).collect()
}

/// Returns a chunk id that repeats this byte.
pub(crate) fn id_of(byte: u8) -> String {
    format!("0x{}", format!("{byte:02x}").repeat(32))
}

/// Returns a descriptor in the dataset `trial`, with blocks `start..end` and one file `blocks.parquet`.
pub(crate) fn descriptor(byte: u8, start: u64, end: u64, url: &str) -> String {
    json!({
        "id": id_of(byte), "dataset_id": "trial", "block_range": {"start": start, "end": end},
        "files": {"blocks.parquet": url},
    })
    .to_string()
}

/// A running origin on loopback.
#[derive(Debug)]
pub(crate) struct Served {
    pub(crate) origin: Origin,
    pub(crate) runtime: Runtime,
}

impl Served {
    /// Starts an origin with these files, each with a name and a number of generated bytes.
    pub(crate) fn start(files: &[(&str, u64)]) -> Served {
        let runtime = Runtime::new().unwrap();
        let site = files.iter().zip(1u64..).fold(Site::new().listing(), |site, (&(name, len), seed)| {
            site.file(name, Content::Generated { seed, len })
        });
        let origin = runtime.block_on(Origin::start(site)).unwrap();
        Served { origin, runtime }
    }

    pub(crate) fn url(&self, path: &str) -> String {
        self.origin.url(path)
    }

    /// Returns the content of a file.
    pub(crate) fn content(&self, path: &str) -> Vec<u8> {
        self.origin.content(path).unwrap().read().unwrap()
    }
}
