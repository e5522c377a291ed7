//! `/openapi.json`: describes the routes for programs and code generators, from the types of their functions.

use std::collections::BTreeMap;

use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};

use crate::server::http::protocol::signal_at;
use crate::server::http::reply::{JSON, Problem};
use crate::server::http::route::Route;

/// Returns the description of these routes in the format of `OpenAPI`.
pub(super) fn of(routes: &[Route]) -> Value {
    let settings = SchemaSettings::draft2020_12().for_serialize();
    let mut schemas =
        settings.with(|own| own.definitions_path = "/components/schemas".into()).into_generator();
    let mut paths: BTreeMap<&str, BTreeMap<String, Value>> = BTreeMap::new();
    for route in routes.iter().filter(|route| !route.is_foreign) {
        paths
            .entry(route.path)
            .or_default()
            .insert(route.method.as_str().to_ascii_lowercase(), operation(route, &mut schemas));
    }
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Loghold", "version": env!("CARGO_PKG_VERSION") },
        // A proxy may have put the API below a path, so the address is relative to this document.
        "servers": [{ "url": "." }],
        "paths": paths,
        "components": {
            "schemas": schemas.take_definitions(true),
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
        },
        // A token is needed only if the program was started with one.
        "security": [{}, { "token": [] }],
    })
}

fn operation(route: &Route, schemas: &mut SchemaGenerator) -> Value {
    let is_otlp = signal_at(route.path).is_some();
    let contents: Map<String, Value> = match (route.schema)(schemas) {
        Some(schema) => Map::from_iter([(JSON.to_owned(), json!({ "schema": schema }))]),
        None => route
            .texts
            .iter()
            .map(|kind| ((*kind).to_owned(), json!({ "schema": { "type": if *kind == JSON && is_otlp { "object" } else { "string" } } })))
            .collect(),
    };
    // OTLP has its own form of a failure, in the encoding of the request.
    let problem = if is_otlp {
        contents.clone().into()
    } else {
        json!({ "application/problem+json": { "schema": schemas.subschema_for::<Problem>() } })
    };
    let responses = json!({
        route.status.as_str(): { "description": route.what, "content": contents },
        "default": { "description": "The reason for the failure", "content": problem },
    });
    let parameters: Vec<Value> =
        route.parameters.0.iter().map(|(name, schema)| parameter(route, name, schema)).collect();
    let mut operation = BTreeMap::from([
        ("summary", json!(route.what)),
        ("parameters", json!(parameters)),
        ("responses", responses),
    ]);
    operation.extend(route.scope.map(|scope| ("security", json!([{}, { "token": [scope.name()] }]))));
    operation
        .extend(route.body.map(|kind| ("requestBody", json!({ "required": true, "content": { kind: {} } }))));
    json!(operation)
}

fn parameter(route: &Route, name: &str, schema: &Value) -> Value {
    let mut schema = schema.as_object().cloned().unwrap_or_default();
    let description = schema.remove("description");
    // A parameter that is not needed is left out, and never null.
    if let Some(Value::Array(mut kinds)) = schema.get("type").cloned() {
        kinds.retain(|kind| kind != "null");
        schema.insert(
            "type".to_owned(),
            if let [only] = kinds.as_slice() { only.clone() } else { kinds.into() },
        );
    }
    let (place, is_needed) = (
        if route.is_in_path(name) { "path" } else { "query" },
        route.parameters.1.iter().any(|known| known == name),
    );
    json!({ "name": name, "in": place, "required": is_needed, "description": description, "schema": schema })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_parameter_has_a_meaning_and_a_type() {
        for route in crate::server::http::routes::all() {
            for (name, schema) in &route.parameters.0 {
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
