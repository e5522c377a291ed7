//! The routes below `/subjects` and `/compatibility`.

use std::collections::BTreeSet;

use schemas::{Registration, Registry, RegistryError, Version, VersionRef};
use serde_json::json;

use crate::auth::permissions::Scope;
use crate::http::registry::call::{Call, Outcome, Reply, is_on, no_scope};
use crate::http::response::Problem;

#[expect(clippy::unnecessary_wraps, reason = "all handlers have one signature")]
pub(super) fn list(call: &Call, registry: Registry<'_>) -> Outcome {
    let versions = call.listed_versions(registry);
    let mut subjects: BTreeSet<&str> = versions.iter().map(|version| version.subject.as_str()).collect();
    if is_on(call.params.deleted_only.as_ref()) {
        subjects.retain(|subject| registry.versions(subject, false).is_err());
    }
    Ok(Reply::json(&json!(call.page(subjects))))
}

pub(super) fn versions(call: &Call, registry: Registry<'_>) -> Outcome {
    let mut versions = registry.versions(call.visible_subject()?, call.includes_deleted())?;
    versions.retain(|version| version.is_deleted || !is_on(call.params.deleted_only.as_ref()));
    Ok(Reply::json(&json!(call.page(versions.iter().map(|version| version.number)))))
}

pub(super) fn version(call: &Call, registry: Registry<'_>) -> Outcome {
    Ok(Reply::json(&call.describe_version(registry, &visible_version(call, registry)?)?))
}

pub(super) fn text(call: &Call, registry: Registry<'_>) -> Outcome {
    let schema = registry.schema(visible_version(call, registry)?.id).ok_or_else(RegistryError::no_schema)?;
    call.text_of(registry, &schema).map(Reply::text)
}

pub(super) fn referrers(call: &Call, registry: Registry<'_>) -> Outcome {
    let ids = registry.referrers(&visible_version(call, registry)?);
    Ok(Reply::json(&json!(
        call.page(ids.into_iter().filter(|id| call.permissions.can_see_schema(registry, *id)))
    )))
}

pub(super) fn look_up(call: &Call, registry: Registry<'_>) -> Outcome {
    let subject = call.visible_subject()?;
    let version = registry.look_up(subject, &registration(call, registry)?, call.includes_deleted())?;
    Ok(Reply::json(&call.describe_version(registry, &version)?))
}

pub(super) fn register(call: &Call, registry: Registry<'_>) -> Outcome {
    let subject = call.subject_with(Scope::Append)?.unwrap_or_default();
    let request = registration(call, registry)?;
    let (version, edits) = registry.register(subject, &request)?;
    // An id holds for all streams, so choosing one could change how another stream's values are decoded.
    if request.imported_id().is_some() && !edits.is_empty() && !call.permissions.allows_all(Scope::Administer)
    {
        return Err(no_scope(Scope::Administer.name(), None));
    }
    let mut entries = registry.0.clone();
    entries.extend(edits.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))));
    Ok(Reply::after(edits, &call.describe_version(Registry(&entries), &version)?))
}

pub(super) fn check(call: &Call, registry: Registry<'_>) -> Outcome {
    let subject = call.visible_subject()?;
    let version = call.params.version.as_deref().map(str::parse).transpose()?;
    let messages = registry.incompatibilities(subject, &registration(call, registry)?, version)?;
    Ok(Reply::json(&json!({ "is_compatible": messages.is_empty(), "messages": messages })))
}

pub(super) fn delete(call: &Call, registry: Registry<'_>) -> Outcome {
    let subject = call.subject_with(Scope::Administer)?.unwrap_or_default();
    let (numbers, edits) = registry.delete_subject(subject, is_on(call.params.permanent.as_ref()))?;
    Ok(Reply::after(edits, &json!(numbers)))
}

pub(super) fn delete_version(call: &Call, registry: Registry<'_>) -> Outcome {
    let subject = call.subject_with(Scope::Administer)?.unwrap_or_default();
    let (number, edits) =
        registry.delete_version(subject, wanted(call)?, is_on(call.params.permanent.as_ref()))?;
    Ok(Reply::after(edits, &json!(number)))
}

fn wanted(call: &Call) -> Result<VersionRef, RegistryError> {
    call.params.version.as_deref().unwrap_or_default().parse()
}

/// A client may also read the versions that its own schemas refer to, because it cannot use those otherwise.
fn visible_version(call: &Call, registry: Registry<'_>) -> Result<Version, Problem> {
    let subject = call.params.subject.as_deref().unwrap_or_default();
    let version = registry.version(subject, wanted(call)?, call.includes_deleted());
    if !version.as_ref().is_ok_and(|version| call.permissions.can_see_schema(registry, version.id)) {
        call.ensure_visible(subject)?;
    }
    Ok(version?)
}

/// Returns the schema in the body. A reference would let the client read a schema, so it must be visible already.
fn registration(call: &Call, registry: Registry<'_>) -> Result<Registration, Problem> {
    let request: Registration = call.body()?;
    for reference in request.references() {
        let version = reference.version.to_string().parse();
        let version = version.and_then(|wanted| registry.version(&reference.subject, wanted, false));
        if !version.is_ok_and(|version| call.permissions.can_see_schema(registry, version.id)) {
            call.ensure_visible(&reference.subject)?;
        }
    }
    Ok(request)
}
