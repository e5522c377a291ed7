//! `Source`: the text of a schema, with that of all schemas that it refers to.

use serde::{Deserialize, Serialize};

/// The most schemas that one schema may refer to, directly or not.
pub const IMPORTS_MAX: usize = 200;

/// The most bytes of a schema together with its imports. Compiling takes some tens of times as much memory.
const BYTES_MAX: usize = 2 << 20;

/// The most types of a new schema, and the most fields and symbols. The libraries take kilobytes for each.
pub(crate) const TYPES_MAX: usize = 2000;
pub(crate) const FIELDS_MAX: usize = 20_000;

/// The most objects and arrays in the JSON of a new schema. An Avro field can take several.
pub(crate) const JSON_CONTAINERS_MAX: usize = 40_000;
pub(crate) const AVRO_CONTAINERS_MAX: usize = 100_000;

/// A schema language.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Format {
    /// Apache Avro.
    #[default]
    Avro,
    /// Protocol Buffers, as the text of a file, or as its descriptor in Base64.
    Protobuf,
    /// JSON Schema.
    Json,
}

/// All that is needed to compile a schema.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The language of the schema and its imports.
    pub format: Format,
    /// The schema.
    pub text: String,
    /// The name and text of each schema that it refers to. Each comes after those that it refers to itself.
    pub imports: Vec<(String, String)>,
}

impl Source {
    /// Returns a schema without imports.
    pub fn new(format: Format, text: &str) -> Source {
        Source { format, text: text.to_owned(), imports: Vec::new() }
    }

    /// Returns whether a schema with this name is among the imports.
    pub fn has_import(&self, name: &str) -> bool {
        self.imports.iter().any(|(known, _)| known == name)
    }

    pub(crate) fn texts(&self) -> impl Iterator<Item = &str> {
        self.imports.iter().map(|(_, text)| text.as_str()).chain([self.text.as_str()])
    }

    /// Checks the limits on size.
    ///
    /// # Errors
    /// Names the limit.
    pub fn ensure_within_limits(&self) -> Result<(), String> {
        if self.imports.len() > IMPORTS_MAX {
            return Err(format!("a schema can refer to at most {IMPORTS_MAX} others"));
        }
        if self.text.len() + self.imports.iter().map(|(_, text)| text.len()).sum::<usize>() > BYTES_MAX {
            return Err(format!("a schema with its references can have at most {} MiB", BYTES_MAX >> 20));
        }
        Ok(())
    }
}

/// The libraries repeat a qualified name in everything that it contains.
pub(crate) fn ensure_name_len(len: usize) -> Result<(), String> {
    const NAME_BYTES_MAX: usize = 1000;
    if len > NAME_BYTES_MAX { Err(format!("a name has more than {NAME_BYTES_MAX} bytes")) } else { Ok(()) }
}
