//! Encryption, the startup message and authentication.

use postgres_wire::Tls;

use crate::driver::{Driver, KEY, PASSWORD, encode, length, message, packet, startup};

const SSL_REQUEST: u32 = 80_877_103;
const GSS_REQUEST: u32 = 80_877_104;

fn log_in(parameters: &[&str]) -> Vec<String> {
    Driver::new(Tls::Unavailable, false).send(&startup(0, parameters))
}

#[test]
fn a_client_logs_in_with_tls_and_a_password() {
    let mut driver = Driver::new(Tls::Required, true);
    assert_eq!(driver.send(&packet(GSS_REQUEST, &[])), ["N"]);
    assert_eq!(driver.send(&packet(SSL_REQUEST, &[])), ["S"]);
    assert_eq!(driver.send(&startup(0, &["user", "anyone"])), ["R(3)"]);
    let response = driver.send(&message(b'p', &[PASSWORD.as_bytes(), b"\0"])).join(" ");
    assert!(response.starts_with("R(0) S(") && response.ends_with(" K(7,9) Z(I)"), "{response}");
    for setting in
        ["server_version=15.0", "session_authorization=anyone", "DateStyle=ISO, MDY", "TimeZone=UTC"]
    {
        assert!(response.contains(&format!("S({setting})")), "{response}");
    }
    assert_eq!(driver.take_log(), "AcceptTls Authenticate");
}

#[test]
fn plaintext_after_the_request_for_tls_is_fatal() {
    let mut driver = Driver::new(Tls::Required, false);
    assert_eq!(
        driver.send(&[packet(SSL_REQUEST, &[]), startup(0, &["user", "a"])].concat()),
        ["E(FATAL,08P01)"]
    );
    assert_eq!(driver.take_log(), "Close");
}

#[test]
fn a_server_with_tls_requests_no_password_without_it() {
    assert_eq!(Driver::new(Tls::Required, true).send(&startup(0, &["user", "a"])), ["E(FATAL,28000)"]);
}

#[test]
fn a_server_without_tls_declines_it_once() {
    let mut driver = Driver::new(Tls::Unavailable, false);
    assert_eq!(driver.send(&packet(SSL_REQUEST, &[])), ["N"]);
    assert_eq!(driver.send(&packet(SSL_REQUEST, &[])), ["E(FATAL,08P01)"]);
}

#[test]
fn nothing_but_the_right_password_admits_a_client() {
    for (bytes, response) in [
        (message(b'p', &[b"wrong\0"]), "E(FATAL,28P01)"),
        (message(b'p', &[PASSWORD.as_bytes()]), "E(FATAL,08P01)"),
        (message(b'p', &[b"\xff\0"]), "E(FATAL,22021)"),
        ([&b"p"[..], &length(500_000_000)].concat(), "E(FATAL,08P01)"),
        (Vec::new(), "E(FATAL,08P01)"),
    ] {
        let mut driver = Driver::new(Tls::Unavailable, true);
        driver.send(&startup(0, &["user", "a"]));
        assert_eq!(driver.send(&[bytes, encode("Q SELECT 1")].concat()), [response]);
        assert!(driver.is_closed);
    }
}

#[test]
fn a_cancel_request_needs_no_tls_and_gets_no_response() {
    let mut driver = Driver::new(Tls::Required, true);
    let key = [KEY.process_id.to_be_bytes(), KEY.secret.to_be_bytes()].concat();
    assert!(driver.send(&packet(80_877_102, &key)).is_empty());
    assert_eq!(driver.take_log(), "Cancel Close");
}

#[test]
fn a_newer_protocol_is_negotiated_down() {
    let response = Driver::new(Tls::Unavailable, true).send(&startup(2, &["user", "a", "_pq_.new", "1"]));
    assert_eq!(response, ["v(196608,_pq_.new)", "R(3)"]);
}

#[test]
fn startup_settings_apply_after_the_options_and_are_what_reset_returns_to() {
    let mut driver = Driver::new(Tls::Unavailable, false);
    let options = r"-c TimeZone=CET  -csearch_path=public --application-name=a\ b";
    let parameters =
        ["user", "a", "TimeZone", "asia/kolkata", "options", options, "client_encoding", "'utf-8'"];
    let response = driver.send(&startup(0, &parameters)).join(" ");
    for setting in ["application_name=a b", "client_encoding=UTF8", "TimeZone=Asia/Kolkata"] {
        assert!(response.contains(&format!("S({setting})")), "{response}");
    }
    assert_eq!(driver.exchange("Q SET TIME ZONE UTC"), "C(SET) S(TimeZone=UTC) Z(I)");
    assert_eq!(driver.exchange("Q RESET ALL"), "C(RESET) S(TimeZone=Asia/Kolkata) Z(I)");
}

#[test]
fn an_unacceptable_startup_message_is_fatal() {
    assert_eq!(log_in(&["database", "a"]), ["E(FATAL,28000)"]);
    assert_eq!(log_in(&["user", "a", "replication", "database"]), ["E(FATAL,0A000)"]);
    assert_eq!(log_in(&["user", "a", "options", "-x"]), ["E(FATAL,42601)"]);
    assert_eq!(log_in(&["user", "a", "odd"]), ["E(FATAL,08P01)"]);
    assert_eq!(log_in(&["user", "a", "client_encoding", "LATIN1"]), ["R(0)", "E(FATAL,0A000)"]);
    for (bytes, response) in [
        (packet(2 << 16, b"\0"), "E(FATAL,0A000)"),
        (packet(3 << 16, b"user\0\xff\0\0"), "E(FATAL,22021)"),
        (b"SSH-2.0-OpenSSH".to_vec(), "E(FATAL,08P01)"),
        (b"GET / HTTP/1.1".to_vec(), "HTTP(400)"),
    ] {
        assert_eq!(Driver::new(Tls::Unavailable, false).send(&bytes), [response]);
    }
}
