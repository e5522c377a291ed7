//! Tests `--header-file` with the chunk commands and `serve`, against an origin that requires a token.

use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};

use crate::program::{Program, Run, Served, descriptor, ended, finish, send_signal};

const GET: [&str; 4] = ["chunk", "get", "chunks.json", "--allow-private"];
const FILE: [&str; 2] = ["--header-file", "headers"];

/// A server that is killed when the test ends.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _may_have_ended = self.0.kill().and_then(|()| self.0.wait());
    }
}

impl Server {
    fn start(program: &Program) -> Server {
        let mut command = program.command(&["serve", "--config", "loghold.toml"]);
        let mut server = Server(command.stdin(Stdio::null()).spawn().unwrap());
        let mut line = String::new();
        BufReader::new(server.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        assert!(!line.is_empty(), "the server has not printed its address");
        server
    }
}

/// Returns an origin with the file `one`, and a program whose `chunks.json` names it.
fn private_source(token: &str) -> (Served, Program) {
    let served = Served::start(&[("one", 5)]);
    served.origin.require_authorization(token);
    let program = Program::new();
    program.write("chunks.json", descriptor(1, 0, 10, &served.url("one")));
    (served, program)
}

fn write_token(program: &Program, file: &str, served: &Served, token: &str) {
    program.write(file, format!("\u{feff}# test\r\n[{}]\r\nAuthorization: {token}\r\n", served.url("")));
}

/// Waits until a line of the child's stderr contains `text`.
fn wait_for_message(child: &mut Child, text: &str) {
    let lines = BufReader::new(child.stderr.as_mut().unwrap()).lines();
    assert!(lines.map(Result::unwrap).any(|line| line.contains(text)), "no message with {text:?}");
}

fn assert_secret_is_hidden(run: &Run) {
    assert!(!format!("{run:?}").contains("hunter"), "{run:?}");
}

#[test]
fn import_and_get_send_the_headers_of_the_option_or_the_variable() {
    let served = Served::start(&[("0000000000/0000000000-0000000009-8304ceb8/blocks.parquet", 7)]);
    served.origin.require_authorization("hunter2");
    let program = Program::new();
    write_token(&program, "headers", &served, "hunter2");

    let import = ["chunk", "import", &served.url(""), "--dataset", "trial", "--allow-private"];
    let imported = program.run(&[&import[..], &FILE].concat());
    assert_eq!(imported.code, 0, "{imported:?}");
    assert_secret_is_hidden(&imported);

    program.write("chunks.json", &imported.stdout);
    let got = finish(program.command(&GET).arg("-v").env("LOGHOLD_HEADER_FILE", "headers"), "");
    assert_eq!(got.code, 0, "{got:?}");
    assert_secret_is_hidden(&got);
}

#[test]
fn a_running_get_keeps_its_headers_while_the_file_is_empty_and_then_takes_the_renewed_token() {
    let (served, program) = private_source("hunter2");
    write_token(&program, "headers", &served, "hunter1");
    let mut child = program.start(&[&GET[..], &FILE].concat());
    served.runtime.block_on(served.origin.wait_for_requests(1));

    program.write("headers", "");
    wait_for_message(&mut child, "the request headers are unchanged");
    write_token(&program, "headers", &served, "hunter2");
    let run = ended(child);
    assert_eq!(run.code, 0, "{run:?}");
    assert_secret_is_hidden(&run);
    assert!(served.origin.log().iter().all(|entry| entry.header("authorization").is_some()));
}

#[test]
fn a_bad_header_file_is_reported_without_its_content() {
    let (served, program) = private_source("hunter2");
    program.write("headers", format!("[{}]\nAuthorization hunter2\n", served.url("")));
    for (file, code, expected) in [
        ("headers", 2, "headers: line 2: expected `Name: value`"),
        ("-", 2, "regular file"),
        ("Authorization: hunter2", 3, "expects a file name"),
    ] {
        let run = program.run(&[&GET[..], &["--header-file", file]].concat());
        assert!(run.code == code && run.stderr.contains(expected), "{run:?}");
        assert_secret_is_hidden(&run);
    }
    assert!(served.origin.log().is_empty());
}

#[test]
fn headers_are_not_sent_through_a_proxy_that_could_read_them() {
    let proxy = Served::start(&[("one", 5)]);
    let program = Program::new();
    program.write("chunks.json", descriptor(1, 0, 10, "http://data.example/one"));
    program.write("headers", "[http://data.example]\nAuthorization: hunter2");

    let mut command = program.command(&[&GET[..], &FILE].concat());
    let run = finish(command.env("HTTP_PROXY", proxy.url("")).env("NO_PROXY", "other.example"), "");
    assert!(run.code == 6 && run.stderr.contains("NO_PROXY"), "{run:?}");
    assert!(proxy.origin.log().is_empty());
}

#[test]
fn a_server_rereads_its_header_file_and_takes_another_one_on_a_reload() {
    let (served, program) = private_source("hunter3");
    let configure = |file: &str| {
        let ports = "s3 = '127.0.0.1:0'\nhttp = '127.0.0.1:0'";
        program.write("loghold.toml", format!("{ports}\nallow-private = true\nheader-file = '{file}'"));
    };
    let wait_for_token = |token: &str| {
        let origin = &served.origin;
        served
            .runtime
            .block_on(origin.wait_for_request(|entry| entry.header("authorization") == Some(token)));
    };
    configure("served");
    write_token(&program, "served", &served, "hunter1");
    let daemon = Server::start(&program);
    let get = program.start(&[&GET[..], &FILE].concat());
    wait_for_token("hunter1");

    write_token(&program, "served", &served, "hunter2");
    wait_for_token("hunter2");

    write_token(&program, "other", &served, "hunter3");
    configure("other");
    send_signal(&daemon.0, "HUP");
    let run = ended(get);
    assert!(run.code == 0 && run.stderr.contains("--header-file has no effect"), "{run:?}");

    for command in [&["debug", "bundle"][..], &["config", "show", "--config", "loghold.toml"]] {
        let run = program.run(command);
        assert_eq!(run.code, 0, "{run:?}");
        assert_secret_is_hidden(&run);
    }
}
