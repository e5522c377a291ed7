//! The SQL prompt and the startup report, on a pseudo-terminal.

use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::process::{Command, Stdio};
use std::time::Instant;

use nix::fcntl::OFlag;
use nix::pty::{PtyMaster, grantpt, posix_openpt, ptsname_r, unlockpt};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Signal, kill_process};
use rustix::termios::{LocalModes, Winsize, tcgetattr, tcgetpgrp, tcsetwinsize};

use crate::harness::{Process, TIMEOUT, TestServer, assert_contains, wait_until};
use crate::postgres::ENDLESS;

const PROMPT: &str = "loghold> ";
const CTRL_C: &str = "\x03";
const CTRL_D: &str = "\x04";
const UP: &str = "\x1b[A";

/// The editor enables bracketed paste when it begins to read. The prompt is no such sign, because it is also redrawn.
const EDITING: &str = "\x1b[?2004h";

const HISTORY: &str = "home/.local/state/loghold/sql_history";

struct Terminal {
    keyboard: PtyMaster,
    process: Process,
    unread: String,
}

impl Terminal {
    /// Runs a command with a new terminal as its stdin, stdout and stderr. `adjust` may change that.
    fn open(server: &TestServer, line: &str, adjust: impl FnOnce(&mut Command) -> &mut Command) -> Terminal {
        let keyboard = posix_openpt(OFlag::O_RDWR | OFlag::O_NOCTTY | OFlag::O_CLOEXEC).unwrap();
        grantpt(&keyboard).and_then(|()| unlockpt(&keyboard)).unwrap();
        tcsetwinsize(&keyboard, Winsize { ws_row: 40, ws_col: 120, ws_xpixel: 0, ws_ypixel: 0 }).unwrap();
        let mut options = File::options();
        options.read(true).write(true).custom_flags(OFlag::O_NOCTTY.bits());
        let device = || options.open(ptsname_r(&keyboard).unwrap()).unwrap();
        // Only a controlling terminal turns Ctrl+C into a signal.
        let program = server.program(line);
        let mut command = Command::new("setsid");
        command
            .arg("--ctty")
            .arg(program.get_program())
            .args(program.get_args())
            .current_dir(server.path(""));
        command.env_clear().envs(program.get_envs().filter_map(|(name, value)| Some((name, value?))));
        command.env("NO_COLOR", "1").stdin(device()).stdout(device()).stderr(device());
        Terminal { process: Process::spawn(adjust(&mut command)), keyboard, unread: String::new() }
    }

    fn send(&mut self, keys: &str) -> &mut Terminal {
        self.keyboard.write_all(keys.as_bytes()).unwrap();
        self
    }

    /// Waits for `text`, and returns the output before it.
    #[track_caller]
    fn expect(&mut self, text: &str) -> String {
        let started = Instant::now();
        while !self.unread.contains(text) {
            let left = Timespec::try_from(TIMEOUT.saturating_sub(started.elapsed())).unwrap();
            let is_ready = poll(&mut [PollFd::new(&self.keyboard, PollFlags::IN)], Some(&left)) == Ok(1);
            let mut bytes = [0; 4096];
            let count = if is_ready { self.keyboard.read(&mut bytes).unwrap_or(0) } else { 0 };
            assert!(count > 0 && started.elapsed() < TIMEOUT, "expected {text:?} in:\n{:.4000}", self.unread);
            self.unread.push_str(&String::from_utf8_lossy(&bytes[..count]));
        }
        let (before, after) = self.unread.split_once(text).unwrap();
        let before = before.to_owned();
        self.unread = after.to_owned();
        before
    }

    /// Types keys that end an input, and returns the output until the editor reads again.
    #[track_caller]
    fn enter(&mut self, keys: &str) -> String {
        self.send(keys).expect(EDITING)
    }

    /// Repeats an input with a Tab until its output has `text`, because Tab does not wait for a slow server.
    #[track_caller]
    fn complete(&mut self, keys: &str, text: &str) {
        wait_until(text, || self.enter(keys).contains(text));
    }
}

fn editor(server: &TestServer, line: &str) -> Terminal {
    let mut terminal = Terminal::open(server, line, |command| command);
    terminal.expect(EDITING);
    terminal
}

fn wait_for_running_queries(server: &TestServer, count: u64) {
    let running = || server.metric(r#"loghold_queries_in_progress{state="running"}"#);
    wait_until(&format!("{count} queries run"), || running() == Some(count));
}

#[test]
fn the_prompt_has_several_lines_completion_and_history() {
    let mut server = TestServer::stopped();
    server.write("tokens", "token-of-the-admin\ntoken-of-the-reader read=orders\n");
    server.write("reader", "token-of-the-reader");
    server.restart("--http-token tokens");
    let mut terminal = editor(&server, "query --token-file reader");
    for stream in ["orders", "orders_secret"] {
        server.post(stream, r#"{"customer":{"city":"Oslo"}}"#).token("token-of-the-admin").expect(201);
    }
    terminal.complete("FROM ord\t SELECT customer.ci\t;\r", "Oslo");
    assert_contains(terminal.enter("\\d orders\r"), "STRUCT(city VARCHAR)");
    let output = terminal.enter("\\d nope\r");
    assert!(output.contains("error: ") && !output.contains("(line "), "{output}");
    assert_contains(terminal.enter("SELECT length('a\tb') * 1111;\r"), "3333");

    let output =
        terminal.enter("\x1b[200~.mode csv\rSELECT 6 * 7, ';';\rSELECT nope;\rSELECT 7 * 1111;\x1b[201~\r");
    assert_contains(&output, "42,\";\"");
    assert_contains(&output, "error: there is no column nope");
    assert!(!output.contains("7777"), "{output}");
    // Without bracketed paste, each line is an input of its own.
    assert_contains(terminal.enter("SELECT 8 * 1111;\rSELECT 9 * 1111;\r"), "8888");
    assert_contains(terminal.expect(EDITING), "9999");

    terminal.enter(&format!("SELECT 'abandoned\r{CTRL_C}"));
    assert_contains(terminal.enter("SELECT 5\r* 1111;\r"), "5555");
    terminal.send(CTRL_D);
    terminal.process.exit(0);

    let mut terminal = editor(&server, "query --token-file reader");
    assert_contains(terminal.enter(&format!("{UP}\r")), "5555");
    let mut private = editor(&server, "query --token-file reader --no-history");
    private.send("SELECT 'private'; exit\r").expect("time:");
    private.process.exit(0);
    assert!(server.read(HISTORY).ends_with("\"SELECT 5\\n* 1111;\"\n"), "{}", server.read(HISTORY));

    let mut refused = Terminal::open(&server, "query", |command| command);
    refused.expect("needs a valid token");
    refused.process.exit(1);
}

#[test]
fn ctrl_c_ends_the_query_on_the_server_and_the_prompt_continues() {
    let mut server = TestServer::start("");
    // The history cannot be saved below a file.
    server.write("home", "");
    let mut terminal = Terminal::open(&server, "query", |command| command);
    assert_contains(terminal.expect(EDITING), "cannot save the history");

    wait_for_running_queries(&server, 0);
    terminal.send(&format!("{ENDLESS}; SELECT 7 * 1111;\rSELECT 8 * 1111;\r"));
    wait_for_running_queries(&server, 1);
    let output = terminal.enter(CTRL_C);
    assert_contains(&output, "the query was cancelled");
    wait_for_running_queries(&server, 0);
    wait_until("the query counts as left", || {
        server.metric(r#"loghold_queries_total{outcome="left"}"#) == Some(1)
    });
    let output = output + &terminal.enter("SELECT 6 * 7;\r");
    assert!(output.contains("42") && !output.contains("7777") && !output.contains("8888"), "{output}");

    terminal.send("SELECT repeat('x', 50) FROM range(1000000000000);\r").expect("xxxxx");
    assert_contains(terminal.enter(CTRL_C), "the query was cancelled");

    server.kill();
    terminal.send("SELECT 1;\r").expect("retrying");
    assert_contains(terminal.enter(CTRL_C), "the query was cancelled");
    terminal.send("\\q\r");
    terminal.process.exit(0);
}

#[test]
fn sigterm_restores_the_terminal() {
    let server = TestServer::start("");
    let mut terminal = editor(&server, "query");
    let echoes = |keyboard: &PtyMaster| tcgetattr(keyboard).unwrap().local_modes.contains(LocalModes::ECHO);
    assert!(!echoes(&terminal.keyboard));
    terminal.expect(PROMPT);
    // The prompt leads the terminal's foreground group.
    let prompt = tcgetpgrp(&terminal.keyboard).unwrap();
    kill_process(prompt, Signal::TERM).unwrap();
    terminal.expect("\x1b[?2004l");
    assert!(echoes(&terminal.keyboard));
    wait_until("the prompt has ended", || tcgetpgrp(&terminal.keyboard) != Ok(prompt));
}

#[test]
fn a_redirected_stdout_gets_only_results_and_a_dumb_terminal_no_escapes() {
    let server = TestServer::start("");
    let mut terminal = Terminal::open(&server, "query -o csv", |command| command.stdout(Stdio::piped()));
    terminal.expect(PROMPT);
    terminal.send("SELECT 'abandoned\r").expect("...> ");
    terminal.send(CTRL_C).expect(PROMPT);
    terminal.send("SELECT 6\r* 7 AS n;\r").expect(PROMPT);
    terminal.send(CTRL_D);
    assert_eq!(terminal.process.exit(0).stdout, "n\n42\n");

    let mut terminal = Terminal::open(&server, "query", |command| command.env("TERM", "dumb"));
    let output = terminal.expect(PROMPT) + &terminal.send("SELECT 6 * 7;\r").expect(PROMPT);
    assert!(output.contains("42") && !output.contains('\x1b'), "{output:?}");
}

#[test]
fn on_a_terminal_serve_names_its_addresses_as_the_readme_shows() {
    let server = TestServer::stopped();
    let printed =
        Terminal::open(&server, "serve data --s3 0 --http 0 --kafka 0", |command| command).expect("note: ");
    let without_ports = |text: &str| -> Vec<String> {
        text.lines().filter_map(|line| Some(line.rsplit_once(':')?.0.to_owned())).take(3).collect()
    };
    let (_, shown) = include_str!("../../../../README.md").split_once("```text\n").unwrap();
    assert_eq!(without_ports(&printed), without_ports(shown));
}
