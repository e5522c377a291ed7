//! Starts the programs that the benchmarks need, and reads their output.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use crate::Outcome;

/// The longest time that a server may take to accept connections.
const LISTEN_TIME_MAX: Duration = Duration::from_secs(60);

/// A child process that is killed when this is dropped.
#[derive(Debug)]
pub struct Running {
    child: Child,
    output: Option<BufReader<ChildStdout>>,
}

impl Running {
    /// Starts this program again in a role.
    pub fn role(name: &str, arguments: &[&str]) -> Outcome<Running> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("role").arg(name).args(arguments);
        Running::start(command)
    }

    /// Starts a program.
    pub fn start(mut command: Command) -> Outcome<Running> {
        Running::of(command.stdin(Stdio::null()).stdout(Stdio::piped()))
    }

    /// Starts a server whose output is discarded, and waits until it accepts connections on a local port.
    pub fn listening(mut command: Command, port: u16) -> Outcome<Running> {
        let silent = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let server = Running::of(silent)?;
        let begin = Instant::now();
        while std::net::TcpStream::connect(("127.0.0.1", port)).is_err() {
            if begin.elapsed() > LISTEN_TIME_MAX {
                return Err(format!("nothing listens on port {port}").into());
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(server)
    }

    fn of(command: &mut Command) -> Outcome<Running> {
        let mut child = command.spawn()?;
        let output = child.stdout.take().map(BufReader::new);
        Ok(Running { child, output })
    }

    /// Returns the next line that it prints.
    pub fn line(&mut self) -> Outcome<String> {
        let mut line = String::new();
        self.output.as_mut().ok_or("the child has no output")?.read_line(&mut line)?;
        Ok(line.trim().to_owned())
    }

    /// Returns the rest of its output, after it has ended for whatever reason.
    pub fn end(mut self) -> Outcome<String> {
        let mut rest = String::new();
        self.output.as_mut().ok_or("the child has no output")?.read_to_string(&mut rest)?;
        self.child.wait()?;
        Ok(rest.trim().to_owned())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}
