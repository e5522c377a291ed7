//! Avro. `apache-avro` parses schemas, `decode` reads values, and the registry compares `Resolved` schemas.

mod compatibility;
mod decode;
mod defaults;
mod outline;
mod plan;
mod resolved;

use std::sync::Once;

use apache_avro::validator::{self, RecordFieldNameValidator, SchemaNameValidator, SchemaNamespaceValidator};
use apache_avro::{AvroResult, Schema};
use serde_json::{Value, json};

use crate::avro::plan::Plan;
use crate::column::{self, Column};
use crate::source::{Source, ensure_name_len};

pub(crate) use crate::avro::resolved::Resolved;

/// The library's parser is recursive, and must fit the stack of any thread.
const JSON_DEPTH_MAX: usize = 80;

#[derive(Debug)]
pub(crate) struct Avro {
    plan: Plan,
}

/// Java's and Python's libraries accept names that the specification does not, such as Debezium's namespaces with hyphens.
struct AnyName;

/// Makes the Avro library accept the names that Java's does. The library fixes its rules at the first schema that it
/// parses, so a process that also reads Avro files must call this first.
pub fn accept_any_avro_names() {
    static VALIDATORS: Once = Once::new();
    VALIDATORS.call_once(|| {
        drop(validator::set_schema_name_validator(Box::new(AnyName)));
        drop(validator::set_schema_namespace_validator(Box::new(AnyName)));
        drop(validator::set_record_field_name_validator(Box::new(AnyName)));
    });
}

impl Avro {
    pub(crate) fn compile(source: &Source) -> Result<Avro, String> {
        accept_any_avro_names();
        // The library reads a list of schemas in random order, and only named ones. In one record, each sees all earlier ones.
        let mut fields = Vec::new();
        for text in source.imports.iter().map(|(_, text)| text).chain([&source.text]) {
            let mut json = parse(text)?;
            remove_defaults(&mut json);
            fields.push(json!({ "name": format!("schema{}", fields.len()), "type": json }));
        }
        let json = json!({ "type": "record", "name": "LogholdDocument", "fields": fields });
        let document = Schema::parse(json.clone()).map_err(|error| error.to_string())?;
        Ok(Avro { plan: Plan::new(&document, &json)? })
    }

    pub(crate) fn type_name(&self, variant: usize) -> Option<&str> {
        self.plan.record_name(self.plan.variant(variant)?)
    }

    pub(crate) fn columns(&self, variant: usize, may_nest: &dyn Fn(&str) -> bool) -> Vec<Column> {
        let Some(root) = self.plan.variant(variant) else { return Vec::new() };
        column::columns(root, &|own| self.plan.layout(*own), may_nest)
    }
}

fn parse(text: &str) -> Result<Value, String> {
    let json = serde_json::from_str(text).map_err(|error| format!("it is not JSON: {error}"))?;
    ensure_within_limits(&json, 0)?;
    Ok(json)
}

fn ensure_within_limits(json: &Value, depth: usize) -> Result<(), String> {
    if depth > JSON_DEPTH_MAX {
        return Err(format!("its JSON is nested more than {JSON_DEPTH_MAX} levels deep"));
    }
    let names = ["name", "namespace"].into_iter().filter_map(|key| json.get(key)?.as_str());
    ensure_name_len(names.map(str::len).sum())?;
    match json {
        Value::Object(entries) => {
            entries.values().try_for_each(|value| ensure_within_limits(value, depth + 1))
        }
        Value::Array(items) => items.iter().try_for_each(|value| ensure_within_limits(value, depth + 1)),
        _ => Ok(()),
    }
}

/// The library rejects defaults that Confluent's registry accepts, and decoding needs none.
fn remove_defaults(json: &mut Value) {
    if let Some(Value::Array(fields)) = json.get_mut("fields") {
        for field in fields.iter_mut().filter_map(Value::as_object_mut) {
            field.remove("default");
        }
    }
    match json {
        Value::Object(entries) => entries.values_mut().for_each(remove_defaults),
        Value::Array(items) => items.iter_mut().for_each(remove_defaults),
        _ => {}
    }
}

impl SchemaNameValidator for AnyName {
    fn validate(&self, name: &str) -> AvroResult<usize> {
        match name.rfind('.').map_or(0, |dot| dot + 1) {
            start if start < name.len() => Ok(start),
            _ => Err(apache_avro::error::Details::InvalidSchemaName(name.to_owned(), "a name").into()),
        }
    }
}

impl SchemaNamespaceValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}

impl RecordFieldNameValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}
