//! Tests `loghold log trim` and `truncate`: by number, by age, by size, and by the positions of consumers.

use crate::logs::{filled, log};
use crate::program::{Program, Run};

/// Returns a log with ten records. Only the first three are of type 7.
fn with_ten() -> Program {
    let program = filled();
    assert_eq!(log(&program, &["append"], "4\n5\n6\n7\n8\n9\n10\n").code, 0);
    program
}

fn trim(program: &Program, words: &[&str]) -> Run {
    log(program, &[&["trim", "-o", "json"], words].concat(), "")
}

fn first(run: &Run) -> Option<u64> {
    assert_eq!(run.code, 0, "{run:?}");
    run.json()["first"].as_u64()
}

#[test]
fn a_trim_keeps_so_many_records_or_those_that_are_young_enough() {
    let program = with_ten();
    assert_eq!(first(&trim(&program, &["--keep-records", "8"])), Some(3));
    assert_eq!(first(&trim(&program, &["--keep-records", "8", "--before", "5"])), Some(5));
    assert_eq!(first(&trim(&program, &["--older-than", "1d"])), Some(5));
    assert_eq!(first(&trim(&program, &["--keep-bytes", "1GiB"])), Some(5));
    let all = trim(&program, &["--older-than", "0s"]);
    assert_eq!((first(&all), all.json()["records_removed"].as_u64()), (None, Some(6)));
    assert_eq!(log(&program, &["append"], "more\n").stdout, "11\n");
}

#[test]
fn a_trim_by_size_lets_the_oldest_files_go() {
    let program = Program::new();
    assert_eq!(log(&program, &["init", "--max-size-data-file", "65536"], "").code, 0);
    for _ in 0..8 {
        assert_eq!(log(&program, &["append"], &"x".repeat(60_000)).code, 0);
    }
    let kept = first(&trim(&program, &["--keep-bytes", "128KiB"])).unwrap();
    assert!((5..=8).contains(&kept), "{kept}");
}

#[test]
fn what_all_consumers_have_seen_goes_and_nothing_else() {
    let program = with_ten();
    let nobody = trim(&program, &["--seen-by-all"]);
    assert!(nobody.code == 3 && nobody.stderr.contains("no consumers"), "{nobody:?}");
    for (name, id) in [("sealer", "4"), ("search", "6")] {
        assert_eq!(log(&program, &["commit", name, id], "").code, 0);
    }
    let refused = trim(&program, &["--keep-records", "1"]);
    assert!(refused.code == 1 && refused.stderr.contains("sealer (at 4)"), "{refused:?}");
    assert_eq!(first(&trim(&program, &["--seen-by-all", "--keep-records", "8"])), Some(3));
    assert_eq!(first(&trim(&program, &["--seen-by-all", "--keep-records", "1"])), Some(5));
    assert_eq!(log(&program, &["commit", "sealer", "10"], "").code, 0);
    assert_eq!(first(&trim(&program, &["--seen-by-all"])), Some(7));
    assert_eq!(first(&trim(&program, &["--keep-records", "1", "--force"])), Some(10));
    // A consumer before the first record does not block a trim that removes nothing.
    assert_eq!(trim(&program, &["--keep-records", "100"]).json()["records_removed"], 0);
    assert_eq!(first(&trim(&program, &["--before", "11", "--force"])), None);
    assert_eq!(trim(&program, &["--keep-records", "100"]).json()["records_removed"], 0);
}

#[test]
fn a_dry_run_says_what_a_trim_would_leave_and_removes_nothing() {
    let program = with_ten();
    let dry = trim(&program, &["--keep-records", "2", "--dry-run"]);
    assert!(first(&dry) == Some(9) && dry.stderr.contains("nothing was removed"), "{dry:?}");
    assert_eq!(log(&program, &["read", "--ids"], "").stdout.lines().count(), 10);
    assert_eq!(trim(&program, &["--before", "12", "--dry-run"]).code, 3);
    assert_eq!(trim(&program, &["--keep-records", "2"]).json(), dry.json());
}

#[test]
fn everything_can_be_rolled_back_also_behind_a_trim_and_ids_go_on() {
    let program = with_ten();
    assert_eq!(first(&trim(&program, &["--before", "4"])), Some(4));
    let below = log(&program, &["truncate", "--after", "2"], "");
    assert!(below.code == 3 && below.stderr.contains("--after 0"), "{below:?}");
    let all = log(&program, &["truncate", "--after", "0", "-o", "json"], "");
    assert_eq!(all.code, 0, "{all:?}");
    assert_eq!(all.json(), serde_json::json!({"first": null, "last": null, "records_removed": 7}));
    assert_eq!(log(&program, &["append"], "new\n").stdout, "4\n");
    assert_eq!(log(&program, &["read", "-o", "raw"], "").stdout, "new\n");
}

#[test]
fn a_dry_run_in_format_1_says_that_more_may_stay() {
    let program = Program::new();
    assert_eq!(log(&program, &["append", "--create", "--format-version", "1"], "1\n2\n3\n").code, 0);
    let dry = trim(&program, &["--keep-records", "1", "--dry-run"]);
    assert!(dry.code == 0 && dry.stderr.contains("whole directories only"), "{dry:?}");
    let aged = trim(&program, &["--older-than", "1d"]);
    assert!(aged.code == 2 && aged.stderr.contains("format 2"), "{aged:?}");
}

/// Returns 3 MB in 300 lines.
fn long_lines() -> String {
    format!("{}\n", "x".repeat(9_999)).repeat(300)
}

#[test]
fn an_append_stops_at_its_size_limit_until_the_slowest_consumer_is_gone() {
    let program = with_ten();
    assert_eq!(log(&program, &["commit", "slow", "1"], "").code, 0);
    assert_eq!(log(&program, &["commit", "fast", "10"], "").code, 0);
    let full = log(&program, &["append", "--size-max", "1MiB"], &long_lines());
    assert!(full.code == 7 && full.stderr.contains("the consumer slow has not"), "{full:?}");
    assert!(full.stderr.contains("`loghold log consumers rm NAME`"), "{full:?}");

    let last = full.stdout.lines().last().unwrap();
    assert_eq!(log(&program, &["commit", "fast", last], "").code, 0);
    assert_eq!(log(&program, &["consumers", "rm", "slow"], "").code, 0);
    let next = log(&program, &["append", "--size-max", "1MiB"], &long_lines()[..100_000]);
    assert_eq!(next.code, 0, "{next:?}");
    assert_eq!(next.stdout.lines().next().unwrap(), (last.parse::<u64>().unwrap() + 1).to_string());
}

#[test]
fn an_append_that_drops_the_oldest_records_says_how_many() {
    let program = with_ten();
    let run = log(
        &program,
        &["append", "--quiet", "--size-max", "1MiB", "--at-limit", "drop-oldest"],
        &long_lines(),
    );
    assert_eq!((run.code, run.stdout.lines().count()), (0, 300), "{run:?}");
    let dropped = first(&trim(&program, &["--before", "1"])).unwrap() - 1;
    assert!(run.stderr.contains(&format!("and {dropped} that no consumer had read")), "{run:?}");
}
