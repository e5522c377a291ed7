//! The routes of the Schema Registry, their rights, and where its schemas are stored.

use serde_json::{Value, json};

use crate::harness::kafka::batch;
use crate::harness::schemas::{framed, record};
use crate::harness::{TestServer, assert_contains, pluck};

const ADMIN: &str = "token-of-the-admin";
const PRODUCER: &str = "token-of-the-producer";

fn long(name: &str) -> Value {
    record(&[(name, json!("long"))])
}

#[track_caller]
fn error_code(server: &TestServer, method: &str, path: &str) -> Value {
    server.request(method, path).send().json()["error_code"].take()
}

#[test]
fn a_version_is_deleted_softly_and_then_for_good() {
    let server = TestServer::start("");
    let id = server.register("t-value", &long("n"));
    assert_eq!(server.register("other", &long("n")), id);
    assert_eq!(error_code(&server, "DELETE", "/subjects/t-value?permanent=true"), 40405);
    assert_eq!(server.request("DELETE", "/subjects/t-value").expect(200).json(), json!([1]));
    assert_eq!(error_code(&server, "GET", "/subjects/t-value/versions/1"), 40401);
    assert_eq!(server.get("/subjects?deleted=true").expect(200).json(), json!(["other", "t-value"]));
    assert_eq!(server.get(&format!("/schemas/ids/{id}/subjects")).expect(200).json(), json!(["other"]));
    server.request("DELETE", "/subjects/other/versions/latest").expect(200);
    assert_eq!(server.get(&format!("/schemas/ids/{id}/schema")).expect(200).json(), long("n"));
    for subject in ["t-value", "other"] {
        server.request("DELETE", &format!("/subjects/{subject}?permanent=true")).expect(200);
    }
    assert_eq!(error_code(&server, "GET", &format!("/schemas/ids/{id}")), 40403);
    assert_eq!(error_code(&server, "GET", "/associations/resources/a/b"), 404);
}

#[test]
fn a_level_is_enforced_or_refused() {
    let server = TestServer::start("");
    let set_level = |subject: &str, level: &str| {
        server
            .request("PUT", &format!("/config/{subject}"))
            .body(json!({ "compatibility": level }).to_string())
    };
    let double = record(&[("n", json!("double"))]);
    server.register("t-value", &long("n"));
    assert_contains(
        server.post_schema("/subjects/t-value/versions", &long("m")).expect(409).text(),
        "version 1",
    );
    let is_compatible = || {
        server.post_schema("/compatibility/subjects/t-value/versions/latest", &double).expect(200).json()["is_compatible"].take()
    };
    assert_eq!(is_compatible(), true);
    set_level("t-value", "FULL").expect(200);
    assert_eq!(is_compatible(), false);
    let json_schema = json!({ "schemaType": "JSON", "schema": "{}" }).to_string();
    server.request("POST", "/subjects/j/versions").body(json_schema).expect(200);
    set_level("j", "BACKWARD").expect(200);
    let narrower = json!({ "schemaType": "JSON", "schema": r#"{"type":"string"}"# }).to_string();
    server.request("POST", "/subjects/j/versions").body(narrower).expect(409);
    server.request("PUT", "/config").body(r#"{"compatibility":"NONE","validateRules":true}"#).expect(400);
}

#[test]
fn an_index_may_have_the_name_of_a_path_of_the_registry() {
    let server = TestServer::start("");
    server.request("POST", "/config/_bulk").body("{\"index\":{}}\n{\"n\":1}\n").expect(200);
    assert_eq!(server.column("config", "n"), json!([1]));
    server.register("_internal-value", &long("n"));
    server.register("events", &long("n"));
}

#[test]
fn the_rights_on_a_stream_cover_its_subjects_and_no_others() {
    let mut server = TestServer::start("");
    let own = server.register("t-value", &long("n"));
    let foreign = server.register("hr-value", &long("salary"));
    server.kafka().create_topic(1, "delete");
    server.write("tokens", format!("{ADMIN}\n{PRODUCER} append=t\n"));
    server.restart("--http-token tokens");
    assert_eq!(server.get("/subjects").expect(401).json()["error_code"], 401);
    assert_eq!(server.get("/subjects").token(PRODUCER).expect(200).json(), json!(["t-value"]));
    assert_eq!(pluck(&server.get("/schemas").token(PRODUCER).expect(200).json(), "id"), json!([own]));
    let schema = json!({ "schema": long("k").to_string() });
    let with = |key: &str, value: Value| json!({ "schema": schema["schema"], key: value });
    let reference = json!([{ "name": "R", "subject": "hr-value", "version": 1 }]);
    for (method, path, body, status) in [
        ("GET", format!("/schemas/ids/{foreign}"), json!({}), 404),
        ("GET", "/subjects/hr-value/versions/1".to_owned(), json!({}), 403),
        ("POST", "/subjects/hr-value/versions".to_owned(), schema.clone(), 403),
        ("POST", "/subjects/t-key/versions".to_owned(), with("references", reference), 403),
        ("POST", "/subjects/t-key/versions".to_owned(), with("id", json!(7)), 403),
        ("POST", "/subjects/t-key/versions".to_owned(), schema.clone(), 200),
        ("PUT", "/config/t-value".to_owned(), json!({ "compatibility": "NONE" }), 403),
    ] {
        let request = server.request(method, &path).token(PRODUCER);
        if method == "GET" { request } else { request.body(body.to_string()) }.expect(status);
    }
    let produce = |id| server.kafka().with_token(PRODUCER).try_produce(&[(0, batch([framed(id, &[2])], 1))]);
    assert_eq!((produce(foreign), produce(own)), (vec![Err(29)], vec![Ok(0)]));
}

#[test]
fn each_copy_of_the_schemas_and_views_repairs_the_other() {
    let mut server = TestServer::start("");
    let id = server.register("t-value", &long("n"));
    server.request("PUT", "/v1/views/one").body("SELECT 1 AS n").expect(200);
    let assert_complete = |server: &TestServer| {
        server.get(&format!("/schemas/ids/{id}")).expect(200);
        assert_eq!(server.rows("FROM one"), json!([{"n": 1}]));
    };
    for lost in ["data/store/_definitions", "data/definitions", "data/store/_definitions"] {
        server.kill();
        server.remove(lost);
        server.restart("--take-over");
        assert_complete(&server);
    }
    server.kill();
    server.replace("data/definitions/all.json", "SELECT 1", "SELECT 2");
    server.restart("--take-over");
    assert_complete(&server);
    server.run("backup data copy");
    let later = server.register("later", &long("later"));
    server.restore("copy");
    server.restart("");
    assert_complete(&server);
    assert_ne!(server.register("later", &long("other")), later);
}
