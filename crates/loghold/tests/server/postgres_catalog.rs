//! The catalog on the `PostgreSQL` port, across tokens, restarts and many streams. `postgres_sql/catalog.slt` has its SQL.

use serde_json::json;

use crate::harness::TestServer;

const ADMIN: &str = "token-of-the-admin";
const READER: &str = "token-of-the-reader";

#[test]
fn nothing_reveals_a_table_that_only_the_previous_client_of_the_engine_may_read() {
    let mut server = TestServer::stopped();
    server.write("tokens", format!("{ADMIN}\n{READER} read=events\n"));
    server.restart("--postgres 0 --http-token tokens --queries 1");
    server.post("events", r#"{"n":1}"#).token(ADMIN).expect(201);
    server.post("secrets", r#"{"secret_pay":1}"#).token(ADMIN).expect(201);
    let mut admin = server.postgres(ADMIN);
    let mut reader = server.postgres(READER);
    let oid = admin.rows("SELECT 'secrets'::regclass::oid").concat().concat();

    let tables = ["pg_class", "pg_attribute", "pg_tables"].map(str::to_owned);
    let views = ["tables", "columns", "table_privileges"].map(|name| format!("information_schema.{name}"));
    let values = [format!("(SELECT {oid}::regclass)"), "(SELECT to_regclass('secrets'))".to_owned()];
    for table in tables.iter().chain(&views).chain(&values) {
        let sql = format!("SELECT * FROM {table} t");
        let sees_it =
            [&mut admin, &mut reader].map(|client| client.rows(&sql).concat().concat().contains("secret"));
        assert_eq!(sees_it, [true, false], "{table}");
    }
    let by_oid = format!("SELECT pg_table_is_visible({oid}), has_table_privilege({oid}, 'select')");
    assert_eq!(reader.rows(&by_oid), [["NULL", "NULL"]]);
    for sql in [
        "SELECT 'NAME'::regclass",
        "SELECT has_table_privilege('NAME', 'select')",
        "SELECT * FROM public.NAME",
    ] {
        let errors =
            ["secrets", "secretz"].map(|name| reader.error(&sql.replace("NAME", name)).replace(name, "NAME"));
        assert_eq!(errors[0], errors[1]);
    }
    let over_http = server.query("SELECT * FROM information_schema.columns").token(READER).expect(200).text();
    assert!(over_http.contains("events") && !over_http.contains("secret"), "{over_http}");
}

#[test]
fn an_oid_stays_when_a_stream_with_the_same_hash_appears_and_after_a_restart() {
    let mut server = TestServer::start("--postgres 0");
    let sql = "SELECT relname, oid FROM pg_class WHERE relnamespace = 'public'::regnamespace ORDER BY oid";
    server.append_numbers("t622382", [1]);
    assert_eq!(server.postgres("").rows(sql), [["t622382", "1407868162"]]);
    server.append_numbers("t439599", [1]);
    let both = [["t622382", "1407868162"], ["t439599", "1407868163"]];
    assert_eq!(server.postgres("").rows(sql), both);
    server.restart("--postgres 0");
    assert_eq!(server.postgres("").rows(sql), both);
}

#[test]
fn the_catalog_has_more_tables_than_a_query_may_read_and_an_unreadable_one_hides_no_other() {
    let mut server = TestServer::start("--postgres 0 --seal-after 1h");
    for number in 0..66 {
        server.append_numbers(&format!("t{number}"), [1]);
    }
    server.terminate();
    server.write("data/streams/t0/stream.json", r#"{"version":99}"#);
    server.restart("--postgres 0 --seal-after 1h");
    let mut client = server.postgres("");
    assert!(client.query("SELECT * FROM t0").error.is_some());
    let sql = "SELECT count(DISTINCT c.oid), count(a.attname) FROM pg_class c \
               LEFT JOIN pg_attribute a ON a.attrelid = c.oid AND a.attname = 'n' \
               WHERE c.relnamespace = 'public'::regnamespace";
    assert_eq!(client.rows(sql), [["66", "65"]]);
}

#[test]
fn each_column_has_the_same_type_in_the_catalog_and_in_a_result() {
    let server = TestServer::start("--postgres 0");
    server.run("stream pin t price decimal(9,2)");
    server.append(
        "t",
        r#"{"price":1.5,"day":"2031-01-02","ok":true,"peer":{"port":80},"tags":["a"],"ms":0.5}"#,
    );
    let mut client = server.postgres("");
    for table in ["t", "pg_type", "pg_index", "pg_database", "pg_roles", "information_schema.columns"] {
        let columns = client.query(&format!("SELECT * FROM {table}")).columns;
        let described: Vec<_> = columns.into_iter().map(|(name, oid)| [name, oid.to_string()]).collect();
        let sql = format!(
            "SELECT attname, atttypid FROM pg_attribute WHERE attrelid = '{table}'::regclass ORDER BY attnum"
        );
        assert_eq!(client.rows(&sql), described, "{table}");
    }
    let price = "SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attname = 'price'";
    assert_eq!(client.rows(price), [["numeric(9,2)"]]);
}

#[test]
fn a_dataset_is_a_schema_and_is_renamed_if_postgresql_has_its_name() {
    for (dataset, schema) in [("d", "d"), ("public", "namespace:public")] {
        let mut server = TestServer::stopped();
        server.write_plan();
        server.write("plan.toml", server.read("plan.toml").replace("'d'", &format!("'{dataset}'")));
        server.pipe(r#"{"n":7}"#, "log --log log append").exit(0);
        server.restart("--postgres 0 --plan plan.toml --log log");
        let mut client = server.postgres("");
        let sql = "SELECT table_schema FROM information_schema.columns WHERE table_name = 't' AND column_name = 'n'";
        assert_eq!(client.rows(sql), [[schema]]);
        assert_eq!(client.rows(&format!("SELECT n FROM \"{schema}\".t")), [["7"]]);
        assert_eq!(server.rows(sql), json!([{"table_schema": dataset}]));
    }
}
