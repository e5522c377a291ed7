//! Avro, Protobuf and JSON schemas, as Confluent's serializers use them. The crate is pure.
//!
//! | item | purpose |
//! |---|---|
//! | [`Registry`] | subjects, versions and compatibility levels, on a map that the caller stores |
//! | [`Source`], [`Schema`] | a schema as it was registered, and compiled |
//! | [`Framed`] | finds the schema id of a Kafka key or value |
//! | [`Column`] | the type that a schema gives to a path of the decoded JSON |
//!
//! ```
//! use schemas::{Format, Framed, Role, Schema, Source};
//!
//! let text = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}"#;
//! let schema = Schema::compile(&Source::new(Format::Avro, text))?;
//! let mut json = Vec::new();
//! let framed = Framed::find(b"\0\0\0\0\x01\x0e", None).ok_or("no frame")?;
//! schema.decode(framed, Role::Value, &mut json, &mut 100).map_err(|error| error.to_string())?;
//! assert_eq!(json, br#"{"id":7}"#);
//! # Ok::<(), String>(())
//! ```

mod avro;
mod column;
mod frame;
mod input;
mod json_schema;
mod json_text;
mod output;
mod protobuf;
mod registry;
mod schema;
mod source;

pub use crate::avro::accept_any_avro_names;
pub use crate::column::Column;
pub use crate::frame::{Framed, Guid, Role, SchemaId};
pub use crate::input::DecodeError;
pub use crate::registry::{
    Edit, Entries, Level, Mode, Reference, Registration, Registry, RegistryError, StoredSchema, Version,
    VersionRef,
};
pub use crate::schema::{Schema, Variant};
pub use crate::source::{Format, IMPORTS_MAX, Source};
