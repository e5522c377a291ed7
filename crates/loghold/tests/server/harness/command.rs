//! Runs `loghold` commands against a test server.

use std::fs::File;
use std::io::{Read, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::{TIMEOUT, TestServer};

#[derive(Debug)]
pub(crate) struct Output {
    /// Invalid UTF-8 is replaced. `raw_stdout` has the exact bytes.
    pub(crate) stdout: String,
    pub(crate) raw_stdout: Vec<u8>,
    pub(crate) stderr: String,
}

impl Output {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.stdout).expect(&self.stdout)
    }
}

impl TestServer {
    /// Runs a command that must succeed. `line` is split as by a shell.
    #[track_caller]
    pub(crate) fn run(&self, line: &str) -> Output {
        self.spawn(line).exit(0)
    }

    /// Runs a command that must exit with `code`, and returns its stderr.
    #[track_caller]
    pub(crate) fn fail(&self, code: i32, line: &str) -> String {
        self.spawn(line).exit(code).stderr
    }

    /// Runs each `loghold` command that a message has in backticks.
    #[track_caller]
    pub(crate) fn follow_hints(&self, message: &str) {
        let commands: Vec<_> = message.split('`').filter_map(|part| part.strip_prefix("loghold ")).collect();
        assert!(!commands.is_empty(), "no command in: {message}");
        for command in commands {
            self.run(command);
        }
    }

    /// Starts a command, and writes `input` to its stdin, which stays open.
    pub(crate) fn pipe(&self, input: impl AsRef<[u8]>, line: &str) -> Process {
        let mut process = self.spawn(line);
        process.write(input);
        process
    }

    /// Starts a command with a file as its stdin.
    pub(crate) fn redirect(&self, file: &str, line: &str) -> Process {
        Process::spawn(self.program(line).stdin(File::open(self.path(file)).unwrap()))
    }

    pub(crate) fn spawn(&self, line: &str) -> Process {
        Process::spawn(&mut self.program(line))
    }

    /// The environment is cleared, because the user's could name a real server, store or proxy.
    pub(crate) fn program(&self, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_loghold"));
        command.args(shlex::split(line).expect("quotes are balanced")).current_dir(self.dir.path());
        command.env_clear().env("HOME", self.path("home")).env("LOGHOLD_HTTP", &self.address);
        command.envs(host::is_portable().then_some((host::PORTABLE_VARIABLE, "1")));
        command.env("TMPDIR", std::env::temp_dir());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }
}

/// A child process that is killed when this is dropped.
#[derive(Debug)]
pub(crate) struct Process {
    child: Child,
    arguments: String,
}

impl Process {
    pub(crate) fn spawn(command: &mut Command) -> Process {
        let arguments = format!("{:?}", command.get_args().collect::<Vec<_>>());
        Process { child: command.spawn().unwrap(), arguments }
    }

    pub(crate) fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).unwrap();
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    pub(crate) fn write(&mut self, input: impl AsRef<[u8]>) {
        // A command may exit before it reads its input. Its exit code tells whether that was right.
        let _may_be_closed =
            self.with_timeout(|child| child.stdin.as_mut().unwrap().write_all(input.as_ref()));
    }

    /// Closes stdin, and waits for the process to exit with `code`.
    #[track_caller]
    pub(crate) fn exit(self, code: i32) -> Output {
        self.exit_with_any(&[code])
    }

    #[track_caller]
    pub(crate) fn exit_with_any(mut self, codes: &[i32]) -> Output {
        self.child.stdin = None;
        let stderr = self.child.stderr.take();
        let (status, raw_stdout, stderr) = self.with_timeout(|child| {
            std::thread::scope(|scope| {
                let stderr = scope.spawn(|| read_all(stderr));
                let stdout = read_all(child.stdout.take());
                (child.wait().unwrap(), stdout, stderr.join().unwrap())
            })
        });
        let stdout = String::from_utf8_lossy(&raw_stdout).into_owned();
        let stderr = String::from_utf8_lossy_owned(stderr);
        assert!(
            status.code().is_some_and(|code| codes.contains(&code)),
            "loghold {}\n{status} instead of {codes:?}\nstdout: {stdout:.2000}\nstderr: {stderr}",
            self.arguments
        );
        Output { stdout, raw_stdout, stderr }
    }

    /// Kills the process if `wait` blocks for longer than [`TIMEOUT`].
    pub(super) fn with_timeout<T>(&mut self, wait: impl FnOnce(&mut Child) -> T) -> T {
        let pid = self.pid();
        let (waiting, finished) = sync_channel::<()>(0);
        std::thread::scope(|scope| {
            scope.spawn(move || {
                if finished.recv_timeout(TIMEOUT) == Err(RecvTimeoutError::Timeout) {
                    eprintln!("timed out waiting for process {pid}");
                    kill_process(pid, Signal::KILL).unwrap();
                }
            });
            let _waiting = waiting;
            wait(&mut self.child)
        })
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _may_have_exited = self.child.kill();
        let _status = self.child.wait();
    }
}

fn read_all(pipe: Option<impl Read>) -> Vec<u8> {
    let mut bytes = Vec::new();
    if let Some(mut pipe) = pipe {
        pipe.read_to_end(&mut bytes).unwrap();
    }
    bytes
}
