//! Stored views: both dialects, the catalog, rights, and views that are broken.

use serde_json::json;

use crate::harness::kafka::keyed_batch;
use crate::harness::schemas::{framed, record};
use crate::harness::{TestServer, assert_contains, pluck};

const ADMIN: &str = "token-of-the-admin";
const READER: &str = "token-of-the-reader";

#[track_caller]
pub(crate) fn create(server: &TestServer, name: &str, sql: &str) {
    server.request("PUT", &format!("/v1/views/{name}?replace=true")).body(sql).expect(200);
}

#[test]
fn a_view_has_the_same_rows_in_both_dialects_and_passes_filters_down() {
    let server = TestServer::start("--postgres 0");
    server.append_numbers("t", [7, 8, 9]);
    create(&server, "halves", "SELECT n, n / 2 AS half, n::text ~ '[78]?' AS is_low FROM t");
    create(&server, "nested", "SELECT * FROM halves WHERE is_low;");
    assert_eq!(pluck(&server.rows("SELECT half FROM nested"), "half"), json!([3.5, 4.0]));
    let mut postgres = server.postgres("");
    assert_eq!(postgres.rows("SELECT half, n / 2 FROM public.nested"), [["3.5", "3"], ["4", "4"]]);
    assert_eq!(postgres.rows("SELECT count(*) FROM halves a JOIN nested b USING (n)"), [["2"]]);
    assert_eq!(postgres.rows("SELECT half FROM halves WHERE n = 9"), [["4.5"]]);
    let scanned = server.query_rows("scanned");
    assert_eq!(server.rows("SELECT half FROM halves WHERE n = 100"), json!([]));
    assert!(postgres.rows("SELECT half FROM halves WHERE n = 100").is_empty());
    assert_eq!(server.query_rows("scanned"), scanned, "the bounds of n rule out all rows");
}

#[test]
fn a_broken_view_fails_only_its_own_queries() {
    let server = TestServer::start("--postgres 0");
    server.append_numbers("t", [1]);
    server.append_numbers("gone", [1]);
    create(&server, "good", "SELECT n FROM t");
    create(&server, "broken", "SELECT n FROM gone");
    server.run("stream rm gone --yes");
    assert_contains(
        server.query("FROM broken").expect(404).detail(),
        "in the view broken: there is no table gone",
    );
    assert_contains(server.fail(3, "view show broken"), "there is no table gone");
    assert_eq!(server.rows("WITH broken AS (FROM good) FROM broken"), json!([{"n": 1}]));
    assert_eq!(pluck(&server.rows("SHOW TABLES"), "name"), json!(["broken", "good", "t"]));
    let mut postgres = server.postgres("");
    let columns = "SELECT table_name, column_name FROM information_schema.columns WHERE table_name IN ('good', 'broken')";
    assert_eq!(postgres.rows(columns), [["good", "n"]]);
    let views = "SELECT relname, pg_get_viewdef(oid) FROM pg_class WHERE relkind = 'v' AND relnamespace = 2200 ORDER BY 1";
    assert_eq!(postgres.rows(views), [["broken", "SELECT n FROM gone"], ["good", "SELECT n FROM t"]]);
    assert_eq!(postgres.rows("SELECT tablename FROM pg_tables WHERE schemaname = 'public'"), [["t"]]);
    assert_eq!(postgres.rows("SELECT count(*) FROM pg_views WHERE schemaname = 'public'"), [["2"]]);
}

#[test]
fn a_change_of_a_stream_names_the_views_that_it_breaks_or_empties() {
    let server = TestServer::start("");
    for stream in ["t", "other"] {
        server.pipe(r#"{"after":{"id":1},"n":1,"unused":1}"#, &format!("append {stream}")).exit(0);
    }
    create(&server, "fields", "SELECT t.after.* FROM t");
    create(&server, "numbers", "SELECT n FROM t");
    let named = |command: &str| {
        let stderr = server.run(command).stderr;
        ["fields", "numbers"].map(|view| stderr.contains(&format!("warning: the view {view} reads")))
    };
    assert_eq!(named("stream set other expire=30d --yes"), [false, false]);
    assert_eq!(named("stream set t expire=30d --yes"), [true, true]);
    assert_eq!(named("stream set t expire=never"), [false, false]);
    assert_eq!(named("stream drop-column t unused --yes"), [false, false]);
    assert_eq!(named("stream pin t after json"), [true, false]);
    assert_eq!(named("stream rm t --yes"), [true, true]);
    assert_contains(server.pipe("", "stream show numbers").exit(3).stderr, "numbers is a view");
}

#[test]
fn a_view_is_checked_before_it_is_stored() {
    let server = TestServer::start("");
    server.append_numbers("t", [1]);
    create(&server, "a", "FROM t");
    create(&server, "b", "FROM a");
    for (path, sql, status, cause) in [
        ("a?replace=true", "FROM b", 400, "the view a would contain itself"),
        ("a", "SELECT 1", 409, "there is a view a already"),
        ("t", "SELECT 1", 409, "the table of a stream"),
        ("New", "SELECT 1", 400, "not a valid name"),
        ("c", "SELECT m FROM t", 400, "in the view c"),
        ("c", "SELECT 1 INTO d", 400, "in the view c"),
        ("c", "DROP TABLE t", 400, "a view must be a SELECT"),
    ] {
        assert_contains(
            server.request("PUT", &format!("/v1/views/{path}")).body(sql).expect(status).detail(),
            cause,
        );
    }
    assert_contains(server.post("A", "{}").expect(400).detail(), "`loghold view rm a`");
    server.run("view rm a");
    server.append_numbers("A", [2]);
    assert_eq!(server.column("a", "n"), pluck(&server.rows("FROM b"), "n"));
    assert_eq!(pluck(&server.run("view ls -o json").json(), "name"), json!(["b"]));
}

#[test]
fn a_view_runs_with_the_rights_of_its_reader() {
    let mut server = TestServer::start("");
    server.append_numbers("shop", [1]);
    server.append_numbers("hr", [2]);
    for (name, table) in [("sales", "shop"), ("salaries", "hr"), ("shop_salaries", "hr")] {
        create(&server, name, &format!("SELECT n FROM {table}"));
    }
    server.write("tokens", format!("{ADMIN}\n{READER} read=shop*\n"));
    server.restart("--http-token tokens");
    let query = |sql| server.query(sql).token(READER);
    assert_eq!(query("FROM sales").expect(200).rows(), json!([{"n": 1}]));
    assert_contains(query("FROM salaries").expect(404).detail(), "there is no table salaries");
    assert_contains(query("FROM shop_salaries").expect(404).detail(), "no table hr that this token may read");
    let columns =
        query("SELECT DISTINCT table_name FROM information_schema.columns ORDER BY 1").expect(200).rows();
    assert_eq!(pluck(&columns, "table_name"), json!(["sales", "shop"]));
    let views = server.get("/v1/views").token(READER).expect(200).json();
    assert_eq!(pluck(&views["views"], "name"), json!(["sales", "shop_salaries"]));
    server.request("DELETE", "/v1/views/shop_salaries").token(READER).expect(403);
}

#[test]
fn the_latest_rows_honour_tombstones_and_a_ttl_gives_a_warning() {
    let server = TestServer::start("");
    server.kafka().create_topic(1, "delete");
    let pair = |key: &str, n: Option<u8>| (Some(key.into()), n.map(|n| format!(r#"{{"n":{n}}}"#).into()));
    let pairs = [pair("a", Some(1)), pair("b", Some(2)), pair("a", Some(3)), pair("b", None)];
    server.kafka().produce(&[(0, keyed_batch(&pairs))]);
    server.run("stream set t expire=30d --yes");
    assert_contains(server.run("view create latest --latest t").stderr, "the rows of t expire");
    assert_eq!(server.rows("SELECT _key, n FROM latest"), json!([{"_key": "a", "n": 3}]));
    assert_eq!(server.rows("SELECT n FROM latest WHERE n = 1"), json!([]));
}

#[test]
fn keys_of_different_types_stay_apart_and_versions_of_one_key_do_not() {
    for (subjects, latest) in [(["t-key", "t-key"], json!([1])), (["t-Customer", "t-Order"], json!([0, 1]))] {
        let server = TestServer::start("");
        server.kafka().create_topic(1, "delete");
        server.request("PUT", "/config").body(r#"{"compatibility":"NONE"}"#).expect(200);
        for (n, (subject, name)) in subjects.into_iter().zip(["Customer", "Order"]).enumerate() {
            let mut schema = record(&[("id", json!("long"))]);
            schema["name"] = name.into();
            let key = framed(server.register(subject, &schema), &[2]);
            server
                .kafka()
                .produce(&[(0, keyed_batch(&[(Some(key), Some(json!({ "n": n }).to_string().into()))]))]);
        }
        server.run("view create latest --latest t");
        assert_eq!(pluck(&server.rows("SELECT n FROM latest ORDER BY n"), "n"), latest);
    }
}

#[test]
fn views_that_multiply_each_other_are_planned_once() {
    let server = TestServer::start("");
    let union = |of: &str| vec![format!("SELECT * FROM {of}"); 20].join(" UNION ALL ");
    create(&server, "a", "SELECT 1 AS n");
    create(&server, "b", &union("a"));
    create(&server, "c", &union("b"));
    create(&server, "d", &union("c"));
    assert_eq!(server.rows("SELECT sum(n) AS n FROM d"), json!([{"n": 8000}]));
}

#[test]
fn a_view_has_its_intervals_its_clock_and_its_zone_on_the_postgres_port() {
    let server = TestServer::start("--postgres 0");
    server.append("t", r#"{"ts":"2026-03-01T00:00:00Z"} {"ts":"2026-03-07T19:00:00Z"}"#);
    create(&server, "spans", "SELECT max(ts) - min(ts) AS span, [max(ts) - min(ts)] AS spans FROM t");
    create(&server, "clock", "SELECT now() AS moment, current_date AS day");

    let mut postgres = server.postgres("");
    let parts =
        "SELECT extract(day FROM span), extract(hour FROM span), extract(day FROM spans[1]) FROM spans";
    assert_eq!(postgres.rows(parts), [["6", "19", "6"]]);
    // At any time, one of these zones has another date than UTC.
    for zone in ["Pacific/Kiritimati", "Etc/GMT+12"] {
        postgres.rows(&format!("SET TIME ZONE '{zone}'"));
        let clocks = "SELECT moment = now(), day = (now() AT TIME ZONE 'UTC')::date FROM clock";
        assert_eq!(postgres.rows(clocks), [["t", "t"]]);
    }
}
