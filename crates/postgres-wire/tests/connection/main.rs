//! Drives connections as a client and a server would.

mod arbitrary;
mod driver;
mod limits;
mod startup;

use std::time::Duration;

use driver::{Driver, context, encode, error, message};
use proptest::prelude::*;

impl Driver {
    /// Sends a line of `transcripts.txt`, and returns the response in its notation.
    fn exchange(&mut self, messages: &str) -> String {
        self.send(&messages.split(" | ").flat_map(encode).collect::<Vec<u8>>()).join(" ")
    }

    fn take_log(&mut self) -> String {
        std::mem::take(&mut self.log).join(" ")
    }
}

#[test]
fn responses_equal_those_of_postgresql_however_the_result_is_cut() {
    let lines = include_str!("transcripts.txt").lines();
    for piece_bytes in [1, 13, usize::MAX] {
        let mut driver = Driver::logged_in();
        let mut response = String::new();
        for (index, line) in lines.clone().enumerate() {
            match line.split_at_checked(1) {
                Some((">", messages)) => {
                    driver.piece_bytes = piece_bytes;
                    response = driver.exchange(messages.trim_start());
                }
                Some(("<", expected)) => assert_eq!(response, expected.trim_start(), "line {}", index + 1),
                _ => driver = Driver::logged_in(),
            }
        }
    }
}

#[test]
fn a_statement_that_is_parsed_and_executed_at_once_costs_one_run() {
    let mut driver = Driver::logged_in();
    for messages in ["P - SELECT 1 | B - - | DP - | E - 0 | S", "P a SELECT 1 | B - a | E - 1 | S"] {
        driver.exchange(messages);
        assert_eq!(driver.take_log(), "Execute Drop");
    }
    for messages in ["P - SELECT 1 | S", "P - SELECT 1 | DS - | S"] {
        driver.exchange(messages);
        assert_eq!(driver.take_log(), "Describe Drop");
    }
}

#[test]
fn a_half_read_result_is_suspended_until_its_portal_is_executed_or_dropped() {
    let mut driver = Driver::logged_in();
    driver.piece_bytes = 1;
    driver.exchange("Q BEGIN | P - SELECT generate_series(1,9) | B a - | E a 2 | S | Q SELECT 1");
    assert_eq!(driver.take_log(), "Execute Suspend Execute Drop");
    assert_eq!(driver.exchange("E a 2 | S"), "D(3) D(4) s Z(T)");
    assert_eq!(driver.take_log(), "Resume Suspend");
    driver.exchange("Q COMMIT");
    assert_eq!(driver.take_log(), "Abandon");
}

#[test]
fn each_fetch_resumes_a_result_and_a_discarded_one_fails_alone() {
    let mut driver = Driver::logged_in();
    driver.exchange("Q BEGIN | P - SELECT generate_series(1,9) | B a - | E a 2 | S");
    assert_eq!(driver.exchange("E a 2 | S"), "D(3) D(4) s Z(T)");
    assert_eq!(driver.take_log(), "Execute Suspend Resume Suspend");
    assert!(driver.connection.suspended_bytes() > 0);
    driver.connection.discard_suspended(&error("53200"));
    assert_eq!(driver.connection.suspended_bytes(), 0);
    assert_eq!(driver.exchange("E a 2 | S"), "E(53200) Z(E)");
    assert_eq!(driver.take_log(), "Abandon");
    assert_eq!(driver.exchange("Q ROLLBACK"), "C(ROLLBACK) Z(I)");
}

#[test]
fn an_error_in_the_middle_of_a_row_follows_the_last_whole_row() {
    let mut driver = Driver::logged_in();
    assert_eq!(driver.exchange("Q SELECT generate_series(1,3) torn"), "T(n:23) D(1) D(2) E(53200) Z(I)");
    assert_eq!(driver.exchange("Q SELECT garbled"), "T(n:23) E(XX000) Z(I)");
    assert_eq!(driver.take_log(), "Execute Drop Execute Abandon");
}

#[test]
fn a_statement_that_fails_on_its_values_stays_prepared() {
    let mut driver = Driver::logged_in();
    assert_eq!(
        driver.exchange("P a SELECT 1/0 | B - a | E - 0 | S | DS a | S"),
        "1 2 E(22012) Z(I) t T(n:23) Z(I)"
    );
}

#[test]
fn a_changed_column_type_fails_once_the_client_was_told_the_old_one() {
    const STALE: &str = "2 E(0A000,RevalidateCachedQuery) Z(I)";
    let mut driver = Driver::logged_in();
    driver.exchange("P a SELECT 1 | DS a | P b SELECT 1 | B - b | DP - | E - 0 | P c SELECT 1 | S");
    driver.exchange("P _pg3_0 SELECT 1 | B - _pg3_0 | DP - | E - 0 | S");
    driver.column_type = 20;
    for statement in ["a", "b"] {
        assert_eq!(driver.exchange(&format!("B - {statement} | E - 0 | S")), STALE);
        assert_eq!(driver.exchange(&format!("B - {statement} | DP - | E - 0 | S")), STALE);
    }
    assert_eq!(driver.exchange("B - _pg3_0 | E - 0 | S"), STALE);
    assert_eq!(driver.exchange("B - _pg3_0 | DP - | E - 0 | S"), "2 T(n:20) D(1) C(SELECT 1) Z(I)");
    assert_eq!(driver.exchange("B - c | E - 0 | S"), "2 D(1) C(SELECT 1) Z(I)");

    driver.exchange("B - c | DS c | H");
    driver.column_type = 23;
    assert_eq!(driver.exchange("E - 0 | S"), "E(0A000,RevalidateCachedQuery) Z(I)");
}

#[test]
fn the_engine_gets_the_described_parameter_types_and_the_current_settings() {
    let mut driver = Driver::logged_in();
    driver.exchange("Q SET TIME ZONE 'GMT-05:30'; SET statement_timeout = '2s'; SET My.Name = 'x'");
    driver.exchange("P a /* a */ SELECT $1; | DS a | S | B - a 5 | E - 0 | S");
    let (query, timeout) = driver.queries.pop().unwrap();
    let request = context(&query);
    assert_eq!((query.sql.as_str(), timeout), ("SELECT $1", Some(Duration::from_secs(2))));
    assert_eq!(request.parameter_types, [23]);
    let session = &request.session;
    assert_eq!((&*session.user, &*session.database, &*session.time_zone), ("anyone", "anyone", "+05:30"));
    for (name, value) in [("TimeZone", "GMT-05:30"), ("my.name", "x"), ("transaction_read_only", "on")] {
        assert!(session.settings.contains(&(name.to_owned(), value.to_owned())), "{name}");
    }
}

#[test]
fn a_setting_that_would_be_ignored_is_rejected() {
    let mut driver = Driver::logged_in();
    for assignment in [
        "NAMES 'LATIN1'",
        "array_nulls = off",
        "transform_null_equals = on",
        "ROLE admin",
        "SESSION AUTHORIZATION admin",
        "TRANSACTION SNAPSHOT '1'",
    ] {
        assert_eq!(driver.exchange(&format!("Q SET {assignment}")), "E(0A000) Z(I)", "{assignment}");
    }
}

#[test]
fn a_backslash_is_rejected_while_it_would_be_an_escape() {
    let mut driver = Driver::logged_in();
    driver.exchange("Q SET standard_conforming_strings = off");
    assert_eq!(driver.exchange(r"Q SELECT 'a\n' | P - SELECT 'a\n' | S"), "E(0A000) Z(I) E(0A000) Z(I)");
    assert_eq!(driver.exchange("Q SELECT 'a'"), "T(n:23) D(1) C(SELECT 1) Z(I)");
}

#[test]
fn a_cursor_starts_again_in_the_formats_of_its_first_fetch_and_then_keeps_them() {
    const DECLARE: &str = "Q DECLARE c CURSOR WITH HOLD FOR SELECT generate_series(1,9)";
    const BINARY_FETCH: &str = "P - FETCH c | XB 00 00 00 00 00 00 00 01 00 01 | DP - | E - 0 | S";
    let mut driver = Driver::logged_in();
    driver.exchange(DECLARE);
    driver.exchange("Q SET TIME ZONE 5");
    assert_eq!(driver.exchange(BINARY_FETCH), "1 2 T(n:23:binary) D(1) C(FETCH 1) Z(I)");
    assert_eq!(driver.exchange(BINARY_FETCH), "1 2 T(n:23:binary) D(2) C(FETCH 1) Z(I)");
    let [(declared, _), (restarted, _)] = driver.queries.as_slice() else { panic!("{:?}", driver.queries) };
    assert_eq!((&restarted.sql, &*context(restarted).session.time_zone), (&declared.sql, "UTC"));
    assert_eq!(driver.exchange("Q FETCH c"), "E(0A000) Z(I)");

    driver.exchange(&format!("Q CLOSE c | {DECLARE}"));
    driver.column_type = 20;
    assert_eq!(driver.exchange(BINARY_FETCH), "1 2 T(n:23:binary) E(0A000) Z(I)");
}

#[test]
fn a_cursor_is_not_fetched_while_a_format_differs_from_that_of_its_rows() {
    let mut driver = Driver::logged_in();
    driver.exchange("Q DECLARE c CURSOR WITH HOLD FOR SELECT 1; SET bytea_output = escape");
    assert_eq!(driver.exchange("Q FETCH c"), "E(0A000) Z(I)");
    assert_eq!(driver.exchange("Q RESET ALL; FETCH c"), "C(RESET) T(n:23) D(1) C(FETCH 1) Z(I)");
}

#[test]
fn a_prepared_fetch_fails_on_a_cursor_with_other_columns_and_leaves_it_intact() {
    let mut driver = Driver::logged_in();
    driver.exchange("Q DECLARE c CURSOR WITH HOLD FOR SELECT 1 | P f FETCH c | DS f | S");
    driver.column_type = 20;
    driver.exchange("Q CLOSE c; DECLARE c CURSOR WITH HOLD FOR SELECT 1");
    assert_eq!(driver.exchange("B - f | E - 0 | S"), "2 E(0A000,RevalidateCachedQuery) Z(I)");
    assert_eq!(driver.exchange("Q FETCH c"), "T(n:20) D(1) C(FETCH 1) Z(I)");
}

#[test]
fn cursors_count_as_portals_and_a_rollback_to_a_savepoint_frees_them() {
    let mut driver = Driver::logged_in();
    driver.exchange("Q BEGIN; SAVEPOINT s");
    let declare = |number: usize| format!("Q DECLARE c{number} CURSOR FOR SELECT generate_series(1,9)");
    for number in 0..64 {
        assert_eq!(driver.exchange(&declare(number)), "C(DECLARE CURSOR) Z(T)");
    }
    assert_eq!(driver.exchange(&declare(64)), "E(54000) Z(E)");
    driver.exchange("Q ROLLBACK TO s");
    assert!(driver.results.is_empty());
}

#[test]
fn a_stricter_isolation_level_gets_a_warning_and_is_not_claimed() {
    let mut driver = Driver::logged_in();
    assert_eq!(
        driver.exchange("Q BEGIN ISOLATION LEVEL REPEATABLE READ; SHOW transaction_isolation"),
        "N(01000) C(BEGIN) T(transaction_isolation:25) D(read committed) C(SHOW) Z(T)"
    );
}

#[test]
fn other_statements_go_to_the_engine() {
    let mut driver = Driver::logged_in();
    driver.exchange("Q SHOW TABLES; LISTEN a; PREPARE a; \"begin\"; settle");
    assert_eq!(driver.queries.len(), 5);
}

#[test]
fn a_function_call_is_rejected_and_the_connection_goes_on() {
    let mut driver = Driver::logged_in();
    assert_eq!(driver.exchange("XF 00 00 00 01 00 00 00 00 00 00 | Q ;"), "E(0A000) Z(I) I Z(I)");
}

#[test]
fn a_negative_length_other_than_that_of_null_is_rejected() {
    let mut driver = Driver::logged_in();
    driver.exchange("P - SELECT $1 | S");
    let bind = |length: i32| message(b'B', &[b"\0\0\0\0\0\x01", &length.to_be_bytes(), b"\0\0"]);
    assert_eq!(driver.send(&[bind(-1), bind(-2)].concat()), ["2", "E(08P01)"]);
}

#[test]
fn the_driver_can_end_a_connection_with_an_error() {
    let mut driver = Driver::logged_in();
    driver.connection.terminate(error("57P01"));
    assert_eq!(driver.exchange("Q SELECT 1"), "E(FATAL,57P01)");
    assert_eq!(driver.take_log(), "Close");
}

proptest! {
    #[test]
    fn any_conversation_keeps_the_invariants(input in prop::collection::vec(any::<u8>(), 0..1500)) {
        arbitrary::converse(&input);
    }
}
