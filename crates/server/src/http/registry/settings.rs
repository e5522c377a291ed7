//! The routes below `/config` and `/mode`.

use schemas::Registry;
use serde_json::{Map, Value, json};

use crate::auth::permissions::Scope;
use crate::http::registry::call::{Call, Outcome, Reply, is_on};
use crate::http::response::Problem;

pub(super) fn level(call: &Call, registry: Registry<'_>) -> Outcome {
    let level = match visible_subject(call)? {
        Some(subject) if !is_on(call.params.default_to_global.as_ref()) => registry.own_level(subject)?,
        subject => registry.level(subject),
    };
    Ok(Reply::json(&json!({ "compatibilityLevel": level })))
}

pub(super) fn set_level(call: &Call, _: Registry<'_>) -> Outcome {
    let subject = call.subject_with(Scope::Administer)?;
    let (level, edits) = Registry::set_level(subject, &only_setting(call, "compatibility")?)?;
    Ok(Reply::after(edits, &json!({ "compatibility": level })))
}

pub(super) fn unset_level(call: &Call, registry: Registry<'_>) -> Outcome {
    let (level, edits) = registry.unset_level(call.subject_with(Scope::Administer)?)?;
    Ok(Reply::after(edits, &json!({ "compatibilityLevel": level })))
}

pub(super) fn mode(call: &Call, registry: Registry<'_>) -> Outcome {
    let mode = match visible_subject(call)? {
        Some(subject) if !is_on(call.params.default_to_global.as_ref()) => registry.own_mode(subject)?,
        subject => registry.mode(subject),
    };
    Ok(Reply::json(&json!({ "mode": mode })))
}

pub(super) fn set_mode(call: &Call, _: Registry<'_>) -> Outcome {
    let subject = call.subject_with(Scope::Administer)?;
    let (mode, edits) = Registry::set_mode(subject, &only_setting(call, "mode")?)?;
    Ok(Reply::after(edits, &json!({ "mode": mode })))
}

pub(super) fn unset_mode(call: &Call, registry: Registry<'_>) -> Outcome {
    let (mode, edits) = registry.unset_mode(call.subject_with(Scope::Administer)?.unwrap_or_default())?;
    Ok(Reply::after(edits, &json!({ "mode": mode })))
}

fn visible_subject(call: &Call) -> Result<Option<&str>, Problem> {
    call.params.subject.as_ref().map(|_| call.visible_subject()).transpose()
}

/// Returns the one setting of the body that the registry has. Any other would not be enforced, so it is refused.
fn only_setting(call: &Call, name: &str) -> Result<String, Problem> {
    let mut settings: Map<String, Value> = call.body()?;
    let value = settings.remove(name).or_else(|| settings.remove("compatibilityLevel"));
    if let Some((other, _)) =
        settings.iter().find(|(_, value)| !matches!(value, Value::Null | Value::Bool(false)))
    {
        return Err(Problem::invalid(format!(
            "Loghold's Schema Registry lacks the setting {other}, and has only {name}"
        )));
    }
    Ok(value.as_ref().and_then(Value::as_str).unwrap_or_default().to_owned())
}
