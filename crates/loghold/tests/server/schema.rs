//! Pins (type overrides), and what `stream show` says about schema evolution. `sql/schema.slt` has the inference rules.

use serde_json::json;

use crate::harness::{SEAL_AT_ONCE, TestServer, assert_contains, wait_until};

#[test]
fn show_explains_each_schema_change_and_suggests_a_pin_that_works() {
    let server = TestServer::start("");
    server.append(
        "s",
        r#"{"total":10,"items":[{"qty":1}],"e":1,"E":2}{"total":19.99,"items":[{"qty":"many"}]}"#,
    );
    wait_until("the type mismatch is counted", || server.show("s")["misfits"] == 1);
    let shown = server.run("stream show s").stdout;
    assert_contains(&shown, "widened: total became double at record 2");
    assert_contains(&shown, "the key E is the column E_2");
    assert_contains(&shown, "with 1 value of another type in _rest, first in record 2");
    let hint =
        shown.lines().filter(|line| line.contains("qty")).find_map(|line| line.split_once(": loghold "));
    let pinned = server.run(hint.expect(&shown).1).stdout;
    assert_contains(&pinned, "text (pinned)");
    assert!(!pinned.contains("misfits:"), "{pinned}");
    assert_contains(server.fail(2, "stream pin s total colour"), "colour");
}

#[test]
fn a_suggested_pin_keeps_the_earlier_cells_or_says_what_it_does_to_them() {
    let server = TestServer::start("");
    let wide = "1".repeat(35);
    server.append("s", format!(r#"{{"wide":{wide},"at":1500000000,"ts":1500000000.5}}"#));
    // Among so many timestamps, one other number promotes no column.
    server.append("s", r#"{"ts":1500000000}"#.repeat(100));
    server.append("s", r#"{"at":"2026-01-01T00:00:00Z"}{"wide":0.5,"at":12,"ts":12}"#);
    wait_until("the type mismatches are counted", || server.show("s")["misfits"] == 3);
    let shown = server.run("stream show s").stdout;
    assert_contains(&shown, "pin s wide text");
    assert_contains(&shown, "pin s at text");
    assert_contains(&shown, "pin s ts long");
    assert_contains(&shown, "earlier values with a fraction then move to _rest");
    server.run("stream pin s wide text");
    let rows = server.rows("SELECT wide FROM s WHERE wide IS NOT NULL ORDER BY _record");
    assert_eq!(rows, json!([{"wide": wide}, {"wide": "0.5"}]));
}

#[test]
fn a_pin_that_hits_a_corrupt_file_is_rolled_back_and_sealing_continues() {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.seal_each("a", 1..=3);
    server.corrupt_chunk(&server.chunks("a")[1]);
    assert_contains(server.fail(1, "stream pin a n text"), "rolled back");
    server.seal_each("a", [4]);
    server.run("stream accept-loss a --yes");
    server.run("stream pin a n text");
    assert_eq!(server.column("a", "n"), json!(["1", "2", "3", "4"]));
}

#[test]
fn removing_a_pin_restores_a_double_or_a_long_whenever_its_rows_were_sealed() {
    let server = TestServer::start(SEAL_AT_ONCE);
    let record = r#"{"price":20.0,"count":20,"items":[{"weight":1.0}]}"#;
    let pin_all = |stream: &str, kind: &str| {
        for column in ["price", "count", "items[].weight"] {
            server.run(&format!("stream pin {stream} '{column}' '{kind}'"));
        }
    };
    for (number, kinds) in ["decimal(9,2)", "double", "text long"].into_iter().enumerate() {
        let [early, late] = ["early", "late"].map(|name| format!("{name}{number}"));
        server.seal(&early, r#"{"n":1}"#);
        server.seal(&late, record);
        for stream in [early, late] {
            for kind in kinds.split(' ') {
                pin_all(&stream, kind);
            }
            server.seal(&stream, record);
            pin_all(&stream, "auto");
            let types = server.rows(&format!(
                "SELECT arrow_typeof(price) p, arrow_typeof(count) c, arrow_typeof(items[1].weight) w \
                 FROM {stream} LIMIT 1"
            ));
            assert_eq!(types, json!([{"p": "Float64", "c": "Int64", "w": "Float64"}]), "{stream}");
        }
    }
}
