//! Looks schemas up by their content, checks their compatibility, and registers them.

use serde::Deserialize;
use serde_json::Value;

use crate::frame::SchemaId;
use crate::protobuf::is_descriptor;
use crate::registry::candidate::{Candidate, Match};
use crate::registry::error::{INCOMPATIBLE, INVALID_VERSION, NOT_PERMITTED};
use crate::registry::meaning::Meaning;
use crate::registry::{
    Edit, Level, Mode, Reference, Registry, RegistryError, Result, StoredSchema, Version, VersionRef,
    ensure_subject, schema_key,
};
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

    pub(super) fn to_stored(&self, references: Vec<(Reference, u32)>) -> StoredSchema {
        let extras = [("metadata", &self.metadata), ("ruleSet", &self.rule_set)];
        StoredSchema {
            guid: String::new(),
            format: self.schema_type.unwrap_or_default(),
            text: self.schema.clone(),
            references,
            extras: extras
                .into_iter()
                .filter_map(|(key, value)| Some((key.to_owned(), value.clone()?)))
                .collect(),
        }
    }
}

impl Registry<'_> {
    /// Returns the version of a subject that has this schema.
    pub fn look_up(self, subject: &str, request: &Registration, includes_deleted: bool) -> Result<Version> {
        let versions = self.versions(subject, includes_deleted)?;
        let found = self.find(versions, &self.candidate(subject, request)?);
        found.map(|(_, version)| version).ok_or_else(RegistryError::no_schema)
    }

    /// Returns why a schema is incompatible with one version, or with those that the subject's level names.
    pub fn incompatibilities(
        self,
        subject: &str,
        request: &Registration,
        with: Option<VersionRef>,
    ) -> Result<Vec<String>> {
        let candidate = self.candidate(subject, request)?;
        if self.find(self.live_versions(subject), &candidate).is_none() {
            candidate.meaning.ensure_valid().map_err(|reason| RegistryError::invalid_schema(&reason))?;
        }
        let earlier = match with {
            // As in Confluent's registry, the first schema of a subject is compatible with its latest.
            Some(VersionRef::Latest) => self.live_versions(subject).pop().into_iter().collect(),
            Some(number) => vec![self.version(subject, number, false)?],
            None => self.versions_to_check(subject),
        };
        self.check(subject, &candidate.meaning, &earlier)
    }

    /// Adds a schema to a subject. There are no edits if the subject has it already.
    pub fn register(self, subject: &str, request: &Registration) -> Result<(Version, Vec<Edit>)> {
        ensure_subject(subject)?;
        let mut candidate = self.candidate(subject, request)?;
        let number = request.version.filter(|number| *number > 0);
        let mut live = self.live_versions(subject);
        live.retain(|version| number.is_none_or(|number| number == version.number));
        live.retain(|version| request.imported_id().is_none_or(|id| id == version.id));
        if let Some((Match::Implied | Match::Same, version)) = self.find(live, &candidate) {
            return Ok((version, Vec::new()));
        }

        self.ensure_writable(subject)?;
        let number = self.free_number(subject, number)?;
        if self.mode(Some(subject)) != Mode::Import {
            self.ensure_compatible(subject, &candidate)?;
            if let Some(latest) = self.live_versions(subject).pop().and_then(|latest| self.schema(latest.id))
            {
                candidate.inherit(latest, number);
            }
        }

        let (id, guid) = self.id_for(&candidate, request.imported_id())?;
        let version = Version { subject: subject.to_owned(), number, id, is_deleted: false };
        let mut edits = Vec::new();
        if self.identify(SchemaId::Number(id)).is_none() {
            edits
                .push((schema_key(id), serde_json::to_value(StoredSchema { guid, ..candidate.stored }).ok()));
        }
        edits.push(version.to_edit());
        Ok((version, edits))
    }

    /// Returns the text of a schema for a response. Only Python's client reads a descriptor, and it requests that
    /// format.
    pub fn text(self, schema: &StoredSchema, is_serialized: bool) -> Result<String> {
        if schema.format != Format::Protobuf || is_descriptor(&schema.text) == is_serialized {
            return Ok(schema.text.clone());
        }
        Ok(match self.meaning(schema)? {
            Meaning::Protobuf(protobuf) if is_serialized => protobuf.serialized(),
            meaning => meaning.identity(),
        })
    }

    fn ensure_compatible(self, subject: &str, candidate: &Candidate) -> Result<()> {
        candidate.meaning.ensure_valid().map_err(|reason| RegistryError::invalid_schema(&reason))?;
        let reasons = self.check(subject, &candidate.meaning, &self.versions_to_check(subject))?;
        if reasons.is_empty() {
            return Ok(());
        }
        let message = format!(
            "Schema being registered is incompatible with an earlier schema for subject \"{subject}\", details: {}",
            reasons.join("; ")
        );
        Err(RegistryError::new(INCOMPATIBLE, message))
    }

    fn versions_to_check(self, subject: &str) -> Vec<Version> {
        let mut versions = self.live_versions(subject);
        if self.level(Some(subject)).is_transitive() {
            versions
        } else {
            versions.pop().into_iter().collect()
        }
    }

    fn check(self, subject: &str, new: &Meaning, earlier: &[Version]) -> Result<Vec<String>> {
        let level = self.level(Some(subject));
        let mut reasons = Vec::new();
        for Version { number, id, .. } in earlier.iter().filter(|_| level != Level::None) {
            let Some(stored) = self.schema(*id) else { continue };
            let old = self.meaning(&stored)?;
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

    /// Returns the id and the GUID of a schema, which may be stored already.
    fn id_for(self, candidate: &Candidate, imported: Option<u32>) -> Result<(u32, String)> {
        let (known_id, guid) = self.identify_candidate(candidate);
        if let Some(id) = imported {
            if self.schema(id).is_some() && self.compare(id, candidate) != Some(Match::Same) {
                let message =
                    format!("Overwrite new schema with id {id} is not permitted: another schema has it");
                return Err(RegistryError::new(NOT_PERMITTED, message));
            }
            return Ok((id, guid));
        }

        let digest = guid.get(..8).and_then(|digits| u32::from_str_radix(digits, 16).ok()).unwrap_or(0);
        let mut ids =
            (0..FIRST_DERIVED_ID).map(|step| FIRST_DERIVED_ID + digest.wrapping_add(step) % FIRST_DERIVED_ID);
        let id = known_id.or_else(|| ids.find(|id| !self.0.contains_key(&schema_key(*id))));
        Ok((id.unwrap_or(FIRST_DERIVED_ID), guid))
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
