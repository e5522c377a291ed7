//! Retention of rows in tables (`expire`) and of records in logs (`keep`).

use serde_json::json;

use crate::harness::{SEAL_AT_ONCE, SECRET, SHORT_GRACE, TestServer, assert_contains, pluck, wait_until};

#[test]
fn rows_expire_by_age_or_size_for_all_streams_or_for_one() {
    let mut server = TestServer::start(&format!(
        "{SHORT_GRACE} --expire 2s --expire Kept=never --expire small=1KiB --expire young=1h"
    ));
    for stream in ["Kept", "young", "small"] {
        server.seal_each(stream, [1, 2]);
    }
    server.seal_each("old", [1]);
    server.seal("old", json!({"n": 2, "mail": SECRET}).to_string());
    wait_until("the rows expire", || server.show("small")["rows"] == 1 && server.show("old")["rows"] == 0);
    wait_until("they leave the log", || server.show("old")["first"].is_null());
    wait_until("they leave the store", || server.files_with_secret("data/store").is_empty());
    let left = ["kept", "young", "small", "old"].map(|table| server.column(table, "n"));
    assert_eq!(json!(left), json!([[1, 2], [1, 2], [2], []]));
    assert_contains(server.run("stream show small").stdout, "expire");
    server.restart(SEAL_AT_ONCE);
    server.seal_each("old", [3]);
    assert_eq!(server.column("old", "_record"), json!([3]));
}

#[test]
fn an_ambiguous_retention_option_is_rejected() {
    let server = TestServer::stopped();
    for (value, cause) in [("6m", "months"), ("30", "no unit"), ("a=1d --expire a=never", "both")] {
        assert_contains(server.fail_to_start(2, &format!("data --expire {value}")), cause);
    }
}

#[test]
fn a_setting_that_would_delete_rows_says_how_many_and_needs_confirmation() {
    for options in [SEAL_AT_ONCE, "--seal-after 1h"] {
        let server = TestServer::start(options);
        server.append_numbers("a", 1..=3);
        wait_until("the rows are a second old", || {
            server.request("PATCH", "/v1/streams/a?expire=1s&dry-run").expect(200).json()["rows_removed_max"]
                == 3
        });
        assert_contains(server.fail(2, "stream set a keep=1d expire=1s"), "up to 3 rows");
        assert_eq!(
            server.request("PATCH", "/v1/streams/a?expire=1s").expect(409).json()["code"],
            "unconfirmed"
        );
        assert_eq!(server.show("a")["rows"], 3);
        assert_eq!(pluck(&server.show("a")["settings"], "source"), json!(["default", "default", "default"]));
        server.run("stream set a expire=1s seal-after=1ms --yes");
        wait_until("the rows expire", || server.show("a")["rows"] == 0);
    }
}

#[test]
fn a_mistyped_override_suspends_retention_until_an_operator_decides() {
    let mut server = TestServer::start(&format!("{SEAL_AT_ONCE} --expire 1s --expire orders=never"));
    server.seal_each("orders", [1, 2]);
    server.restart(&format!("{SEAL_AT_ONCE} --expire 1s --expire order=never"));
    server.append_numbers("other", [1]);
    wait_until("a younger row expires", || server.show("other")["rows"] == 0);
    assert_eq!(server.show("orders")["rows"], 2);
    server.wait_conditions(&["expiry_held"]);
    assert_contains(server.run("status").stdout, "loghold stream set orders expire=");
    server.fail(2, "stream set orders expire=default");
    server.run("stream set orders expire=never");
    assert_eq!(server.show("orders")["rows"], 2);
    server.assert_healthy();
}

#[test]
fn sealed_records_leave_the_log_and_stay_in_the_table() {
    let mut server = TestServer::start(&format!("{SEAL_AT_ONCE} --keep unseen"));
    server.seal_each("orders", [1, 2]);
    server.restart("--keep unseen");
    wait_until("the log is trimmed", || server.show("orders")["first"].is_null());
    server.append("orders", r#"{"n":0.5}{"n":4}{"n":"none"}"#);
    assert_eq!(server.column("orders", "n"), json!([1.0, 2.0, 0.5, 4.0, null]));
    wait_until("the type mismatch is counted", || {
        server.metric(r#"loghold_misfits{dataset="orders"}"#) == Some(1)
    });
}
