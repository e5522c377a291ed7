//! Tests how the program seals a log into chunks, and reads chunks and log as one sequence.

use std::io::{BufRead, BufReader};

use serde_json::Value;

use crate::program::{Program, Run, ended, names_in, remove_all, send_signal};

const PLAN: &str = r#"
numbering = "one-per-block"
finality = { lag = 0 }
[cut]
records = 10
[[table]]
file = "records.parquet"
columns = "raw"
"#;

/// Returns a log of 25 records, and a plan for chunks of ten.
fn with_a_plan() -> Program {
    let program = Program::new();
    let store = program.path("store");
    program
        .write("plan.toml", format!("dataset = \"trial\"\nstore = \"file://{}\"\n{PLAN}", store.display()));
    let lines = "a record\n".repeat(25);
    let run = program.run_with(&["log", "append", "--log", "log", "--create", "--type", "1", "-q"], &lines);
    assert_eq!(run.code, 0, "{run:?}");
    program
}

fn seal(program: &Program, arguments: &[&str]) -> Run {
    program.run(&[&["seal", "--log", "log", "--plan", "plan.toml"], arguments].concat())
}

fn blocks(run: &Run) -> Vec<u64> {
    run.json().as_array().unwrap().iter().filter_map(|line| line["block"].as_u64()).collect()
}

#[test]
fn sealed_chunks_are_one_document_or_one_table() {
    let program = with_a_plan();
    let table = seal(&program, &[]);
    assert_eq!(table.code, 0, "{table:?}");
    let lines: Vec<&str> = table.stdout.lines().collect();
    assert!(lines.len() == 3 && lines[0].starts_with("SEQUENCE"), "{table:?}");
    assert!(lines[1].starts_with("1 ") && lines[2].starts_with("2 "), "{table:?}");

    let program = with_a_plan();
    let sequences: Vec<Value> = seal(&program, &["-o", "json"])
        .json()
        .as_array()
        .unwrap()
        .iter()
        .map(|chunk| chunk["sequence"].clone())
        .collect();
    assert_eq!(sequences, [1, 2]);
    assert_eq!(
        seal(&program, &["-o", "json"]).json(),
        Value::Array(Vec::new()),
        "nothing is left to be sealed"
    );
}

#[test]
fn a_plan_is_read_with_the_log_of_the_environment() {
    let program = with_a_plan();
    assert_eq!(seal(&program, &[]).code, 0);
    let log = program.path("log");
    for (variable, expected) in [(None, 20), (Some(""), 20), (log.to_str(), 25)] {
        let read = program.run_in(&["read", "--plan", "plan.toml", "0..", "-o", "json"], variable);
        assert_eq!(blocks(&read), (0..expected).collect::<Vec<u64>>(), "{variable:?}: {read:?}");
        let found = program.run_in(&["find", "--plan", "plan.toml", "22", "-o", "json"], variable);
        assert_eq!(found.code, if expected > 22 { 0 } else { 3 }, "{variable:?}: {found:?}");
    }
    // If only the store is named, the log of the environment is ignored.
    let url = format!("file://{}", program.path("store").display());
    let alone = program.run_in(&["read", &url, "0..", "-o", "json"], log.to_str());
    assert_eq!(blocks(&alone).len(), 20, "{alone:?}");
}

#[test]
fn a_line_is_followed_with_the_log_of_the_environment_and_not_without_one() {
    let program = with_a_plan();
    let none = program.run(&["read", "--plan", "plan.toml", "0..", "--follow"]);
    assert_eq!((none.code, none.stdout.as_str()), (2, ""), "{none:?}");
    assert!(none.stderr.contains("LOGHOLD_LOG"), "{none:?}");
    let mut following = std::process::Command::new(env!("CARGO_BIN_EXE_loghold"))
        .args(["read", "--plan", "plan.toml", "0..", "--follow"])
        .current_dir(program.path(""))
        .env("LOGHOLD_LOG", program.path("log"))
        .stdout(std::process::Stdio::piped())
        .stderr(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    let lines = BufReader::new(following.stdout.as_mut().unwrap()).lines();
    assert_eq!(lines.map(Result::unwrap).filter(|line| line.contains("block")).take(25).count(), 25);
    send_signal(&following, "INT");
    assert_eq!(ended(following).code, 130);
    // The program must notice the closed pipe even if it has nothing to print.
    let words = ["read", "--plan", "plan.toml", "--log", "log", "30..", "--follow"];
    let mut unread = program.start(&words);
    drop(unread.stdout.take());
    assert_eq!(ended(unread).code, 141);
}

#[test]
fn what_is_missing_behind_a_plan_is_told_by_its_name() {
    let program = with_a_plan();
    for (command, word) in [("read", "RANGE"), ("find", "BLOCK")] {
        let run = program.run(&[command, "--plan", "plan.toml"]);
        assert_eq!(run.code, 2, "{run:?}");
        assert!(run.stderr.contains(&format!("{word} is missing")), "{run:?}");
        let nothing = program.run(&[command]);
        assert!(nothing.code == 2 && nothing.stderr.contains("name the store"), "{nothing:?}");
    }
}

#[test]
fn a_plan_that_is_none_is_not_printed_whole() {
    let program = with_a_plan();
    program.write("long.toml", "[".repeat(100_000));
    let run = program.run(&["seal", "--log", "log", "--plan", "long.toml"]);
    assert_eq!(run.code, 2, "{run:?}");
    assert!(run.stderr.contains("line 1") && run.stderr.len() < 1_000, "{} bytes", run.stderr.len());
}

#[test]
fn a_store_can_be_named_by_its_directory_and_any_other_name_is_no_store() {
    let program = Program::new();
    for arguments in [["store", "check", "sealed"], ["apply", "--from", "sealed"]] {
        let run = program.run(&arguments);
        assert_eq!(run.code, 2, "{run:?}");
        assert!(run.stderr.contains("no such directory") && run.stderr.contains("s3://"), "{run:?}");
    }
    program.write("sealed/notes", "");
    for name in ["sealed", "./sealed/", program.path("sealed").to_str().unwrap()] {
        let run = program.run(&["store", "check", name]);
        assert_eq!(run.code, 0, "{run:?}");
    }
    // There is no plan here.
    for arguments in
        [&["store", "check", "ftp://x/"][..], &["apply", "--from", "ftp://x/"], &["read", "ftp://x/", "0.."]]
    {
        let run = program.run(arguments);
        assert!(run.code == 2 && run.stderr.contains("error: the store: ftp://x/"), "{run:?}");
    }
    let program = with_a_plan();
    program.write("plan.toml", format!("dataset = \"trial\"\nstore = \"store\"\n{PLAN}"));
    let run = seal(&program, &[]);
    assert!(run.code == 2 && run.stderr.contains("file:// and its absolute path"), "{run:?}");
}

#[test]
fn the_example_of_a_plan_seals_a_log_and_why_makes_no_directory() {
    let program = Program::new();
    let example = program.run(&["seal", "--example"]);
    assert_eq!(example.code, 0, "{example:?}");
    let store = program.path("made");
    let line = format!("store = \"file://{}\"", store.display());
    let plan: Vec<&str> = example
        .stdout
        .lines()
        .map(|text| if text.starts_with("store = \"file:///") { line.as_str() } else { text })
        .collect();
    let plan = program.write("plan.toml", plan.join("\n").replace("\"1m\"", "\"0s\""));
    let log = program.path("log");
    let plan = plan.to_str().unwrap().to_owned();
    let log = log.to_str().unwrap();
    assert_eq!(program.run_with(&["log", "append", "--log", log, "--create"], "a\nb\n").code, 0);
    let why = program.run(&["seal", "--log", log, "--plan", &plan, "--why"]);
    assert!(why.code == 0 && why.stdout.contains("ready") && !store.exists(), "{why:?}");
    let sealed = program.run(&["seal", "--log", log, "--plan", &plan]);
    assert!(sealed.code == 0 && sealed.stdout.contains("0..=1"), "{sealed:?}");
}

#[test]
fn chunks_that_are_held_are_read_from_there() {
    let program = with_a_plan();
    assert_eq!(seal(&program, &[]).code, 0);
    let url = format!("file://{}", program.path("store").display());
    // `--data-dir` is meant for other commands. A hold that does not exist yet changes nothing.
    let before = program.run(&["read", &url, "0..20", "-o", "json", "--data-dir", "not/yet"]);
    assert_eq!((before.code, blocks(&before).len()), (0, 20), "{before:?}");
    assert_eq!(program.run(&["apply", "--from", &url]).code, 0);
    remove_all(&program.path("store/chunks"));
    let read = program.run(&["read", &url, "0..20", "-o", "json"]);
    assert_eq!((read.code, blocks(&read).len()), (0, 20), "{read:?}");
    let without = program.run(&["read", &url, "0..20", "-o", "json", "--data-dir", "store"]);
    assert!(without.code == 5 && without.stderr.contains("it is missing"), "{without:?}");
}

#[test]
fn what_is_printed_before_a_failure_is_a_whole_document() {
    let program = with_a_plan();
    assert_eq!(seal(&program, &[]).code, 0);
    let url = format!("file://{}", program.path("store").display());
    let chunks = program.path("store/chunks");
    let second = names_in(&chunks).into_iter().find(|name| name.to_string_lossy().starts_with("10-19-"));
    remove_all(&chunks.join(second.unwrap()));
    let read = program.run(&["read", &url, "0..20", "-o", "json"]);
    assert_eq!((read.code, blocks(&read)), (5, (0..10).collect()), "{read:?}");
    let applied = program.run(&["apply", "--from", &url, "--patience", "1s", "-o", "json"]);
    assert_eq!((applied.code, applied.json().as_array().map(Vec::len)), (4, Some(1)), "{applied:?}");
}
