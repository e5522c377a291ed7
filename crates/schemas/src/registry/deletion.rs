//! Deletes versions: first softly, which keeps their ids readable, and then permanently.

use crate::registry::error::{
    IS_REFERENCED, SUBJECT_DELETED, SUBJECT_NOT_DELETED, VERSION_DELETED, VERSION_NOT_DELETED,
};
use crate::registry::settings::{level_key, mode_key};
use crate::registry::{Edit, Registry, RegistryError, Result, Version, VersionRef, schema_key};

impl Registry<'_> {
    /// Deletes all versions of a subject, with its level and mode. Returns their numbers.
    pub fn delete_subject(self, subject: &str, is_permanent: bool) -> Result<(Vec<i32>, Vec<Edit>)> {
        let all = self.versions(subject, true)?;
        let live = self.live_versions(subject);
        if is_permanent && !live.is_empty() {
            let message =
                format!("Subject '{subject}' was not deleted first before being permanently deleted");
            return Err(RegistryError::new(SUBJECT_NOT_DELETED, message));
        }
        if !is_permanent && live.is_empty() {
            let message =
                format!("Subject '{subject}' was soft deleted. Set permanent=true to delete permanently");
            return Err(RegistryError::new(SUBJECT_DELETED, message));
        }
        let versions = if is_permanent { all } else { live };
        let mut edits = self.delete(subject, &versions)?;
        edits.extend([(level_key(Some(subject)), None), (mode_key(Some(subject)), None)]);
        Ok((versions.iter().map(|version| version.number).collect(), edits))
    }

    /// Deletes one version, and returns its number.
    pub fn delete_version(
        self,
        subject: &str,
        wanted: VersionRef,
        is_permanent: bool,
    ) -> Result<(i32, Vec<Edit>)> {
        let version = self.version(subject, wanted, is_permanent || wanted != VersionRef::Latest)?;
        let name = format!("Subject '{subject}' Version {}", version.number);
        match (version.is_deleted, is_permanent) {
            (false, true) => Err(RegistryError::new(
                VERSION_NOT_DELETED,
                format!("{name} was not deleted first before being permanently deleted"),
            )),
            (true, false) => Err(RegistryError::new(
                VERSION_DELETED,
                format!("{name} was soft deleted. Set permanent=true to delete permanently"),
            )),
            _ => Ok((version.number, self.delete(subject, &[version])?)),
        }
    }

    /// Deletes live versions softly, and deleted ones permanently, with the schemas that nothing else needs.
    fn delete(self, subject: &str, versions: &[Version]) -> Result<Vec<Edit>> {
        self.ensure_writable(subject)?;
        let mut edits = Vec::new();
        for version in versions {
            let is_kept = |id: &u32| versions.iter().all(|deleted| deleted.id != *id);
            if let Some(id) = self.referrers(version).into_iter().find(is_kept) {
                let message = format!(
                    "One or more references exist to the schema: {id} refers to version {} of {subject}",
                    version.number
                );
                return Err(RegistryError::new(IS_REFERENCED, message));
            }
            let softly = || Version { is_deleted: true, ..version.clone() }.to_edit();
            edits.push(if version.is_deleted { (version.key(), None) } else { softly() });
        }
        let remaining =
            self.all_versions().into_iter().filter(|other| !other.is_deleted || !versions.contains(other));
        let needed = self.with_references(remaining.map(|version| version.id).collect());
        let affected = self.with_references(versions.iter().map(|version| version.id).collect());
        edits.extend(affected.difference(&needed).map(|id| (schema_key(*id), None)));
        Ok(edits)
    }
}
