//! Checks schema resolution with the library, after removing what its checker does not understand.
//!
//! That checker compares references to named types only by name, and ignores the aliases of types.

use std::collections::HashMap;

use apache_avro::Schema;
use apache_avro::schema::{Name, UnionSchema};
use apache_avro::schema_compatibility::{Compatibility, SchemaCompatibility};

use crate::avro::{Avro, HAS_DEFAULT};

/// Inlining can multiply the size and the depth of a schema.
const TYPES_MAX: usize = 20_000;
const COPIED_BYTES_MAX: usize = 32 << 20;
const DEPTH_MAX: usize = 100;

/// The library's messages may print whole schemas.
const MESSAGE_BYTES_MAX: usize = 400;

struct Inliner<'s> {
    named: HashMap<&'s Name, &'s Schema>,
    /// The new name for each unqualified name that is an alias in the reader's schema.
    renames: &'s HashMap<String, Name>,
    /// The records that contain the current type.
    above: Vec<&'s Name>,
    types: usize,
    copied_bytes: usize,
}

impl Avro {
    pub(crate) fn ensure_reads(&self, writer: &Avro) -> Result<(), String> {
        let own_types = named_types(&self.document);
        let mut renames = HashMap::new();
        for (name, schema) in &own_types {
            for alias in schema.aliases().into_iter().flatten() {
                if own_types.keys().all(|other| other.name() != alias.name()) {
                    renames.insert(alias.name().to_owned(), Name::clone(name));
                }
            }
        }
        match SchemaCompatibility::can_read(&writer.inlined(&renames)?, &self.inlined(&renames)?) {
            Ok(Compatibility::Full) => Ok(()),
            Ok(Compatibility::Partial) => {
                Err("the reader lacks a branch of a union or a symbol of an enum".to_owned())
            }
            Err(error) => {
                let mut cause: &dyn std::error::Error = &error;
                let mut message = cause.to_string();
                while let Some(source) = cause.source() {
                    message = format!("{message}: {source}");
                    cause = source;
                }
                message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
                Err(message)
            }
        }
    }

    fn inlined(&self, renames: &HashMap<String, Name>) -> Result<Schema, String> {
        let root = children(&self.document).pop().unwrap_or(&Schema::Null);
        let named = named_types(&self.document);
        Inliner { named, renames, above: Vec::new(), types: 0, copied_bytes: 0 }.inline(root, 0)
    }
}

impl<'s> Inliner<'s> {
    fn inline(&mut self, mut schema: &'s Schema, depth: usize) -> Result<Schema, String> {
        self.types += 1;
        if self.types > TYPES_MAX || self.copied_bytes > COPIED_BYTES_MAX || depth > DEPTH_MAX {
            return Err("a schema is too large to be checked, so its subject needs the level NONE".to_owned());
        }
        if let Schema::Ref { name } = schema {
            match self.named.get(name) {
                Some(definition) if !self.above.contains(&name) => schema = definition,
                _ => return Ok(Schema::Ref { name: self.renamed(name) }),
            }
        }

        self.copied_bytes += serde_json::to_vec(schema).map_or(0, |json| json.len());
        let mut copy = schema.clone();
        match (&mut copy, schema) {
            (Schema::Record(copy), Schema::Record(record)) => {
                copy.name = self.renamed(&record.name);
                self.above.push(&record.name);
                for (copy, field) in copy.fields.iter_mut().zip(&record.fields) {
                    copy.schema = self.inline(&field.schema, depth + 1)?;
                    copy.default = field.custom_attributes.get(HAS_DEFAULT).cloned();
                }
                self.above.pop();
            }
            (Schema::Array(copy), Schema::Array(array)) => {
                *copy.items = self.inline(&array.items, depth + 1)?;
            }
            (Schema::Map(copy), Schema::Map(map)) => *copy.types = self.inline(&map.types, depth + 1)?,
            (Schema::Union(copy), Schema::Union(union)) => {
                let branches = union.variants().iter().map(|branch| self.inline(branch, depth + 1));
                *copy = UnionSchema::new(branches.collect::<Result<_, _>>()?)
                    .map_err(|error| error.to_string())?;
            }
            (Schema::Enum(copy), _) => copy.name = self.renamed(&copy.name),
            (Schema::Fixed(copy), _) => copy.name = self.renamed(&copy.name),
            _ => {}
        }
        Ok(copy)
    }

    fn renamed(&self, name: &Name) -> Name {
        self.renames.get(name.name()).unwrap_or(name).clone()
    }
}

fn named_types(document: &Schema) -> HashMap<&Name, &Schema> {
    let mut named = HashMap::new();
    let mut unvisited = vec![document];
    while let Some(schema) = unvisited.pop() {
        if let Some(name) = schema.name().filter(|_| !matches!(schema, Schema::Ref { .. })) {
            named.insert(name, schema);
        }
        unvisited.extend(children(schema));
    }
    named
}

fn children(schema: &Schema) -> Vec<&Schema> {
    match schema {
        Schema::Record(record) => record.fields.iter().map(|field| &field.schema).collect(),
        Schema::Array(array) => vec![&array.items],
        Schema::Map(map) => vec![&map.types],
        Schema::Union(union) => union.variants().iter().collect(),
        _ => Vec::new(),
    }
}
