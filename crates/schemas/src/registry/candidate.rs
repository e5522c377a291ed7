//! `Candidate`: the schema of a request, and the search for a stored one with the same meaning.

use serde_json::{Value, json};

use crate::frame::Guid;
use crate::registry::meaning::Meaning;
use crate::registry::{Reference, Registration, Registry, RegistryError, Result, StoredSchema, Version};
use crate::source::Format;

/// Confluent's registry keeps this property of `metadata` equal to the number of the version.
const VERSION_PROPERTY: &str = "confluent:version";

pub(super) struct Candidate {
    /// Without a GUID.
    pub(super) stored: StoredSchema,
    pub(super) meaning: Meaning,
    identity: String,
}

/// How well a stored schema matches a request, from the least on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Match {
    /// It is the same Protobuf file, but its registered form gives other indexes to nested messages.
    OtherIndexes,
    /// It has references or extras that the request leaves out.
    Implied,
    Same,
}

impl Registry<'_> {
    pub(super) fn candidate(self, subject: &str, request: &Registration) -> Result<Candidate> {
        let mut references = Vec::new();
        for reference in request.references() {
            let Reference { subject, version, .. } = reference;
            let found = version.to_string().parse().and_then(|wanted| self.version(subject, wanted, false));
            let missing =
                |_| RegistryError::invalid_schema(&format!("the subject {subject} has no version {version}"));
            let found = found.map_err(missing)?;
            references.push((Reference { version: found.number, ..reference.clone() }, found.id));
        }
        let stored = request.to_stored(references);

        // A subject may have a schema from before the limits, whose producers must still find it.
        let has_text = |version: &Version| {
            self.schema(version.id).is_some_and(|known| {
                known.text == stored.text
                    && known.references == stored.references
                    && known.format == stored.format
            })
        };
        let read = if self.stored_versions(subject).iter().any(has_text) {
            Meaning::of_stored
        } else {
            Meaning::of_request
        };
        let meaning =
            read(&self.source(&stored)?).map_err(|reason| RegistryError::invalid_schema(&reason))?;
        Ok(Candidate { identity: meaning.identity(), stored, meaning })
    }

    pub(super) fn meaning(self, schema: &StoredSchema) -> Result<Meaning> {
        Meaning::of_stored(&self.source(schema)?).map_err(|reason| RegistryError::invalid_schema(&reason))
    }

    /// Returns the version that matches best. Among equals, it prefers the same text, and then the newest.
    pub(super) fn find(self, versions: Vec<Version>, candidate: &Candidate) -> Option<(Match, Version)> {
        let is_verbatim = |version: &&Version| {
            self.schema(version.id)
                .is_some_and(|known| StoredSchema { guid: String::new(), ..known } == candidate.stored)
        };
        if let Some(version) = versions.iter().rfind(is_verbatim) {
            return Some((Match::Same, version.clone()));
        }
        let matches =
            versions.into_iter().filter_map(|version| Some((self.compare(version.id, candidate)?, version)));
        matches.max_by_key(|(quality, _)| *quality)
    }

    pub(super) fn compare(self, id: u32, candidate: &Candidate) -> Option<Match> {
        let known = self.schema(id)?;
        let wanted = &candidate.stored;
        let has_same_references = sorted_references(&known) == sorted_references(wanted);
        // Java's serializer sends an Avro schema with its references resolved.
        let has_references =
            has_same_references || (known.format == Format::Avro && wanted.references.is_empty());
        let has_extras = wanted.extras.iter().all(|(key, value)| known.extras.get(key) == Some(value));
        if known.format != wanted.format || !has_references || !has_extras {
            return None;
        }
        if !candidate.meaning.may_be(&known.text) {
            return None;
        }

        let meaning = self.meaning(&known).ok().filter(|meaning| meaning.identity() == candidate.identity)?;
        Some(if !meaning.has_indexes_of(&candidate.meaning) {
            Match::OtherIndexes
        } else if has_same_references && known.extras == wanted.extras {
            Match::Same
        } else {
            Match::Implied
        })
    }

    /// Returns the id and the GUID of the same schema in any subject, or else no id and a GUID that is free.
    pub(super) fn identify_candidate(self, candidate: &Candidate) -> (Option<u32>, String) {
        let is_same = |id| self.compare(id, candidate) == Some(Match::Same);

        // The digest has rounded numbers, and earlier versions have left options out. So another schema can have it.
        let mut guid = candidate.digest();
        while let Some((id, _)) = self.guids().find(|(_, known)| *known == guid) {
            if is_same(id) {
                return (Some(id), guid);
            }
            guid = guid_of(&guid);
        }

        // Only the digest of an Avro schema depends on its spelling.
        match self.guids().find(|(id, _)| candidate.stored.format == Format::Avro && is_same(*id)) {
            Some((id, known)) => (Some(id), known.to_owned()),
            None => (None, guid),
        }
    }
}

impl Candidate {
    /// Takes the `metadata` and the `ruleSet` that the request leaves out from the subject's latest schema.
    pub(super) fn inherit(&mut self, latest: StoredSchema, number: i32) {
        for (key, mut value) in latest.extras {
            if let Some(version) = value.get_mut("properties").and_then(|own| own.get_mut(VERSION_PROPERTY)) {
                *version = Value::from(number.to_string());
            }
            self.stored.extras.entry(key).or_insert(value);
        }
    }

    fn digest(&self) -> String {
        let StoredSchema { format, text, extras, .. } = &self.stored;
        guid_of(
            &json!([format, self.meaning.digested_text(text), sorted_references(&self.stored), extras])
                .to_string(),
        )
    }
}

fn sorted_references(schema: &StoredSchema) -> Vec<&(Reference, u32)> {
    let mut references: Vec<_> = schema.references.iter().collect();
    references.sort_by_key(|(reference, _)| &reference.name);
    references
}

fn guid_of(content: &str) -> String {
    let mut guid = Guid([0; 16]);
    blake3::Hasher::new().update(content.as_bytes()).finalize_xof().fill(&mut guid.0);
    guid.to_string()
}
