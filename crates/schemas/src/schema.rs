//! `Schema`: a compiled schema of any format.

use crate::avro::Avro;
use crate::column::Column;
use crate::frame::{Framed, Role};
use crate::input::{DecodeError, Input};
use crate::json_schema::JsonSchema;
use crate::output::{Output, add_type_member};
use crate::protobuf::Protobuf;
use crate::source::{Format, Source};

/// A compiled schema.
#[derive(Debug)]
pub struct Schema(Compiled);

#[derive(Debug)]
enum Compiled {
    Avro(Avro),
    Protobuf(Protobuf),
    Json(JsonSchema),
}

/// Which of a schema's types a value has: a message of a Protobuf file, or a branch of an Avro union.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Variant(pub usize);

impl Schema {
    /// Compiles a schema.
    ///
    /// # Errors
    /// Says why it is invalid.
    pub fn compile(source: &Source) -> Result<Schema, String> {
        source.ensure_within_limits()?;
        Ok(Schema(match source.format {
            Format::Avro => Compiled::Avro(Avro::compile(source)?),
            Format::Protobuf => Compiled::Protobuf(Protobuf::compile(source)?),
            Format::Json => Compiled::Json(JsonSchema::compile(source)?),
        }))
    }

    /// Returns whether its payloads are JSON already.
    pub fn is_json(&self) -> bool {
        matches!(self.0, Compiled::Json(_))
    }

    /// Adds the JSON of a payload to `json`. That of a value is an object, without the fields that are null. JSON payloads
    /// are copied as they are. `bytes_left` is reduced by the bytes that are added, and by a little for each field
    /// that is left out.
    ///
    /// # Errors
    /// [`DecodeError::TooLarge`] beyond `bytes_left`. After an error, `json` ends with what was decoded so far.
    pub fn decode(
        &self,
        framed: Framed<'_>,
        role: Role,
        json: &mut Vec<u8>,
        bytes_left: &mut usize,
    ) -> Result<Variant, DecodeError> {
        let mut out = Output::new(json, role, *bytes_left);
        let variant = match &self.0 {
            Compiled::Avro(avro) => avro.decode(Input(framed.payload), &mut out),
            Compiled::Protobuf(protobuf) => protobuf.decode(framed, &mut out),
            Compiled::Json(_) => copy_json(framed.payload, &mut out).map(|()| 0),
        };
        let variant = variant.and_then(|variant| out.ensure_space(0).map(|()| Variant(variant)));
        *bytes_left = out.bytes_left().filter(|_| variant != Err(DecodeError::TooLarge)).unwrap_or(0);
        variant
    }

    /// Adds the name of its record or message to the JSON of a key.
    pub fn add_type_name(&self, Variant(variant): Variant, json: &mut Vec<u8>) {
        let name = match &self.0 {
            Compiled::Avro(avro) => avro.type_name(variant),
            Compiled::Protobuf(protobuf) => protobuf.type_name(variant),
            Compiled::Json(_) => None,
        };
        name.inspect(|name| add_type_member(json, name));
    }

    /// Returns the columns of the values of one variant. A list or a record whose key fails `may_nest` is one column of JSON.
    pub fn columns(&self, Variant(variant): Variant, may_nest: &dyn Fn(&str) -> bool) -> Vec<Column> {
        match &self.0 {
            Compiled::Avro(avro) => avro.columns(variant, may_nest),
            Compiled::Protobuf(protobuf) => protobuf.columns(variant, may_nest),
            Compiled::Json(json) => json.columns(may_nest),
        }
    }
}

fn copy_json(payload: &[u8], out: &mut Output<'_>) -> Result<(), DecodeError> {
    out.ensure_space(payload.len())?;
    if !str::from_utf8(payload).is_ok_and(|text| serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok())
    {
        return Err(DecodeError::Invalid("it is not JSON"));
    }
    out.raw(payload);
    Ok(())
}
