//! How CSV becomes columns, by `append` and by HTTP.

use serde_json::{Value, json};

use crate::harness::{TestServer, assert_contains, text};

/// Appends a body by HTTP, and returns the notes of the response.
fn post(server: &TestServer, stream: &str, body: &str) -> Vec<String> {
    let response = server.post(stream, body).header("content-type", "text/csv").expect(201).json();
    let notes = response["notes"].as_array().into_iter().flatten();
    notes.map(|note| text(note).to_owned()).collect()
}

/// Returns the notes that name pins. They must be followed by the warning about the earlier rows.
fn post_for_hints(server: &TestServer, stream: &str, body: &str) -> Vec<String> {
    let mut notes = post(server, stream, body);
    assert_contains(notes.pop().unwrap_or_default(), "cells that do not fit become NULL");
    notes
}

/// Appends a file with the command, and returns its stderr.
fn append(server: &TestServer, stream: &str, body: &str) -> String {
    server.write("a.csv", body);
    server.run(&format!("append {stream} a.csv --again")).stderr
}

fn strings(server: &TestServer, table: &str, column: &str) -> Value {
    server.column(table, &format!("CAST({column} AS VARCHAR)"))
}

/// Runs the command that a note names in backticks. `choice` counts from 0.
fn follow_hint(server: &TestServer, note: &str, choice: usize) {
    let mut commands = note.split('`').filter_map(|part| part.strip_prefix("loghold "));
    server.run(commands.nth(choice).unwrap_or_else(|| panic!("{note}")));
}

#[test]
fn the_usual_spellings_of_dates_get_their_types_by_every_way_in() {
    let server = TestServer::start("");
    let day = "2019-03-31";
    let minute = "2019-03-31 13:12:00";
    let second = "2019-03-31 13:12:04";
    let spellings = [
        ("2019-03-31 13:12", minute),
        ("2019-03-31T13:12", minute),
        ("2019/03/31 13:12:04", second),
        ("2019/3/31 1:12 PM", minute),
        ("2019.03.31.", day),
        ("2019-03-31 13:12:04 UTC", second),
        ("2019-03-31 14:12:04,000 +0100", second),
        ("31/Mar/2019:08:12:04 -0500", second),
        ("Sun, 31 Mar 2019 13:12:04 GMT", second),
        ("March 31, 2019, 1:12pm", minute),
        ("Mar 31 2019", day),
        ("31-MAR-2019", day),
        ("31.03.2019", day),
        ("31.3.2019, 13:12", minute),
        ("03/31/2019", day),
        ("3/31/2019 1:12:04 PM", second),
        ("31-03-2019 13:12:04.000", second),
        ("31/03/2019 14:12:04+01:00", second),
    ];
    let names: Vec<_> = (0..spellings.len()).map(|position| format!("c{position}")).collect();
    let body = format!("{}\n{}\n", names.join(";"), spellings.map(|(cell, _)| cell).join(";"));
    assert!(post(&server, "http", &body).is_empty());
    assert_eq!(append(&server, "file", &body), "");
    server.pipe(&body, "append pipe --format csv").exit(0);
    let columns: Vec<_> = names.iter().map(|name| format!("CAST({name} AS VARCHAR) AS {name}")).collect();
    for stream in ["http", "file", "pipe"] {
        assert_eq!(server.records(stream), server.records("http"));
        assert_eq!(server.show(stream)["misfits"], 0);
        let rows = server.rows(&format!("SELECT {} FROM {stream}", columns.join(", ")));
        for (name, (cell, expected)) in names.iter().zip(spellings) {
            let found = text(&rows[0][name]).replace('T', " ");
            assert!(found.starts_with(expected), "{cell} is {found} in {stream}");
        }
        assert!(server.types(stream).as_object().unwrap().values().all(|kind| kind != "text"));
    }
}

#[test]
fn a_column_remembers_its_format_for_later_files() {
    let server = TestServer::start("--seal-after 100ms");
    server.seal("s", r#"{"n":1}"#);
    post(&server, "s", "day;sum\n01/13/2026;2,50\n");
    assert_contains(
        post(&server, "s", "day;sum\n02/01/2026;1.200\n").join("\n"),
        "a point is read as the thousands separator",
    );
    append(&server, "s", "day;sum\n03/01/2026;1.300\n");
    assert_eq!(strings(&server, "s", "day"), json!([null, "2026-01-13", "2026-02-01", "2026-03-01"]));
    assert_eq!(server.column("s", "sum"), json!([null, 2.5, 1200.0, 1300.0]));

    let swapped = "day;sum\n12/04/2026;1\n13/04/2026;1\n";
    server.post("s", swapped).header("content-type", "text/csv").expect(400);
    server.write("a.csv", swapped);
    assert_contains(server.fail(2, "append s a.csv"), "days and months would be swapped");
    assert_eq!(server.records("s").len(), 4);
}

#[test]
fn the_files_of_one_command_are_judged_together() {
    let server = TestServer::start("");
    server.write("a.csv", "day;sum;zip\n01/02/2026;1.200;10115\n");
    server.write("b.csv", "day;sum;zip\n13/02/2026;2,50;01067\n");
    server.run("append s a.csv b.csv");
    assert_eq!(strings(&server, "s", "day"), json!(["2026-02-01", "2026-02-13"]));
    assert_eq!(server.column("s", "sum"), json!([1200.0, 2.5]));
    assert_eq!(server.column("s", "zip"), json!(["10115", "01067"]));
}

#[test]
fn an_ambiguous_column_stays_text_until_the_pin_of_its_note() {
    let server = TestServer::start("");
    let body = "pay day;net.sum\n01/02/2026;1.200\n03/04/2026;30\n";
    for (stream, choice, days, sums) in [
        ("a", 0, ["2026-02-01", "2026-04-03"], [1200.0, 30.0]),
        ("b", 1, ["2026-01-02", "2026-03-04"], [1.2, 30.0]),
    ] {
        let notes = post_for_hints(&server, stream, body);
        let printed = append(&server, stream, body);
        assert_eq!(server.column(stream, "net_sum"), json!(["1.200", "30"].repeat(2)));
        assert_eq!(notes.len(), 2);
        for note in &notes {
            assert_contains(&printed, note);
            follow_hint(&server, note, choice);
        }
        append(&server, stream, body);
        assert_eq!(strings(&server, stream, "pay_day"), json!(days.repeat(3)));
        assert_eq!(server.column(stream, "net_sum"), json!(sums.repeat(3)));
    }
}

#[test]
fn existing_text_columns_keep_the_form_of_their_values() {
    let mut server = TestServer::start("--seal-after 100ms");
    // The record that earlier versions made of this CSV.
    server.seal("s", r#"{"day":"31.03.2019","rate":".097"}"#);
    server.restart("");
    let body = "day,rate\n31.03.2019,.097\n";
    let notes = post_for_hints(&server, "s", body);
    append(&server, "s", body);
    server.pipe(body, "append s").exit(0);
    assert_eq!(server.records("s"), [br#"{"day":"31.03.2019","rate":".097"}"#; 4]);
    assert_eq!((server.column("s", "rate"), server.pins("s")), (json!([".097"].repeat(4)), json!({})));
    for note in &notes {
        follow_hint(&server, note, 0);
    }
    assert_eq!(strings(&server, "s", "day"), json!(["2019-03-31"].repeat(4)));
    assert_eq!(server.column("s", "rate"), json!([0.097].repeat(4)));
}

#[test]
fn an_existing_text_column_gets_cells_as_written() {
    let server = TestServer::start("");
    append(&server, "s", "sum;ok\non request;maybe\n");
    append(&server, "s", "sum;ok\n1.234,50;TRUE\n(7,25);FALSE\n");
    assert_eq!(server.column("s", "sum"), json!(["on request", "1.234,50", "(7,25)"]));
    assert_eq!(server.column("s", "ok"), json!(["maybe", "TRUE", "FALSE"]));
}

#[test]
fn a_first_value_does_not_choose_a_type_that_loses_later_ones() {
    let server = TestServer::start("");
    let body =
        "day,big,code,rule_id,ended_at\n2024-03-08,9007199254740993,0E123,1,1700000000\nTBD,1.5,12E4,1.5,0\n";
    let notes = post_for_hints(&server, "http", body);
    assert_contains(append(&server, "file", body), "stays text, because \"TBD\" in line 3 is not a date");
    for stream in ["http", "file"] {
        assert_eq!(server.show(stream)["misfits"], 0);
        assert_eq!(server.column(stream, "day"), json!(["2024-03-08", "TBD"]));
        assert_eq!(strings(&server, stream, "big"), json!(["9007199254740993.000000000", "1.500000000"]));
        assert_eq!(server.column(stream, "code"), json!(["0E123", "12E4"]));
        assert_eq!(server.column(stream, "rule_id"), json!([1.0, 1.5]));
        assert_eq!(server.column(stream, "ended_at"), json!([1_700_000_000, 0]));
    }
    assert_eq!(notes.len(), 2);
    for note in &notes {
        follow_hint(&server, note, 0);
    }
    assert_eq!(strings(&server, "http", "day"), json!(["2024-03-08", null]));
    assert_eq!(server.column("http", "code"), json!([0.0, 120_000.0]));
}

#[test]
fn files_with_different_headers_agree_on_their_common_columns() {
    let server = TestServer::start("");
    server.write("a.csv", "day;sum;zip;n\n01/02/2026;1.200;10115;\n");
    server.write("b.csv", "n;zip;sum;day\n5;01067;2,50;13/02/2026\n");
    server.run("append s a.csv b.csv");
    assert_eq!(strings(&server, "s", "day"), json!(["2026-02-01", "2026-02-13"]));
    assert_eq!(server.column("s", "sum"), json!([1200.0, 2.5]));
    assert_eq!(server.column("s", "zip"), json!(["10115", "01067"]));
    assert_eq!(server.column("s", "n"), json!([null, 5]));
}

#[test]
fn a_name_without_values_exists_at_once_and_takes_the_type_of_its_first_value() {
    let server = TestServer::start("");
    assert_eq!(append(&server, "s", "id,phone,\n1,,\n"), "");
    assert_eq!(server.column("s", "phone"), json!([null]));

    append(&server, "s", "id,phone\n2,5\n");
    assert_eq!(append(&server, "s", "id,phone\n3,\n"), "");
    assert_eq!(server.column("s", "phone"), json!([null, 5, null]));
}

#[test]
fn a_retry_of_csv_is_deduplicated_after_its_columns_exist() {
    let server = TestServer::start("");
    for _ in 0..2 {
        let request = server.post("s", "a;b;c;1962\n31.03.2019;,5;1.200;.5\nNA;2,5;3;1\n");
        request.header("content-type", "text/csv").header("idempotency-key", "k").expect(201);
    }
    assert_eq!(server.records("s").len(), 2);
}

#[test]
fn each_name_of_a_header_becomes_a_column_but_keys_of_json_do_not() {
    let server = TestServer::start("");
    let long = "n".repeat(70);
    let body = format!("ISO3166-1-Alpha-2,Auftraggeber/Empfänger,1962,,a,a,{long}\nAF,Shop,5,x,1,2,true\n");
    post(&server, "http", &body);
    append(&server, "file", &body);
    for stream in ["http", "file"] {
        let columns =
            format!(r#"ISO3166_1_Alpha_2, "Auftraggeber_Empfänger", "1962", column_4, a, a_2, {long}"#);
        let rows = server.rows(&format!("SELECT {columns} FROM {stream} WHERE _rest IS NULL"));
        assert_eq!(rows[0]["1962"], 5);
        assert!(rows[0].as_object().unwrap().values().all(|value| !value.is_null()), "{rows}");
        server.append(stream, r#"{"1963":6}"#);
        assert_eq!(server.column(stream, "_rest"), json!([null, r#"{"1963":6}"#]));
    }
}

#[test]
fn hours_in_digits_and_counters_are_not_unix_times() {
    let server = TestServer::start("");
    post(&server, "s", "date,updated_date\n2026030109,1772357400\n");
    server.append("s", r#"{"io_time":1234567890,"read_time":1234567890,"start_time":1234567890}"#);
    let shown = server.show("s");
    let types = shown["columns"].as_array().unwrap().iter().map(|column| text(&column["type"]));
    assert_eq!(types.collect::<Vec<_>>(), ["long", "time", "long", "long", "time"]);
}
