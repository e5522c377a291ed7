//! The paths of the API, as requests are checked against them, and `/openapi.json`, which describes them for
//! programs and code generators.

use std::collections::BTreeMap;

use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Value, json};

use crate::chunk_report::ChunkReport;
use crate::commands::chunk::find::Found;
use crate::commands::fleet::report::FleetReport;
use crate::commands::lease::LeaseReport;
use crate::commands::log::trim::Trimmed;
use crate::commands::serve::api::answers::{
    Assigned, Chunks, Coverage, Datasets, Files, Leased, Leases, LimitsReport, Overview, Sealing, Verified,
};
use crate::commands::serve::api::history::History;
use crate::commands::serve::api::log::LogReport;
use crate::commands::serve::api::reply::{EVENTS, JSON, LINES, OPEN_METRICS, PLAIN_METRICS, Problem};
use crate::commands::status::report::StatusReport;
use crate::protocol::Appended;

/// What can be done with a path.
#[derive(Debug)]
pub(super) struct Route {
    pub(super) method: &'static str,
    /// It may end with a name, which is in braces here.
    pub(super) path: &'static str,
    what: &'static str,
    /// The required parameters, and the optional ones.
    pub(super) needed: &'static [&'static str],
    pub(super) optional: &'static [&'static str],
    answer: Answer,
}

#[derive(Debug, Clone, Copy)]
enum Answer {
    /// Text of this media type.
    Text(&'static str),
    Json(fn(&mut SchemaGenerator) -> Schema),
}

/// The parameters that are true or false.
pub(super) const SWITCHES: [&str; 6] = ["dry-run", "follow", "force", "overview", "seen-by-all", "verbose"];

/// The parameters and their descriptions.
const PARAMETERS: [(&str, &str); 35] = [
    ("after", "The `next` of the previous page"),
    ("before", "The first record that stays"),
    (
        "behind",
        "Append only if this is the last record, given by its id or its `at`, even if it was trimmed; 0: if there has been none",
    ),
    ("block", "A block number"),
    ("blocks", "Blocks, as `0..100` without the last one, or `0..=99`"),
    ("connections", "The most requests to sources at the same time, 1 to 1024"),
    ("consumer", "Begin after the position of this consumer. A new consumer is created"),
    ("dataset", "A dataset: its name, or its id"),
    ("dry-run", "Report what would remain, and remove nothing"),
    (
        "durability",
        "Answer when the records are safe: `disk` from a power cut (the default), `os` from the end of the program; `memory` means `os`",
    ),
    ("follow", "Continue with new records as they arrive"),
    ("for", "How long the lease lasts from now on, such as 10m (the default)"),
    (
        "force",
        "Also remove records that a consumer has not seen, in a trim, or that are sealed, in a truncate",
    ),
    ("from", "The first record, given by its id or its `at`"),
    ("id", "The id of a chunk, or its first digits"),
    (
        "keep",
        "Records to keep: an age such as 7d, a size such as 10GiB, `unseen` for those that a consumer has not seen, or `all`; repeatable",
    ),
    ("keep-bytes", "Keep about this much of the last records, such as 10GiB, in whole data files"),
    ("keep-records", "Keep this many of the last records"),
    ("keep-free", "Space to keep free on each disk, such as 10GiB"),
    ("last", "The last record that stays; 0 removes all"),
    ("limit", "The most rows to return"),
    ("limit-rate", "The total download rate, such as 10MiB/s, or `none`"),
    ("name", "A name: 1 to 64 of a-z 0-9 . _ -"),
    ("older-than", "Remove records that are older than this, such as 7d"),
    ("only", "Only these chunks, given by their ids or first digits; repeatable. Without it, all chunks"),
    ("overview", "Send the whole state, as in `/v1/overview`, once a second"),
    ("owner", "A note on who needs the files"),
    ("parts", "The number of parts to divide the blocks into, 1 to 4096"),
    (
        "position",
        "The last record that the consumer no longer needs; 0: none. Give its `at`, which stays correct after a rollback, or its id",
    ),
    ("seen-by-all", "Remove only records that all consumers have seen"),
    (
        "start",
        "Where a new consumer begins, or a reader without one: `first`, `end`, or a time such as 15m ago",
    ),
    ("state", "Only chunks in this state; repeatable"),
    ("table", "Only files of this table; repeatable"),
    ("type", "The type of the records; repeatable for reading"),
    ("verbose", "List all checks, and all current problems"),
];

const APPEND: &str = "Append the body as one record. With `application/x-ndjson`, each line is a record; with `application/x-loghold-records`, each record follows its length (4 bytes, little-endian). Either all records are appended or none";

pub(super) static PATHS: [Route; 34] = [
    route("GET", "/livez", "Check that the program answers").takes(&["verbose"]),
    route("GET", "/readyz", "Check that queries can be sent here, and show why if not").takes(&["verbose"]),
    route("GET", "/metrics", "Metrics for Prometheus").text(OPEN_METRICS),
    route("GET", "/openapi.json", "This description").json::<Value>(),
    route("GET", "/v1/status", "The state of the chunks, disks and sources").json::<StatusReport>(),
    route("GET", "/v1/overview", "The data of the status page").json::<Overview>(),
    route("GET", "/v1/history", "Transferred bytes and free space in the last hour").json::<History>(),
    route("GET", "/v1/fleet", "The workers that share chunks with this one").json::<FleetReport>(),
    route("GET", "/v1/datasets", "The blocks that can be read").json::<Datasets>(),
    route("GET", "/v1/coverage", "The state of a dataset's blocks, part by part")
        .needs(&["dataset"])
        .takes(&["blocks", "parts"])
        .json::<Coverage>(),
    route("GET", "/v1/chunks", "Chunks, page by page")
        .takes(&["dataset", "state", "after", "limit"])
        .json::<Chunks>(),
    route("GET", "/v1/chunks/{id}", "One chunk").json::<ChunkReport>(),
    route("GET", "/v1/find", "The chunk that contains a block").needs(&["dataset", "block"]).json::<Found>(),
    route("GET", "/v1/why", "The state of the chunks that contain a block")
        .needs(&["dataset", "block"])
        .json::<Chunks>(),
    route("GET", "/v1/files", "The files that contain a range of blocks")
        .needs(&["dataset"])
        .takes(&["blocks", "table"])
        .json::<Files>(),
    route("GET", "/v1/assignment", "The progress of the last assignment").json::<Assigned>(),
    route("PUT", "/v1/assignment", "Keep exactly the chunks that these descriptors name")
        .takes(&["name"])
        .json::<Assigned>(),
    route("POST", "/v1/verify", "Compare chunks with their digests, and download damaged ones again")
        .takes(&["only"])
        .json::<Verified>(),
    route("GET", "/v1/limits", "The limits of downloads").json::<LimitsReport>(),
    route("PUT", "/v1/limits", "Change the limits of downloads until the program ends")
        .takes(&["limit-rate", "connections", "keep-free"])
        .json::<LimitsReport>(),
    route("GET", "/v1/leases", "Active leases").json::<Leases>(),
    route("POST", "/v1/leases", "Take a lease on the files that contain a range of blocks")
        .needs(&["dataset"])
        .takes(&["blocks", "table", "name", "owner", "for"])
        .json::<Leased>(),
    route("PUT", "/v1/leases/{name}", "Renew a lease").takes(&["for"]).json::<LeaseReport>(),
    route("DELETE", "/v1/leases/{name}", "End a lease, even that of another program").json::<LeaseReport>(),
    route("GET", "/v1/sealing", "The progress of each sealer, and what it waits for").json::<Sealing>(),
    route("GET", "/v1/log", "The log and its consumers").json::<LogReport>(),
    route(
        "GET",
        "/v1/log/records",
        "Records, one JSON object per line, or as server-sent events for clients that accept only those",
    )
    .takes(&["from", "consumer", "start", "type", "limit", "follow"])
    .text(LINES),
    route("POST", "/v1/log/records", APPEND).takes(&["type", "durability", "behind"]).json::<Appended>(),
    route("PUT", "/v1/log/consumers/{name}", "Set the position of a consumer")
        .needs(&["position"])
        .json::<LogReport>(),
    route("DELETE", "/v1/log/consumers/{name}", "Remove a consumer").json::<LogReport>(),
    route("POST", "/v1/log/trim", "Remove old records, if all consumers have seen them")
        .takes(&["before", "older-than", "keep-records", "keep-bytes", "seen-by-all", "force", "dry-run"])
        .json::<Trimmed>(),
    route("POST", "/v1/log/truncate", "Remove all records after a given one, if none of them is sealed")
        .needs(&["last"])
        .takes(&["force"])
        .json::<Trimmed>(),
    route("PUT", "/v1/log/keep", "Change what the log keeps until the program ends, as with `--keep`")
        .needs(&["keep"])
        .json::<LogReport>(),
    route("GET", "/v1/events", "Changes as they happen, as server-sent events")
        .takes(&["overview"])
        .text(EVENTS),
];

const fn route(method: &'static str, path: &'static str, what: &'static str) -> Route {
    Route { method, path, what, needed: &[], optional: &[], answer: Answer::Text("text/plain") }
}

impl Route {
    const fn needs(self, needed: &'static [&'static str]) -> Route {
        Route { needed, ..self }
    }

    const fn takes(self, optional: &'static [&'static str]) -> Route {
        Route { optional, ..self }
    }

    const fn text(self, kind: &'static str) -> Route {
        Route { answer: Answer::Text(kind), ..self }
    }

    const fn json<T: JsonSchema>(self) -> Route {
        Route { answer: Answer::Json(SchemaGenerator::subschema_for::<T>), ..self }
    }

    /// Returns the name at the end of a path. It is empty if this route has none. Returns `None` for the path
    /// of another route.
    pub(super) fn name_in<'a>(&self, path: &'a str) -> Option<&'a str> {
        match self.path.split_once('{') {
            Some((start, _)) => path.strip_prefix(start),
            None => (path == self.path).then_some(""),
        }
    }

    /// Returns the media type of the request's body, if it has one.
    pub(super) fn body(&self) -> Option<&'static str> {
        match (self.method, self.path) {
            ("PUT", "/v1/assignment") => Some(JSON),
            ("POST", "/v1/log/records") => Some("application/octet-stream"),
            _ => None,
        }
    }
}

/// Returns the description of the API in the format of `OpenAPI`.
pub(super) fn openapi() -> Value {
    let settings = SchemaSettings::draft2020_12().for_serialize();
    let mut schemas =
        settings.with(|own| own.definitions_path = "/components/schemas".into()).into_generator();
    let problem = schemas.subschema_for::<Problem>();
    let mut paths: BTreeMap<&str, BTreeMap<String, BTreeMap<&str, Value>>> = BTreeMap::new();
    for path in &PATHS {
        let (kind, content) = match path.answer {
            Answer::Text(kind) => (kind, json!({ "type": "string" })),
            Answer::Json(schema) => ("application/json", json!(schema(&mut schemas))),
        };
        let mut contents = BTreeMap::from([(kind, json!({ "schema": content }))]);
        if kind == OPEN_METRICS {
            contents.insert(PLAIN_METRICS, json!({ "schema": { "type": "string" } }));
        }
        let makes = ["/v1/leases", "/v1/log/records"].contains(&path.path) && path.method == "POST";
        let status = if makes { "201" } else { "200" };
        let responses = json!({
            status: { "description": path.what, "content": contents },
            "default": {
                "description": "The reason for the failure",
                "content": { "application/problem+json": { "schema": problem } },
            },
        });
        let mut operation = BTreeMap::from([
            ("summary", json!(path.what)),
            ("parameters", json!(parameters(path))),
            ("responses", responses),
        ]);
        if let Some(kind) = path.body() {
            operation.insert("requestBody", json!({ "required": true, "content": { kind: {} } }));
        }
        paths.entry(path.path).or_default().insert(path.method.to_ascii_lowercase(), operation);
    }
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Loghold", "version": env!("CARGO_PKG_VERSION") },
        "paths": paths,
        "components": {
            "schemas": schemas.take_definitions(true),
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
        },
        // A token is needed only if the program was started with one.
        "security": [{}, { "token": [] }],
    })
}

fn parameters(path: &Route) -> Vec<Value> {
    let one = |name: &str, place: &str, is_needed: bool| {
        let meaning = PARAMETERS.iter().find(|(known, _)| *known == name).map(|(_, meaning)| *meaning);
        let schema = match name {
            "before" | "block" | "connections" | "keep-records" | "last" | "limit" | "parts" => {
                json!({ "type": "integer", "minimum": 0 })
            }
            // An id, or a place such as `10.1797897430123456`.
            "behind" | "from" | "position" => {
                json!({ "type": ["integer", "string"], "minimum": 0, "pattern": r"^[1-9][0-9]*\.[0-9]+$" })
            }
            "type" if path.method == "POST" => json!({ "type": "integer", "minimum": 0 }),
            _ if SWITCHES.contains(&name) => json!({ "type": "boolean", "default": false }),
            "keep" | "only" | "state" | "table" | "type" => {
                json!({ "type": "array", "items": { "type": "string" } })
            }
            _ => json!({ "type": "string" }),
        };
        json!({ "name": name, "in": place, "required": is_needed, "description": meaning, "schema": schema })
    };
    let named = path.path.split_once('{').map(|(_, name)| one(name.trim_end_matches('}'), "path", true));
    let needed = path.needed.iter().map(|name| one(name, "query", true));
    let optional = path.optional.iter().map(|name| one(name, "query", false));
    named.into_iter().chain(needed).chain(optional).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_parameter_has_a_meaning() {
        for path in &PATHS {
            for parameter in parameters(path) {
                assert!(parameter["description"].is_string(), "{} of {}", parameter["name"], path.path);
            }
        }
    }
}
