//! `Meaning`: a schema in the form in which the registry compares it with others.

use serde_json::Value;

use crate::avro::{Avro, Resolved};
use crate::json_schema::JsonSchema;
use crate::json_text::{ensure_containers, with_exact_numbers};
use crate::protobuf::{self, Protobuf};
use crate::source::{AVRO_CONTAINERS_MAX, Format, JSON_CONTAINERS_MAX, Source};

#[derive(Debug)]
pub(super) enum Meaning {
    Avro(Resolved),
    Protobuf(Protobuf),
    Json(JsonSchema),
}

impl Meaning {
    /// Reads a schema that has been registered. Earlier versions had other limits and checks, so this has none.
    pub(super) fn of_stored(source: &Source) -> Result<Meaning, String> {
        Ok(match source.format {
            Format::Avro => Meaning::Avro(Resolved::new(source)?),
            Format::Protobuf => Meaning::Protobuf(Protobuf::compile(source)?),
            Format::Json => Meaning::Json(JsonSchema::compile_exactly(source)?),
        })
    }

    /// Reads the schema of a request. Its size is checked before the libraries compile it.
    pub(super) fn of_request(source: &Source) -> Result<Meaning, String> {
        source.ensure_within_limits()?;
        match source.format {
            Format::Avro => ensure_containers(source, AVRO_CONTAINERS_MAX)?,
            Format::Protobuf => protobuf::ensure_size(source)?,
            Format::Json => ensure_containers(source, JSON_CONTAINERS_MAX)?,
        }
        let meaning = Meaning::of_stored(source)?;
        if let Meaning::Avro(resolved) = &meaning {
            resolved.ensure_size()?;
            Avro::compile(source)?;
        }
        Ok(meaning)
    }

    /// Checks what only a new version has to satisfy.
    pub(super) fn ensure_valid(&self) -> Result<(), String> {
        if let Meaning::Avro(resolved) = self { resolved.ensure_defaults() } else { Ok(()) }
    }

    /// Returns a text that is the same for all spellings of a schema, and differs if any attribute does.
    pub(super) fn identity(&self) -> String {
        match self {
            Meaning::Avro(resolved) => resolved.identity(),
            Meaning::Protobuf(protobuf) => protobuf.text(),
            Meaning::Json(json) => json.identity(),
        }
    }

    /// Returns false only if a schema with this text has another identity. It is much faster than reading that schema.
    pub(super) fn may_be(&self, text: &str) -> bool {
        if let Meaning::Avro(resolved) = self { resolved.may_be(text) } else { true }
    }

    /// Returns whether the values of two schemas with one identity select their nested messages by the same indexes.
    pub(super) fn has_indexes_of(&self, other: &Meaning) -> bool {
        match (self, other) {
            (Meaning::Protobuf(own), Meaning::Protobuf(other)) => {
                own.nested_indexes() == other.nested_indexes()
            }
            _ => true,
        }
    }

    /// Returns what a new GUID is derived from. It must stay the same in later versions of Loghold: a schema that a
    /// restored registry lacks is registered again, and has to get the id that its producers remember.
    pub(super) fn digested_text(&self, text: &str) -> String {
        match self {
            Meaning::Protobuf(protobuf) => protobuf.text(),
            // This equals the compact text, and takes no second `Value`.
            Meaning::Json(json) if with_exact_numbers(text) == text => json.identity(),
            _ => compact(text),
        }
    }

    /// Checks that this schema reads all data of `writer`.
    pub(super) fn ensure_reads(&self, writer: &Meaning) -> Result<(), String> {
        match (self, writer) {
            (Meaning::Avro(reader), Meaning::Avro(writer)) => reader.ensure_reads(writer),
            (Meaning::Protobuf(reader), Meaning::Protobuf(writer)) => reader.ensure_reads(writer),
            (Meaning::Json(reader), Meaning::Json(writer)) => reader.ensure_reads(writer),
            _ => Err("Incompatible because of different schema type".to_owned()),
        }
    }
}

/// Returns JSON without whitespace, and with sorted keys.
fn compact(text: &str) -> String {
    serde_json::from_str::<Value>(text).map_or_else(|_| text.to_owned(), |json| json.to_string())
}
