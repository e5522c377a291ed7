//! `/openapi.json`: generates the `OpenAPI` document from the parameter and return types of the route handlers.

use std::collections::BTreeMap;

use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};

use crate::http::response::protocol::{MCP_PATH, otlp_signal};
use crate::http::response::{JSON, Problem};
use crate::http::routing::route::Route;

/// Returns the `OpenAPI` document for these routes. Routes that emulate another product's API are omitted.
pub(crate) fn document(routes: &[Route]) -> Value {
    let settings = SchemaSettings::draft2020_12().for_serialize();
    let mut schemas =
        settings.with(|settings| settings.definitions_path = "/components/schemas".into()).into_generator();
    let mut paths: BTreeMap<&str, BTreeMap<String, Value>> = BTreeMap::new();
    for route in routes.iter().filter(|route| !route.is_emulated) {
        let method = route.method.as_str().to_ascii_lowercase();
        paths.entry(route.path).or_default().insert(method, operation(route, &mut schemas));
    }
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Loghold", "version": env!("CARGO_PKG_VERSION") },
        // A reverse proxy may mount the API under a path prefix, so the server URL is relative to this document.
        "servers": [{ "url": "." }],
        "paths": paths,
        "components": {
            "schemas": schemas.take_definitions(true),
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
        },
        // Authentication is optional: a token is required only if the server was started with one.
        "security": [{}, { "token": [] }],
    })
}

fn operation(route: &Route, schemas: &mut SchemaGenerator) -> Value {
    let is_otlp = otlp_signal(route.path).is_some();
    let is_mcp = route.path == MCP_PATH;
    let contents: Map<String, Value> = match (route.schema)(schemas) {
        Some(schema) => Map::from_iter([(JSON.to_owned(), json!({ "schema": schema }))]),
        None => route
            .response_types
            .iter()
            .map(|media_type| {
                let json_type = if *media_type == JSON && (is_otlp || is_mcp) { "object" } else { "string" };
                ((*media_type).to_owned(), json!({ "schema": { "type": json_type } }))
            })
            .collect(),
    };

    // OTLP defines its own error body, in the encoding of the request. MCP has JSON-RPC errors besides ours.
    let mut errors = if is_otlp || is_mcp { contents.clone() } else { Map::new() };
    if !is_otlp {
        let problem = json!({ "schema": schemas.subschema_for::<Problem>() });
        errors.insert("application/problem+json".to_owned(), problem);
    }
    let mut responses = BTreeMap::from([
        (route.status.as_str(), json!({ "description": route.summary, "content": contents })),
        ("default", json!({ "description": "The reason for the failure", "content": errors })),
    ]);
    if is_mcp {
        responses.insert("202", json!({ "description": "The notification is accepted" }));
    }

    let parameters: Vec<Value> =
        route.parameters.schemas.iter().map(|(name, schema)| parameter(route, name, schema)).collect();
    let mut operation = BTreeMap::from([
        ("summary", json!(route.summary)),
        ("parameters", json!(parameters)),
        ("responses", json!(responses)),
    ]);
    if let Some(scope) = route.scope {
        operation.insert("security", json!([{}, { "token": [scope.name()] }]));
    }
    if let Some(media_type) = route.request_type {
        operation.insert("requestBody", json!({ "required": true, "content": { media_type: {} } }));
    }
    json!(operation)
}

fn parameter(route: &Route, name: &str, schema: &Value) -> Value {
    let mut schema = schema.as_object().cloned().unwrap_or_default();
    let description = schema.remove("description");
    // An optional parameter is omitted, never null, so drop the `null` type that `Option` adds.
    if let Some(Value::Array(mut types)) = schema.get("type").cloned() {
        types.retain(|json_type| json_type != "null");
        schema.insert(
            "type".to_owned(),
            if let [only] = types.as_slice() { only.clone() } else { types.into() },
        );
    }
    let location = if route.is_path_param(name) { "path" } else { "query" };
    let is_required = route.parameters.required.iter().any(|required| required == name);
    json!({ "name": name, "in": location, "required": is_required, "description": description, "schema": schema })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_parameter_has_a_meaning_and_a_type() {
        for route in crate::http::routes::all() {
            for (name, schema) in &route.parameters.schemas {
                let described = parameter(&route, name, schema);
                assert!(
                    described["description"].is_string() && !described["schema"]["type"].is_null(),
                    "{name} of {}",
                    route.path
                );
            }
        }
    }
}
