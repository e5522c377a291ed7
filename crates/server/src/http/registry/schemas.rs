//! The routes below `/schemas`.

use std::collections::BTreeSet;

use schemas::{Registry, RegistryError, SchemaId, Version};
use serde_json::{Value, json};

use crate::http::registry::call::{Call, Outcome, Reply, is_on};
use crate::http::response::Problem;

#[expect(clippy::unnecessary_wraps, reason = "all handlers have one signature")]
pub(super) fn contexts(_: &Call, _: Registry<'_>) -> Outcome {
    Ok(Reply::json(&json!(["."])))
}

#[expect(clippy::unnecessary_wraps, reason = "all handlers have one signature")]
pub(super) fn types(_: &Call, _: Registry<'_>) -> Outcome {
    Ok(Reply::json(&json!(["JSON", "PROTOBUF", "AVRO"])))
}

pub(super) fn list(call: &Call, registry: Registry<'_>) -> Outcome {
    let mut versions = call.listed_versions(registry);
    versions.sort_by(|one, other| one.subject.cmp(&other.subject));
    if is_on(call.params.latest_only.as_ref()) {
        let subjects = versions.chunk_by(|one, other| one.subject == other.subject);
        versions = subjects.filter_map(|versions| versions.last().cloned()).collect();
    }
    let described = call.page(&versions).into_iter().map(|version| call.describe_version(registry, version));
    Ok(Reply::json(&described.collect::<Result<Value, _>>()?))
}

pub(super) fn show(call: &Call, registry: Registry<'_>) -> Outcome {
    Ok(Reply::json(&call.describe_schema(registry, visible_id(call, registry)?)?.into()))
}

pub(super) fn text(call: &Call, registry: Registry<'_>) -> Outcome {
    let schema = registry.schema(visible_id(call, registry)?).ok_or_else(RegistryError::no_schema)?;
    call.text_of(registry, &schema).map(Reply::text)
}

pub(super) fn subjects(call: &Call, registry: Registry<'_>) -> Outcome {
    let subjects: BTreeSet<String> =
        uses(call, registry)?.into_iter().map(|version| version.subject).collect();
    Ok(Reply::json(&json!(call.page(subjects))))
}

pub(super) fn versions(call: &Call, registry: Registry<'_>) -> Outcome {
    let describe = |version: Version| json!({ "subject": version.subject, "version": version.number });
    Ok(Reply::json(&call.page(uses(call, registry)?).into_iter().map(describe).collect()))
}

fn uses(call: &Call, registry: Registry<'_>) -> Result<Vec<Version>, Problem> {
    let id = visible_id(call, registry)?;
    Ok(call.listed_versions(registry).into_iter().filter(|version| version.id == id).collect())
}

/// A schema that the client may not see is reported as missing.
fn visible_id(call: &Call, registry: Registry<'_>) -> Result<u32, RegistryError> {
    let number = call.params.id.as_ref().and_then(|id| id.parse().ok()).map(SchemaId::Number);
    let guid = call.params.guid.as_ref().and_then(|guid| guid.parse().ok()).map(SchemaId::Guid);
    let id = number.or(guid).and_then(|id| registry.identify(id)).map(|(id, _)| id);
    let given = call.params.id.as_deref().or(call.params.guid.as_deref()).unwrap_or_default();
    id.filter(|id| call.permissions.can_see_schema(registry, *id))
        .ok_or_else(|| RegistryError::unknown_id(given))
}
