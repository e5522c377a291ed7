//! `Registry`: the subjects, versions and schemas of a Schema Registry, as entries of a map that the caller stores.
//!
//! A change is returned as edits. `docs/formats/definitions.md` specifies the entries.

mod candidate;
mod deletion;
mod error;
mod meaning;
mod registration;
mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::str::FromStr;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::frame::SchemaId;
use crate::registry::error::{INVALID_SUBJECT, INVALID_VERSION, NO_VERSION};
use crate::source::{Format, IMPORTS_MAX, Source};

pub use crate::registry::error::RegistryError;
pub use crate::registry::registration::Registration;
pub use crate::registry::settings::{Level, Mode};

type Result<T> = std::result::Result<T, RegistryError>;

/// The stored entries by key. Those with other prefixes are ignored.
pub type Entries = BTreeMap<String, Value>;

/// A key with its new value, or with `None` to remove it.
pub type Edit = (String, Option<Value>);

const SCHEMAS: &str = "schema/";
const VERSIONS: &str = "version/";

const SUBJECT_BYTES_MAX: usize = 512;

/// A view of the registry's entries.
#[derive(Clone, Copy, Debug)]
pub struct Registry<'e>(pub &'e Entries);

/// A schema as it was first registered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredSchema {
    /// A digest of its content. Two schemas with one meaning can have different ones.
    pub guid: String,
    /// Its language.
    pub format: Format,
    /// Its text.
    pub text: String,
    /// The schemas that it refers to, each with its id, which outlives the deletion of that version.
    pub references: Vec<(Reference, u32)>,
    /// `metadata` and `ruleSet`, which only clients interpret.
    pub extras: Map<String, Value>,
}

/// A schema's reference to another one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reference {
    /// The name by which the schema refers to it.
    pub name: String,
    /// Its subject.
    pub subject: String,
    /// Its version. In a request, -1 means the latest.
    pub version: i32,
}

/// One version of a subject.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// The subject.
    pub subject: String,
    /// The number, from 1 on.
    pub number: i32,
    /// The id of its schema.
    pub id: u32,
    /// Whether it was deleted softly.
    pub is_deleted: bool,
}

/// How a request names a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VersionRef {
    /// The highest one.
    Latest,
    /// The one with this number.
    Number(i32),
}

impl<'e> Registry<'e> {
    /// Returns the schema with this id.
    pub fn schema(self, id: u32) -> Option<StoredSchema> {
        self.entry(&schema_key(id))
    }

    /// Returns the id and the GUID of a schema.
    pub fn identify(self, schema: SchemaId) -> Option<(u32, &'e str)> {
        match schema {
            SchemaId::Number(id) => Some((id, self.0.get(&schema_key(id))?.get("guid")?.as_str()?)),
            SchemaId::Guid(guid) => {
                let guid = guid.to_string();
                self.guids().find(|(_, known)| *known == guid)
            }
        }
    }

    /// Returns a schema with all that it refers to.
    pub fn source(self, schema: &StoredSchema) -> Result<Source> {
        let mut source = Source::new(schema.format, &schema.text);
        self.add_imports(schema, &mut source, 0)?;
        Ok(source)
    }

    /// Returns the versions of all subjects, also the deleted ones. Those of one subject are in order.
    pub fn all_versions(self) -> Vec<Version> {
        self.below(VERSIONS).filter_map(|(_, value)| Version::deserialize(value).ok()).collect()
    }

    /// Returns the versions of a subject in order.
    pub fn versions(self, subject: &str, includes_deleted: bool) -> Result<Vec<Version>> {
        let versions =
            if includes_deleted { self.stored_versions(subject) } else { self.live_versions(subject) };
        if versions.is_empty() { Err(RegistryError::no_subject(subject)) } else { Ok(versions) }
    }

    /// Returns one version of a subject.
    pub fn version(self, subject: &str, wanted: VersionRef, includes_deleted: bool) -> Result<Version> {
        let mut versions = self.versions(subject, includes_deleted)?;
        if let VersionRef::Number(number) = wanted {
            versions.retain(|version| version.number == number);
        }
        let number = if let VersionRef::Number(number) = wanted { number } else { -1 };
        versions.pop().ok_or_else(|| RegistryError::new(NO_VERSION, format!("Version {number} not found.")))
    }

    /// Returns the ids of the live schemas that refer to a version.
    pub fn referrers(self, version: &Version) -> BTreeSet<u32> {
        let refers = |(reference, _): &(Reference, u32)| {
            reference.subject == version.subject && reference.version == version.number
        };
        let live = self.all_versions().into_iter().filter(|other| !other.is_deleted).map(|other| other.id);
        live.filter(|id| self.references(*id).iter().any(refers)).collect()
    }

    /// Returns the ids of the schemas of some subjects, and of all that those refer to.
    pub fn reachable_ids(self, has_subject: impl Fn(&str) -> bool) -> BTreeSet<u32> {
        let versions = self.all_versions().into_iter().filter(|version| has_subject(&version.subject));
        self.with_references(versions.map(|version| version.id).collect())
    }

    fn with_references(self, mut unvisited: Vec<u32>) -> BTreeSet<u32> {
        let mut ids = BTreeSet::new();
        while let Some(id) = unvisited.pop() {
            if ids.insert(id) {
                unvisited.extend(self.references(id).into_iter().map(|(_, id)| id));
            }
        }
        ids
    }

    fn references(self, id: u32) -> Vec<(Reference, u32)> {
        let stored = self.0.get(&schema_key(id)).and_then(|schema| schema.get("references"));
        stored.and_then(|references| Vec::deserialize(references).ok()).unwrap_or_default()
    }

    fn add_imports(self, schema: &StoredSchema, source: &mut Source, depth: usize) -> Result<()> {
        for (reference, id) in &schema.references {
            if source.has_import(&reference.name) {
                continue;
            }
            let import = self.schema(*id).filter(|_| depth < IMPORTS_MAX);
            let missing =
                || RegistryError::invalid_schema(&format!("its reference {} is missing", reference.name));
            let import = import.ok_or_else(missing)?;
            self.add_imports(&import, source, depth + 1)?;
            source.imports.push((reference.name.clone(), import.text));
            source.ensure_within_limits().map_err(|reason| RegistryError::invalid_schema(&reason))?;
        }
        Ok(())
    }

    fn stored_versions(self, subject: &str) -> Vec<Version> {
        let versions =
            self.below(&format!("{VERSIONS}{subject}/")).map(|(_, value)| Version::deserialize(value));
        versions.flatten().filter(|version| version.subject == subject).collect()
    }

    fn live_versions(self, subject: &str) -> Vec<Version> {
        self.stored_versions(subject).into_iter().filter(|version| !version.is_deleted).collect()
    }

    fn guids(self) -> impl Iterator<Item = (u32, &'e str)> {
        self.below(SCHEMAS).filter_map(|(id, schema)| Some((id.parse().ok()?, schema.get("guid")?.as_str()?)))
    }

    /// Returns the entries whose keys have a prefix, without that prefix.
    fn below(self, prefix: &str) -> impl Iterator<Item = (&'e str, &'e Value)> + use<'e> {
        let entries = self.0.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        let prefix = prefix.to_owned();
        entries.map_while(move |(key, value)| Some((key.strip_prefix(&prefix)?, value)))
    }

    fn entry<T: DeserializeOwned>(self, key: &str) -> Option<T> {
        T::deserialize(self.0.get(key)?).ok()
    }
}

impl Version {
    fn key(&self) -> String {
        format!("{VERSIONS}{}/{:010}", self.subject, self.number)
    }

    fn to_edit(&self) -> Edit {
        (self.key(), serde_json::to_value(self).ok())
    }
}

impl FromStr for VersionRef {
    type Err = RegistryError;

    fn from_str(text: &str) -> Result<VersionRef> {
        match text.parse() {
            Ok(number @ 1..) => Ok(VersionRef::Number(number)),
            _ if text == "-1" || text.eq_ignore_ascii_case("latest") => Ok(VersionRef::Latest),
            _ => Err(RegistryError::new(
                INVALID_VERSION,
                format!(
                    "The specified version '{text}' is not a valid version id: a version is 1 to 2^31-1, or latest"
                ),
            )),
        }
    }
}

fn schema_key(id: u32) -> String {
    format!("{SCHEMAS}{id}")
}

fn ensure_subject(subject: &str) -> Result<()> {
    let invalid = |reason: &str| {
        Err(RegistryError::new(
            INVALID_SUBJECT,
            format!("The specified subject '{subject}' is not valid: {reason}"),
        ))
    };
    if subject.starts_with(":.") {
        return invalid("Loghold has only the default context");
    }
    if !(1..=SUBJECT_BYTES_MAX).contains(&subject.len()) || subject.contains(char::is_control) {
        return invalid(&format!("a subject has 1 to {SUBJECT_BYTES_MAX} bytes, and no control characters"));
    }
    Ok(())
}
