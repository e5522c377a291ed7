//! `status`, health conditions and metrics.

use serde_json::{Value, json};

use crate::harness::{TestServer, assert_contains, pluck, wait_until};

#[test]
fn status_and_metrics_show_streams_and_consumers() {
    let server = TestServer::start("");
    assert_contains(server.run("status").stdout, "none yet");
    server.append("orders", r#"[{"n":1},{"n":2},{"n":"three"}]"#);
    server.get("/v1/streams/orders/records?consumer=billing").expect(200);
    // An image on another site must not create a consumer.
    server
        .get("/v1/streams/orders/records?consumer=image")
        .header("Sec-Fetch-Site", "cross-site")
        .expect(403);
    assert_eq!(server.show("orders")["misfits"], 1);
    let port = server.address().rsplit(':').next().unwrap();
    for target in ["", &format!("--server {port}"), "--data-dir data"] {
        let status = server.run(&format!("status {target}")).stdout;
        for words in ["streams  1, with 3 rows\n", "█", "billing is 3 records behind"] {
            assert_contains(&status, words);
        }
        assert!(!status.contains("chunks"), "{status}");
        let stream = &server.run(&format!("status -o json {target}")).json()["streams"][0];
        assert_eq!([&stream["rows"], &stream["misfits"], &stream["consumer_count"]], [3, 1, 1]);
        assert_eq!(stream["last_hour"].as_array().unwrap().iter().filter_map(Value::as_u64).sum::<u64>(), 3);
    }
    assert_eq!(server.metric(r#"loghold_stream_rows{stream="orders"}"#), Some(3));
    assert_eq!(server.metric(r#"loghold_stream_records_total{stream="orders"}"#), Some(3));
    assert_eq!(server.metric(r#"loghold_stream_consumer_lag{stream="orders",consumer="billing"}"#), Some(3));
    assert!(server.metric("loghold_log_disk_free_bytes") > Some(0));
    server.run("stream rm-consumer orders billing");
    assert!(!server.run("status").stdout.contains("billing"));
    assert_contains(server.fail(3, "stream rm-consumer orders billing"), "no consumer billing");
}

#[test]
fn a_new_stream_never_reports_its_first_record_as_sealed() {
    let server = TestServer::start("--seal-after 1h");
    for count in 1..=40 {
        server.append_numbers(&format!("s{count}"), [1]);
        assert_eq!(pluck(&server.streams(), "unsealed"), json!(vec![1; count]));
    }
}

#[test]
fn status_shortens_a_long_stream_name() {
    let server = TestServer::start("");
    assert_contains(server.run(&format!("stream pin {}z n text", "a".repeat(120))).stderr, "no records yet");
    assert_contains(server.run("status").stdout, &format!("\n{}…{}z ", "a".repeat(16), "a".repeat(14)));
}

#[test]
fn a_directory_that_disappears_takes_no_records_and_is_reported() {
    let server = TestServer::start("");
    server.append_numbers("orders", [1]);
    server.rename("data/streams/orders/log", "log");
    server.post("orders", "{}").expect(503);
    wait_until("the missing log is reported", || server.conditions() != json!([]));
    for line in ["status --check", "status --check --data-dir data"] {
        assert_contains(server.spawn(line).exit(1).stdout, "orders");
    }
    server.while_paused(|| server.rename("data", "gone"));
    server.post("new", "{}").expect(503);
    assert!(!server.exists("data"));
}
