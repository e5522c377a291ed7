//! Looks schemas up by their content, checks their compatibility, and registers them.

use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::frame::Guid;
use crate::protobuf::is_descriptor;
use crate::registry::error::{INCOMPATIBLE, INVALID_VERSION, NOT_PERMITTED};
use crate::registry::settings::level_key;
use crate::registry::{
    Edit, Level, Mode, Reference, Registry, RegistryError, Result, StoredSchema, Version, VersionRef,
    ensure_subject, schema_key,
};
use crate::schema::Schema;
use crate::source::Format;

/// New ids come from a digest, so that a restored registry never gives a used id to another schema. They begin here, far
/// above those that other registries count up to, and end below 2^31, because clients read them as signed.
const FIRST_DERIVED_ID: u32 = 1 << 30;

/// The body of a request that registers, looks up or checks a schema.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Registration {
    schema: String,
    schema_type: Option<Format>,
    references: Option<Vec<Reference>>,
    id: Option<i32>,
    version: Option<i32>,
    metadata: Option<Value>,
    rule_set: Option<Value>,
}

impl Registration {
    /// Returns the id that an import wants for the schema.
    pub fn imported_id(&self) -> Option<u32> {
        self.id.and_then(|id| u32::try_from(id).ok()).filter(|id| *id > 0)
    }

    /// Returns the schemas that it refers to.
    pub fn references(&self) -> &[Reference] {
        self.references.as_deref().unwrap_or_default()
    }
}

impl Registry<'_> {
    /// Returns the version of a subject that has this schema.
    pub fn look_up(self, subject: &str, request: &Registration, includes_deleted: bool) -> Result<Version> {
        let versions = self.versions(subject, includes_deleted)?;
        let (candidate, _) = self.compile(request)?;
        self.find(versions, &candidate.guid, None).ok_or_else(RegistryError::no_schema)
    }

    /// Returns why a schema is incompatible with one version, or with those that the subject's level names.
    pub fn incompatibilities(
        self,
        subject: &str,
        request: &Registration,
        with: Option<VersionRef>,
    ) -> Result<Vec<String>> {
        let (candidate, schema) = self.compile(request)?;
        let earlier = match with {
            // As in Confluent's registry, the first schema of a subject is compatible with its latest.
            Some(VersionRef::Latest) => self.live_versions(subject).pop().into_iter().collect(),
            Some(number) => vec![self.version(subject, number, false)?],
            None => self.versions_to_check(subject),
        };
        self.check(subject, &candidate, &schema, &earlier)
    }

    /// Adds a schema to a subject. There are no edits if the subject has it already.
    pub fn register(self, subject: &str, request: &Registration) -> Result<(Version, Vec<Edit>)> {
        ensure_subject(subject)?;
        let (candidate, schema) = self.compile(request)?;
        let number = request.version.filter(|number| *number > 0);
        let mut live = self.live_versions(subject);
        live.retain(|version| number.is_none_or(|number| number == version.number));
        if let Some(version) = self.find(live, &candidate.guid, request.imported_id()) {
            return Ok((version, Vec::new()));
        }

        self.ensure_writable(subject)?;
        let mut edits = Vec::new();
        // The default level must not promise a check that is never made.
        let is_new = self.stored_level(Some(subject)).is_none() && self.live_versions(subject).is_empty();
        if candidate.format == Format::Json && is_new {
            edits.push((level_key(Some(subject)), Some(json!(Level::None))));
        } else if self.mode(Some(subject)) != Mode::Import {
            let reasons = self.check(subject, &candidate, &schema, &self.versions_to_check(subject))?;
            if !reasons.is_empty() {
                let message =
                    format!("the schema is incompatible with the subject {subject}: {}", reasons.join("; "));
                return Err(RegistryError::new(INCOMPATIBLE, message));
            }
        }

        let id = self.id_for(&candidate, request.imported_id())?;
        let version = Version {
            subject: subject.to_owned(),
            number: self.free_number(subject, number)?,
            id,
            is_deleted: false,
        };
        if !self.0.contains_key(&schema_key(id)) {
            edits.push((schema_key(id), serde_json::to_value(&candidate).ok()));
        }
        edits.push(version.to_edit());
        Ok((version, edits))
    }

    /// Compiles a stored schema.
    pub fn compiled(self, schema: &StoredSchema) -> Result<Schema> {
        Schema::compile(&self.source(schema)?).map_err(|reason| RegistryError::invalid_schema(&reason))
    }

    /// Returns the text of a schema for a response. Only Python's client reads a descriptor, and it requests that
    /// format.
    pub fn text(self, schema: &StoredSchema, is_serialized: bool) -> Result<String> {
        if schema.format != Format::Protobuf || is_descriptor(&schema.text) == is_serialized {
            return Ok(schema.text.clone());
        }
        let compiled = self.compiled(schema)?;
        Ok(compiled
            .serialized()
            .filter(|_| is_serialized)
            .unwrap_or_else(|| compiled.canonical_text(&schema.text)))
    }

    fn compile(self, request: &Registration) -> Result<(StoredSchema, Schema)> {
        let mut references = Vec::new();
        for reference in request.references() {
            let Reference { subject, version, .. } = reference;
            let found = version.to_string().parse().and_then(|wanted| self.version(subject, wanted, false));
            let missing =
                |_| RegistryError::invalid_schema(&format!("the subject {subject} has no version {version}"));
            let found = found.map_err(missing)?;
            references.push((Reference { version: found.number, ..reference.clone() }, found.id));
        }
        let extras = [("metadata", &request.metadata), ("ruleSet", &request.rule_set)];
        let extras: Map<String, Value> =
            extras.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value.clone()?))).collect();
        let format = request.schema_type.unwrap_or_default();
        let mut stored =
            StoredSchema { guid: String::new(), format, text: request.schema.clone(), references, extras };
        let schema = self.compiled(&stored)?;
        let mut references: Vec<_> = stored.references.iter().collect();
        references.sort_by_key(|(reference, _)| &reference.name);
        let content = json!([format, schema.canonical_text(&stored.text), references, stored.extras]);
        let mut guid = Guid([0; 16]);
        blake3::Hasher::new().update(content.to_string().as_bytes()).finalize_xof().fill(&mut guid.0);
        stored.guid = guid.to_string();
        Ok((stored, schema))
    }

    fn find(self, versions: Vec<Version>, guid: &str, id: Option<u32>) -> Option<Version> {
        let has_guid =
            |id| self.identify(crate::SchemaId::Number(id)).is_some_and(|(_, known)| known == guid);
        versions.into_iter().rfind(|version| has_guid(version.id) && id.is_none_or(|id| id == version.id))
    }

    fn versions_to_check(self, subject: &str) -> Vec<Version> {
        let mut versions = self.live_versions(subject);
        if self.level(Some(subject)).is_transitive() {
            versions
        } else {
            versions.pop().into_iter().collect()
        }
    }

    fn check(
        self,
        subject: &str,
        candidate: &StoredSchema,
        new: &Schema,
        earlier: &[Version],
    ) -> Result<Vec<String>> {
        let level = self.level(Some(subject));
        let mut reasons = Vec::new();
        for Version { number, id, .. } in earlier.iter().filter(|_| level != Level::None) {
            let Some(stored) = self.schema(*id).filter(|stored| stored.guid != candidate.guid) else {
                continue;
            };
            let old = self.compiled(&stored)?;
            if level.is_backward()
                && let Err(reason) = new.ensure_reads(&old)
            {
                reasons.push(format!("it cannot read the data of version {number}: {reason}"));
            }
            if level.is_forward()
                && let Err(reason) = old.ensure_reads(new)
            {
                reasons.push(format!("version {number} cannot read its data: {reason}"));
            }
        }
        Ok(reasons)
    }

    fn id_for(self, candidate: &StoredSchema, imported: Option<u32>) -> Result<u32> {
        if let Some(id) = imported {
            if self.schema(id).is_some_and(|other| other.guid != candidate.guid) {
                return Err(RegistryError::new(NOT_PERMITTED, format!("another schema has the id {id}")));
            }
            return Ok(id);
        }
        if let Some((id, _)) = self.guids().find(|(_, guid)| *guid == candidate.guid) {
            return Ok(id);
        }
        let digest =
            candidate.guid.get(..8).and_then(|digits| u32::from_str_radix(digits, 16).ok()).unwrap_or(0);
        let mut ids =
            (0..FIRST_DERIVED_ID).map(|step| FIRST_DERIVED_ID + digest.wrapping_add(step) % FIRST_DERIVED_ID);
        Ok(ids.find(|id| !self.0.contains_key(&schema_key(*id))).unwrap_or(FIRST_DERIVED_ID))
    }

    /// Returns the number for a new version. Those of softly deleted versions are not used again.
    fn free_number(self, subject: &str, wanted: Option<i32>) -> Result<i32> {
        let versions = self.stored_versions(subject);
        let number = wanted.or_else(|| versions.last().map_or(Some(1), |last| last.number.checked_add(1)));
        let free = number.filter(|number| versions.iter().all(|version| version.number != *number));
        free.ok_or_else(|| {
            RegistryError::new(INVALID_VERSION, format!("the subject {subject} has this version already"))
        })
    }
}
