//! Tests times in the `log` commands: in the user's zone, and in the format of `date`. Also tests time
//! limits.

use std::time::{Duration, SystemTime};

use chrono::{DateTime, FixedOffset};
use host::Clock;

use crate::logs::{filled, log};

const HOUR: Duration = Duration::from_hours(1);

/// Returns the time as clocks show it that are this many hours ahead of UTC.
fn shown(time: SystemTime, hours: i32, form: &str) -> String {
    let zone = FixedOffset::east_opt(hours * 3600).unwrap();
    DateTime::<chrono::Utc>::from(time).with_timezone(&zone).format(form).to_string()
}

#[test]
fn a_time_without_a_zone_is_the_users_own() {
    let program = filled();
    let now = Clock::system().wall();
    for (zone, hours) in [("JST-9", 9), ("EST5", -5), ("UTC0", 0)] {
        for form in ["%F %T", "%FT%T", "%F %H:%M"] {
            let ids = |option, time| {
                let typed = shown(time, hours, form);
                program.run_in_zone(&["log", "--log", "log", "read", "--ids", option, &typed], zone).stdout
            };
            assert_eq!(ids("--since", now - HOUR), "1\n2\n3\n", "{zone} {form}");
            assert_eq!(ids("--since", now + HOUR), "", "{zone} {form}");
            assert_eq!(ids("--until", now - HOUR), "", "{zone} {form}");
            assert_eq!(ids("--until", now + HOUR), "1\n2\n3\n", "{zone} {form}");
        }
    }
    let told = program.run_in_zone(&["log", "--log", "log", "read", "--since", "2100-01-01"], "JST-9");
    assert!(told.code == 3 && told.stderr.contains("since 2099-12-31T15:00:00"), "{told:?}");
}

#[test]
fn clocks_that_are_put_forward_and_back_leave_no_time_without_a_meaning() {
    let program = filled();
    let zone = "CET-1CEST,M3.5.0,M10.5.0/3";
    let meant = |typed: &str| {
        let run = program.run_in_zone(&["log", "--log", "log", "read", "--since", typed], zone);
        run.stderr.split_once("since ").unwrap().1.get(..16).unwrap().to_string()
    };
    assert_eq!(meant("2100-01-01 12:00"), "2100-01-01T11:00");
    assert_eq!(meant("2100-07-01 12:00"), "2100-07-01T10:00");
    // On the first day there is no half past two, and on the second day there are two.
    assert_eq!(meant("2100-03-28 02:30"), "2100-03-28T01:30");
    assert_eq!(meant("2100-10-31 02:30"), "2100-10-31T00:30");
    assert_eq!(meant("2100-10-31 03:00"), "2100-10-31T02:00");
}

#[test]
fn what_date_prints_says_which_time_it_is_wherever_the_user_is() {
    let program = filled();
    let now = Clock::system().wall();
    for form in ["%s", "@%s", "%s.%f", "%FT%T%:z", "%F %T%:z", "%FT%T,%f%:z", "%a, %d %b %Y %T %z"] {
        for (time, ids) in [(now - HOUR, "1\n2\n3\n"), (now + HOUR, "")] {
            let typed = shown(time, 2, form);
            let words = ["log", "--log", "log", "read", "--ids", "--since", &typed];
            assert_eq!(program.run_in_zone(&words, "JST-9").stdout, ids, "{typed}");
        }
    }
}

#[test]
fn an_end_in_time_is_not_in_the_range_so_that_two_ranges_share_no_record() {
    let program = filled();
    let time = log(&program, &["read", "3", "-o", "json"], "").json()[0]["appended_at"]
        .as_str()
        .unwrap()
        .to_string();
    let ids = |words: &[&str]| log(&program, &[&["read", "--ids"], words].concat(), "").stdout;
    let before = ids(&["--until", &time]);
    let from = ids(&["--since", &time]);
    assert_eq!(format!("{before}{from}"), "1\n2\n3\n");
    assert!(from.ends_with("3\n"), "{from}");
    assert_eq!(ids(&["--since", "1h", "--until", "2100-01-01", "--last", "1"]), "3\n");
    assert_eq!(ids(&["--until", "2100-01-01", "--last", "2", "--reverse"]), "3\n2\n");
    assert_eq!(ids(&["--until", "2100-01-01", "--type", "7"]), "1\n2\n3\n");
    let reversed = log(&program, &["read", "--since", "1h", "--until", "2h"], "");
    assert!(reversed.code == 2 && reversed.stderr.contains("the time range from"), "{reversed:?}");
    assert_eq!(log(&program, &["read", "--until", "2001-01-01"], "").code, 3);
}

#[test]
fn a_tail_begins_with_the_first_record_of_a_time() {
    let program = filled();
    assert_eq!(log(&program, &["tail", "--since", "1h", "--ids"], "").stdout, "1\n2\n3\n");
    let later = log(&program, &["tail", "--since", "2100-01-01", "--ids"], "");
    assert_eq!((later.code, later.stdout.as_str()), (0, ""), "{later:?}");
}
