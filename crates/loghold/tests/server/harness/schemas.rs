//! Shortcuts for the Schema Registry, and for Avro records in the topic `t`.

use serde_json::{Value, json};

use super::TestServer;
use super::http::Request;
use super::kafka::batch;

/// Returns the schema of a record with these names and types.
pub(crate) fn record(fields: &[(&str, Value)]) -> Value {
    let fields: Value = fields.iter().map(|(name, kind)| json!({ "name": name, "type": kind })).collect();
    json!({ "type": "record", "name": "R", "fields": fields })
}

pub(crate) fn framed(id: u32, payload: &[u8]) -> Vec<u8> {
    [&[0][..], &id.to_be_bytes(), payload].concat()
}

impl TestServer {
    pub(crate) fn post_schema(&self, path: &str, schema: &Value) -> Request {
        self.request("POST", path).body(json!({ "schema": schema.to_string() }).to_string())
    }

    /// Returns the id of the schema.
    #[track_caller]
    pub(crate) fn register(&self, subject: &str, schema: &Value) -> u32 {
        let response = self.post_schema(&format!("/subjects/{subject}/versions"), schema).expect(200);
        response.json()["id"].as_u64().unwrap().try_into().unwrap()
    }

    pub(crate) fn produce_value(&self, value: &[u8]) {
        self.kafka().produce(&[(0, batch([value], 1))]);
    }

    /// Returns what a consumer gets from this offset on.
    pub(crate) fn consumed(&self, offset: i64) -> Vec<Vec<u8>> {
        self.kafka().read(0, offset).into_iter().map(|(_, value)| value).collect()
    }
}
