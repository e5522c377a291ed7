//! The limits on a connection's memory.

use postgres_wire::{MESSAGE_BYTES_MAX, Request};

use crate::driver::{Driver, encode, error};

/// Repeats an exchange until it fails for a limit. Returns how often it succeeded.
fn count_until_limit(driver: &mut Driver, messages: impl Fn(usize) -> String) -> Option<usize> {
    (0..5000).find(|number| driver.exchange(&messages(*number)).contains("E(54000)"))
}

#[test]
fn a_message_that_is_too_large_is_skipped_without_being_buffered() {
    let mut driver = Driver::logged_in();
    let bytes = [encode(&format!("Q {}", " ".repeat(MESSAGE_BYTES_MAX))), encode("Q ;")].concat();
    let mut responses = Vec::new();
    for piece in bytes.chunks(1000) {
        responses.extend(driver.send(piece));
        assert!(driver.connection.held_bytes() < 2048);
    }
    assert_eq!(responses, ["E(54000)", "Z(I)", "I", "Z(I)"]);
}

#[test]
fn the_driver_learns_the_size_of_a_message_and_can_reject_it() {
    let mut driver = Driver::logged_in();
    let bytes = encode("P - SELECT 1");
    driver.send(&bytes[..5]);
    assert_eq!(driver.needed_bytes, bytes.len());
    driver.connection.reject_message(error("53200"));
    assert_eq!(driver.send(&bytes[5..]), ["E(53200)"]);
    assert_eq!(driver.exchange("B - - | S | Q ;"), "Z(I) I Z(I)");
}

#[test]
fn a_header_that_no_client_sends_is_fatal() {
    for header in [b"Q\0\0\0\x03", b"Q\xff\xff\xff\xff", b"?\0\0\0\x04"] {
        assert_eq!(Driver::logged_in().send(header), ["E(FATAL,08P01)"]);
    }
}

#[test]
fn statements_portals_savepoints_and_settings_are_counted() {
    let mut driver = Driver::logged_in();
    assert_eq!(count_until_limit(&mut driver, |number| format!("P s{number} BEGIN | S")), Some(1024));
    assert_eq!(count_until_limit(&mut driver, |number| format!("Q SET a.b{number} = 1")), Some(64));
    driver.exchange("Q RESET ALL | Q BEGIN");
    assert_eq!(count_until_limit(&mut driver, |number| format!("B p{number} s0 | S")), Some(64));
    assert_eq!(driver.exchange("P - ROLLBACK | B - - | E - 0 | S"), "1 2 C(ROLLBACK) Z(I)");
    driver.exchange("Q BEGIN");
    assert_eq!(count_until_limit(&mut driver, |_| "Q SAVEPOINT a".to_owned()), Some(4096));
}

#[test]
fn the_bytes_of_statements_are_limited_reported_and_freed() {
    let mut driver = Driver::logged_in();
    let name = "x".repeat(1_000_000);
    let mut parse = |number: usize| driver.send(&encode(&format!("P s{number}{name} BEGIN")));
    assert_eq!((0..20).find(|number| parse(*number) == ["E(54000)"]), Some(16));
    assert!(driver.connection.held_bytes() > 16_000_000);
    driver.exchange("S | Q DISCARD ALL");
    assert!(driver.connection.held_bytes() < 2048);
}

#[test]
fn large_settings_are_limited_alone_and_in_savepoints() {
    let mut driver = Driver::logged_in();
    assert_eq!(driver.exchange(&format!("Q SET a.b = '{}'", "x".repeat(1024))), "E(54000) Z(I)");
    assert_eq!(driver.exchange(&format!("Q SET a.b = {}1", "1,".repeat(5000))), "E(54000) Z(I)");
    for number in 0..60 {
        driver.exchange(&format!("Q SET a.b{number} = '{}'", "x".repeat(1000)));
    }
    driver.exchange("Q BEGIN");
    assert!(count_until_limit(&mut driver, |_| "Q SAVEPOINT a".to_owned()).unwrap() < 70);
}

#[test]
fn a_client_that_does_not_read_stops_the_output() {
    let mut driver = Driver::logged_in();
    driver.connection.receive(&encode(&format!("Q {}", "SHOW ALL;".repeat(5000))));
    let first = std::iter::repeat_with(|| driver.connection.poll())
        .find(|request| !matches!(request, Request::Yield));
    let Some(Request::Write(bytes)) = first else { panic!("it writes first") };
    assert!(bytes.len() + driver.connection.held_bytes() < 100_000);
}

#[test]
fn a_long_batch_of_commands_yields_the_thread() {
    let mut driver = Driver::logged_in();
    assert!(driver.exchange(&format!("Q {}", "RESET ALL;".repeat(1000))).ends_with("C(RESET) Z(I)"));
    assert!(driver.yields > 50, "{}", driver.yields);
}
