//! [`TestServer`] runs the built program in a temporary directory, on ports that the kernel chooses.

use std::fs::{self, File};
use std::io::BufReader;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use rustix::process::{Signal, WaitOptions, waitpid};
use serde::Deserialize;
use serde_json::Value;
use tempfile::TempDir;

mod api;
mod command;
mod files;
mod http;
pub(crate) mod kafka;
pub(crate) mod postgres;
pub(crate) mod procfs;
mod proxy;
pub(crate) mod samples;
pub(crate) mod schemas;
pub(crate) mod webhook;

pub(crate) use command::Process;
pub(crate) use files::file_name;
pub(crate) use http::{Request, read_response};
pub(crate) use proxy::Proxy;

/// Ends a test that hangs. It is no performance bound, so it is far above what a busy machine needs.
pub(crate) const TIMEOUT: Duration = Duration::from_mins(2);

/// Seals each append into a chunk of its own.
pub(crate) const SEAL_AT_ONCE: &str = "--seal-after 1ms";

/// Also deletes replaced files after a second.
pub(crate) const SHORT_GRACE: &str = "--seal-after 1ms --grace 1s";

/// Sorts after the other test strings, so it also ends up in the column bounds of manifests.
pub(crate) const SECRET: &str = "zz-secret@example.com";

const FULL_DISK: &str = "keep-free = '900TiB'";

const FREE_PORTS: &str = "--http 0 --s3 0 --kafka 0";

/// The address of a stopped server. Its former port may belong to another test, and the default one to the user.
const NO_ADDRESS: &str = "127.0.0.1:0";

/// A server on the directory `data`. Relative paths in options and commands start at the parent of `data`.
///
/// If the test fails, the server's log is printed and the directory is kept.
#[derive(Debug)]
pub(crate) struct TestServer {
    process: Option<Process>,
    address: String,
    catalog_url: String,
    kafka_address: String,
    postgres_address: String,
    dir: TempDir,
}

impl TestServer {
    pub(crate) fn start(options: &str) -> TestServer {
        let mut server = TestServer::stopped();
        server.restart(options);
        server
    }

    /// Creates only the directory, for tests that prepare files.
    pub(crate) fn stopped() -> TestServer {
        let dir = TempDir::with_prefix("loghold-test-").unwrap();
        TestServer {
            process: None,
            address: NO_ADDRESS.to_owned(),
            catalog_url: String::new(),
            kafka_address: NO_ADDRESS.to_owned(),
            postgres_address: NO_ADDRESS.to_owned(),
            dir,
        }
    }

    /// Starts a server that counts its disk as full, until [`TestServer::set_disk_full`] says otherwise.
    pub(crate) fn with_full_disk(options: &str) -> TestServer {
        let mut server = TestServer::stopped();
        server.write("full.toml", FULL_DISK);
        server.restart(&format!("--config full.toml {options}"));
        server
    }

    pub(crate) fn set_disk_full(&self, is_full: bool) {
        self.write("full.toml", if is_full { FULL_DISK } else { "" });
        self.process().signal(Signal::HUP);
    }

    /// Makes queries read the chunks, because they go on reading newly sealed rows from memory for a moment.
    pub(crate) fn restart_on_chunks(&mut self, options: &str) {
        self.wait_sealed();
        self.restart(&format!("{SEAL_AT_ONCE} {options}"));
    }

    /// Kills the server if it runs, starts it with these options, and waits until it listens.
    pub(crate) fn restart(&mut self, options: &str) {
        self.restart_with(options, None);
    }

    /// Like `restart`, at the HTTP address that a running client knows.
    pub(crate) fn restart_at(&mut self, address: &str) {
        self.restart(&format!("--http {address}"));
    }

    /// Like `restart`, but queries use the reader and the aggregates of `DataFusion`.
    pub(crate) fn restart_as_oracle(&mut self, options: &str) {
        self.restart_with(options, Some((query_wire::ORACLE_VARIABLE, "1")));
    }

    fn restart_with(&mut self, options: &str, variable: Option<(&str, &str)>) {
        self.kill();
        let log = File::options().create(true).append(true).open(self.path("serve.log")).unwrap();
        let ports = if options.contains("--http ") {
            FREE_PORTS.replace("--http 0", "")
        } else {
            FREE_PORTS.to_owned()
        };
        let mut command = self.program(&format!("serve data -o json {ports} {options}"));
        command.envs(variable);
        // Engines have a low CPU priority, so on a busy machine a short query can exceed the default timeout.
        if !options.contains("query-time") {
            command.args(["--query-time", "10m"]);
        }
        if !options.contains("append-wait") {
            command.args(["--append-wait", "0"]);
        }
        let mut process = Process::spawn(command.stdin(Stdio::null()).stderr(log));
        let addresses = process.with_timeout(|child| {
            let stdout = BufReader::new(child.stdout.as_mut().unwrap());
            Value::deserialize(&mut serde_json::Deserializer::from_reader(stdout))
        });
        let addresses = addresses.expect("the server starts and prints its addresses");
        text(&addresses["http"]).trim_start_matches("http://").clone_into(&mut self.address);
        text(&addresses["s3"]).clone_into(&mut self.catalog_url);
        addresses["kafka"].as_str().unwrap_or(NO_ADDRESS).clone_into(&mut self.kafka_address);
        addresses["postgres"].as_str().unwrap_or(NO_ADDRESS).clone_into(&mut self.postgres_address);
        self.process = Some(process);
    }

    /// Starts another server that must exit with `code`, and returns its stderr.
    #[track_caller]
    pub(crate) fn fail_to_start(&self, code: i32, arguments: &str) -> String {
        self.fail(code, &format!("serve {arguments} {FREE_PORTS}"))
    }

    /// Sends `SIGKILL`, and waits for the exit.
    pub(crate) fn kill(&mut self) {
        self.process = None;
        NO_ADDRESS.clone_into(&mut self.address);
        NO_ADDRESS.clone_into(&mut self.kafka_address);
        NO_ADDRESS.clone_into(&mut self.postgres_address);
    }

    /// Sends `SIGTERM`, and expects a clean exit.
    pub(crate) fn terminate(&mut self) {
        self.process().signal(Signal::TERM);
        self.process.take().unwrap().exit(0);
        self.kill();
    }

    /// Stops the process during `action`, which therefore sees its files as a disk snapshot would.
    pub(crate) fn while_paused(&self, action: impl FnOnce()) {
        self.process().signal(Signal::STOP);
        waitpid(Some(self.process().pid()), WaitOptions::UNTRACED).unwrap();
        action();
        self.process().signal(Signal::CONT);
    }

    pub(crate) fn process(&self) -> &Process {
        self.process.as_ref().expect("the server runs")
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    pub(crate) fn path(&self, relative: &str) -> PathBuf {
        self.dir.path().join(relative)
    }

    /// Returns the stderr of all starts so far.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.path("serve.log")).unwrap_or_default()
    }
}

impl Drop for TestServer {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            self.dir.disable_cleanup(true);
            eprintln!("server log:\n{}\nkept {}", self.log(), self.dir.path().display());
        }
    }
}

/// Polls for a state of another process that sends no event.
#[track_caller]
pub(crate) fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let started = Instant::now();
    while !condition() {
        assert!(started.elapsed() < TIMEOUT, "timed out waiting until {what}");
        let pause = started.elapsed() / 10;
        std::thread::sleep(pause.clamp(Duration::from_millis(5), Duration::from_millis(200)));
    }
}

#[track_caller]
pub(crate) fn assert_contains(actual: impl AsRef<str>, expected: &str) {
    let actual = actual.as_ref();
    assert!(actual.contains(expected), "expected `{expected}` in:\n{actual}");
}

#[track_caller]
pub(crate) fn text(value: &Value) -> &str {
    let Value::String(text) = value else { panic!("expected a string, got {value}") };
    text
}

/// Returns one field of each object in an array.
#[track_caller]
pub(crate) fn pluck(objects: &Value, field: &str) -> Value {
    objects.as_array().expect("an array").iter().map(|object| object[field].clone()).collect()
}

/// Parses JSON lines into an array.
pub(crate) fn json_lines(lines: &str) -> Value {
    lines.lines().map(|line| serde_json::from_str::<Value>(line).expect(line)).collect()
}
