//! `loghold stream drop-column`.

use serde_json::{Value, json};

use crate::harness::kafka::batch;
use crate::harness::{SEAL_AT_ONCE, SECRET, SHORT_GRACE, TestServer, assert_contains, pluck, wait_until};
use crate::parsing::rebuilt;

fn with_secret(n: u64) -> String {
    json!({"n": n, "user": {"e-mail": SECRET, "city": "Oslo"}}).to_string()
}

fn paths(server: &TestServer, stream: &str) -> Value {
    pluck(&server.show(stream)["columns"], "path")
}

#[test]
fn a_drop_needs_confirmation_and_leaves_the_values_in_no_file_of_the_table() {
    let server = TestServer::start(SHORT_GRACE);
    server.seal("s", with_secret(1));
    server.seal("s", json!({"n": 2, "user": [{"e-mail": SECRET}]}).to_string());
    server.seal("s", format!(r#"{{"n":3,"user":{{"e-mail":"{SECRET}"}},"n":3}}"#));
    let refusal = server.fail(2, "stream drop-column s user.e_mail");
    assert_contains(&refusal, "values of user.e-mail");
    assert_contains(&refusal, "(keep=7d)");
    server.request("DELETE", "/v1/streams/s/columns?column=user.e_mail").expect(409);
    assert_eq!(server.column("s", "s.user.e_mail"), json!([SECRET, null, SECRET]));

    assert_contains(server.run("stream drop-column s user.e_mail --yes").stdout, "(keep=7d)");
    server.seal("s", with_secret(4));
    assert_eq!(paths(&server, "s"), json!(["n", "user", "user.city"]));
    assert_eq!(server.column("s", "n"), json!([1, 2, 3, 4]));
    let everything = server.rows("SELECT *, decode(_raw) AS raw FROM s").to_string() + &rebuilt(&server, "s");
    assert!(!everything.contains(SECRET), "{everything}");
    wait_until("the replaced files are deleted", || server.files_with_secret("data/store").is_empty());
    assert_eq!(server.records("s")[3], with_secret(4).as_bytes(), "the log keeps the values");
    server.fail(3, "stream drop-column missing n --yes");
    assert_eq!(server.stream_names(), json!(["s"]));
}

#[test]
fn unsealed_values_are_dropped_and_do_not_return_when_the_column_is_accepted_again() {
    let mut server = TestServer::start("--seal-after 1h");
    server.append("s", with_secret(1));
    assert_eq!(server.column("s", "s.user.e_mail"), json!([SECRET]));
    server.run("stream pin s user.city text");
    server.run("stream drop-column s user --yes");
    server.append("s", with_secret(2));
    assert_eq!(
        (paths(&server, "s"), &server.show("s")["pins"]),
        (json!(["n"]), &json!([{"path": "user", "type": "dropped"}]))
    );
    assert_contains(server.fail(2, "stream pin s user.city text"), "user is dropped");

    let shown = server.run("stream show s").stdout;
    server.run(shown.lines().find_map(|line| line.split_once("again: loghold ")).expect(&shown).1);
    server.restart(SEAL_AT_ONCE);
    server.seal("s", with_secret(3));
    assert_eq!(server.column("s", "s.user.e_mail"), json!([null, null, SECRET]));
    server.corrupt_chunk(&server.chunks("s")[0]);
    server.run("stream accept-loss s --yes");
    assert_eq!(
        server.column("s", "s.user.e_mail"),
        json!([null, null, SECRET]),
        "the log has all three values"
    );
}

#[test]
fn a_dropped_field_also_leaves_its_line() {
    let server = TestServer::start(SHORT_GRACE);
    let line = |user: &str| format!("::1 - {user} [01/Mar/2026:09:30:00 +0000] \"GET / HTTP/1.1\" 200 5\n");
    server.write("access.log", line(SECRET));
    server.run("append s access.log");
    server.wait_sealed();
    server.run("stream pin s _text 'fields(access_log)'");
    server.run("stream drop-column s remote_user --yes");
    server.run("append s access.log --again");
    server.wait_sealed();
    assert_eq!(rebuilt(&server, "s"), line("-").repeat(2));
    assert_eq!(server.column("s", "status"), json!([200, 200]));
    assert_contains(server.fail(2, "stream pin s _text text"), "depends on how _text is parsed");
    assert_contains(server.fail(2, "stream drop-column s _text --yes"), "source of the fields");
    wait_until("the replaced files are deleted", || server.files_with_secret("data/store").is_empty());
}

#[test]
fn a_drop_reaches_dotted_keys_and_says_what_it_leaves() {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.run("stream pin s attributes json");
    assert_contains(server.fail(2, "stream drop-column s _headers.x-token --yes"), "is a system column");
    server.run("stream pin s _text 'fields(access_log)'");
    server.run(r#"stream pin s '"a.b"' text"#);
    server.seal("s", json!({"a.b": SECRET, "attributes": {"user.email": SECRET, "k": 1}}).to_string());
    server.write(
        "access.log",
        format!("{SECRET} - a[b [01/Mar/2026:09:30:00 +0000] \"GET /{SECRET}\" 200 5\nother\n"),
    );
    server.run("append s access.log");
    for (path, expected) in [
        ("a.b", r#"removed with the column "a.b""#),
        ("attributes.user.email", "removed from attributes"),
        ("ip", "the whole text of 1 line that did not match"),
        ("path", "removed with the column path"),
        ("missing", "none found"),
    ] {
        assert_contains(server.run(&format!("stream drop-column s {path} --yes")).stdout, expected);
    }
    let kept = "{\"attributes\":{\"k\":1}}\n- - a[b [01/Mar/2026:09:30:00 +0000] \"GET -\" 200 5\nother\n";
    assert_eq!(rebuilt(&server, "s"), kept);
    assert_eq!(server.pins("s").get(r#""a.b""#), None);
}

#[test]
fn a_mistyped_column_purges_no_log() {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.seal("t", r#"{"n":1,"mail":"a"}"#);
    assert_contains(server.fail(2, "stream drop-column t mial --purge-log --yes"), "t has no column mial");
    assert_eq!(server.records("t").len(), 1);
    assert_eq!(server.pins("t"), json!({}));
}

#[test]
fn a_mistyped_pin_is_removed() {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.seal_each("s", [1]);
    for removal in ["drop-column s totl --yes", "pin s totl auto"] {
        server.run("stream pin s totl long");
        assert_eq!(server.column("s", "totl"), json!([null]));
        server.run(&format!("stream {removal}"));
        server.query("SELECT totl FROM s").expect(400);
        server.run("stream pin s totl auto");
    }
    assert_eq!(server.column("s", "n"), json!([1]));
}

#[test]
fn a_compacted_topic_drops_nothing_and_is_never_refilled_with_incomplete_records() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    server.kafka().create_topic(1, "compact");
    server.seal("t", with_secret(1));
    assert_contains(server.fail(2, "stream drop-column t user --yes"), "is a compacted topic");
    server.run("stream set t cleanup-policy=delete");
    server.run("stream drop-column t user --yes");
    assert_contains(server.fail(2, "stream set t cleanup-policy=compact"), "its column user is dropped");
    server.run("stream pin t user auto");
    server.seal("t", with_secret(2));
    assert_contains(server.fail(2, "stream set t cleanup-policy=compact"), "/trim?before=2");
    server.trim("t", 2);
    server.run("stream set t cleanup-policy=compact");
    server.kill();
    server.remove("data/streams/t/log");
    server.restart("--take-over");
    wait_until("the log is refilled", || server.get("/v1/streams/t/records").send().status == 200);
    assert_eq!(server.record_ids("t"), json!([2]));
    assert_contains(String::from_utf8_lossy(&server.records("t")[0]), SECRET);
}

#[test]
fn neither_an_old_directory_nor_an_old_store_undoes_a_drop() {
    for restores_store in [false, true] {
        let mut server = TestServer::start(&format!("--store ./store {SEAL_AT_ONCE}"));
        server.seal("s", with_secret(1));
        server.kill();
        server.copy(if restores_store { "store" } else { "data" }, "copy");
        server.restart(SEAL_AT_ONCE);
        server.run("stream drop-column s user --yes");
        if restores_store {
            server.kill();
            server.remove("store");
            server.rename("copy", "store");
        } else {
            server.restore("copy");
        }
        server.restart(&format!("{SEAL_AT_ONCE} --take-over"));
        server.seal("s", with_secret(2));
        assert_eq!(rebuilt(&server, "s"), "{\"n\":1}\n{\"n\":2}\n");
    }
}

#[test]
fn a_drop_that_hits_a_corrupt_file_is_rolled_back_with_the_pins_within_it() {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.run("stream pin s user.city text");
    server.seal("s", with_secret(1));
    server.corrupt_chunk(&server.chunks("s")[0]);
    assert_contains(server.fail(1, "stream drop-column s user --yes"), "rolled back");
    server.run("stream accept-loss s --yes");
    server.seal("s", with_secret(2));
    assert_eq!(server.column("s", "s.user.e_mail"), json!([SECRET, SECRET]));
    assert_eq!(server.pins("s"), json!({"user.city": "text"}));
}

#[test]
fn a_drop_and_its_preview_name_the_columns_that_look_like_copies() {
    let server = TestServer::start("");
    server.append(
        "t",
        r#"{"before":{"id":1,"code":1},"after":{"id":1,"code":2},"old_code":1,"all":[{"Code":1}],"zip_code":1}"#,
    );
    let copies = "its own drop: before.code, old_code, all[].Code\n";
    assert_contains(server.fail(2, "stream drop-column t after.code"), copies);
    assert_contains(server.run("stream drop-column t after.code --yes").stdout, copies);
    assert_contains(server.run("stream drop-column t after --yes").stdout, "its own drop: before\n");
}

#[test]
fn a_purged_field_stays_out_of_the_log_until_its_drop_ends() {
    let mut server = TestServer::start(SHORT_GRACE);
    let mut kafka = server.kafka();
    kafka.create_topic(2, "delete");
    server.append("t", with_secret(1));
    server.run("stream drop-column t user.e-mail --purge-log --yes");
    // Neither a repeated drop nor a restore ends the purge.
    server.run("stream drop-column t user.e-mail --yes");
    server.run("backup data copy");
    server.restore("copy");
    server.restart(SHORT_GRACE);

    let mut kafka = server.kafka();
    server.append("t", format!("{}\n{{\"n\": 3}}\n", with_secret(2)));
    kafka.produce(&[(1, batch([with_secret(4), "a line".to_owned()], 1))]);
    let truncated = with_secret(5).replace("}}", "");
    let texts = [
        truncated,
        format!("{{}} {}", with_secret(5)),
        format!("[1,{}", with_secret(5)),
        format!("e-mail={SECRET}"),
    ];
    let binary =
        [&b"\x81\xa4"[..], b"\x0a\x10", b"\0\0\0\0\x07"].map(|start| [start, SECRET.as_bytes()].concat());
    for value in texts.map(String::into_bytes).into_iter().chain(binary) {
        assert_eq!(kafka.try_produce(&[(1, batch([&value], 1))]), [Err(87)], "{}", value.escape_ascii());
    }
    let stripped = |n: u64| json!({"n": n, "user": {"city": "Oslo"}}).to_string().into_bytes();
    wait_until("no file has the value", || server.files_with_secret("data").is_empty());
    assert_eq!(server.records("t"), [stripped(2), br#"{"n": 3}"#.to_vec(), stripped(4), b"a line".to_vec()]);
    assert_eq!(kafka.read(1, 0), [(0, stripped(4)), (1, b"a line".to_vec())]);

    server.run("stream pin t user.e-mail auto");
    server.run("stream drop-column t user.e-mail --yes");
    server.append("t", with_secret(6));
    assert_eq!(server.records("t").pop(), Some(with_secret(6).into_bytes()));
}

#[test]
fn a_purged_field_leaves_a_parsed_line_and_a_line_that_does_not_match_is_rejected() {
    let server = TestServer::start(SEAL_AT_ONCE);
    let line =
        |address: &str| format!("{address} - - [10/Oct/2026:13:55:36 +0000] \"GET / HTTP/1.1\" 200 12");
    server.pipe(line("10.1.1.1"), "append s --parse").exit(0);
    let address =
        paths(&server, "s").as_array().unwrap().iter().find(|path| *path != "_text").unwrap().clone();
    server.run(&format!("stream drop-column s {address} --purge-log --yes"));
    server.pipe(line("10.2.2.2"), "append s").exit(0);
    assert_eq!(server.records("s").pop(), Some(line("-").into_bytes()));
    let refused = server.pipe("10.3.3.3 - - [10/Oc", "append s").exit_with_any(&[1, 2]);
    assert_contains(refused.stderr, "does not match the pin");
}

#[test]
fn a_purge_waits_for_a_group_and_copies_no_record_to_the_store() {
    let server = TestServer::start(SHORT_GRACE);
    let mut kafka = server.kafka();
    kafka.create_topic(1, "delete");
    server.append("t", format!("{}\n{}\n", with_secret(1), with_secret(2)));
    kafka.commit("g", &[(0, 1)], "");
    server.run("stream drop-column t user.e-mail --purge-log --yes");
    server.append_numbers("t", [3]);
    wait_until("the purge waits", || server.show("t")["erasing"]["log_waits_for"] == "kafka.g");
    assert!(!server.exists("data/store/default/t/bases"));
    kafka.commit("g", &[(0, 2)], "");
    wait_until("no file has the value", || server.files_with_secret("data").is_empty());
    assert_eq!(kafka.numbers(0, 2), [(2, 3)]);
}
