//! The compatibility level and the mode, of the registry and of each subject.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::registry::error::{INVALID_LEVEL, INVALID_MODE, NO_LEVEL, NO_MODE, NOT_PERMITTED};
use crate::registry::{Edit, Registry, RegistryError, Result, ensure_subject};

/// Which earlier versions a new one has to be compatible with, and in which direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[expect(missing_docs, reason = "each has the meaning that Confluent's registry gives it")]
pub enum Level {
    None,
    #[default]
    Backward,
    BackwardTransitive,
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
}

/// Which changes are allowed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Mode {
    /// All.
    #[default]
    ReadWrite,
    /// None.
    ReadOnly,
    /// Schemas come with their ids, and their compatibility is not checked.
    Import,
}

impl Level {
    pub(super) fn is_backward(self) -> bool {
        !matches!(self, Level::None | Level::Forward | Level::ForwardTransitive)
    }

    pub(super) fn is_forward(self) -> bool {
        !matches!(self, Level::None | Level::Backward | Level::BackwardTransitive)
    }

    pub(super) fn is_transitive(self) -> bool {
        matches!(self, Level::BackwardTransitive | Level::ForwardTransitive | Level::FullTransitive)
    }
}

pub(super) fn level_key(subject: Option<&str>) -> String {
    format!("level/{}", subject.unwrap_or_default())
}

pub(super) fn mode_key(subject: Option<&str>) -> String {
    format!("mode/{}", subject.unwrap_or_default())
}

/// In all of these, the subject `None` means the whole registry.
impl Registry<'_> {
    /// Returns the level that applies.
    pub fn level(self, subject: Option<&str>) -> Level {
        self.entry(&level_key(subject)).or_else(|| self.entry(&level_key(None))).unwrap_or_default()
    }

    /// Returns the level that was set for a subject.
    pub fn own_level(self, subject: &str) -> Result<Level> {
        let message = || format!("Subject '{subject}' does not have subject-level compatibility configured");
        self.entry(&level_key(Some(subject))).ok_or_else(|| RegistryError::new(NO_LEVEL, message()))
    }

    /// Returns the mode that applies.
    pub fn mode(self, subject: Option<&str>) -> Mode {
        self.entry(&mode_key(subject)).or_else(|| self.entry(&mode_key(None))).unwrap_or_default()
    }

    /// Returns the mode that was set for a subject.
    pub fn own_mode(self, subject: &str) -> Result<Mode> {
        let message = || format!("Subject '{subject}' does not have subject-level mode configured");
        self.entry(&mode_key(Some(subject))).ok_or_else(|| RegistryError::new(NO_MODE, message()))
    }

    /// Sets a level.
    pub fn set_level(subject: Option<&str>, name: &str) -> Result<(Level, Vec<Edit>)> {
        if let Some(subject) = subject {
            ensure_subject(subject)?;
        }
        let valid = "Invalid compatibility level. Valid values are NONE, BACKWARD, FORWARD and FULL, and the last three with _TRANSITIVE";
        let level: Level = parse(name).ok_or_else(|| RegistryError::new(INVALID_LEVEL, valid))?;
        Ok((level, vec![(level_key(subject), Some(json!(level)))]))
    }

    /// Removes a level, and returns it.
    pub fn unset_level(self, subject: Option<&str>) -> Result<(Level, Vec<Edit>)> {
        let level = match subject {
            Some(subject) => self.own_level(subject).map_err(|_| RegistryError::no_subject(subject))?,
            None => self.level(None),
        };
        Ok((level, vec![(level_key(subject), None)]))
    }

    /// Sets a mode.
    pub fn set_mode(subject: Option<&str>, name: &str) -> Result<(Mode, Vec<Edit>)> {
        if let Some(subject) = subject {
            ensure_subject(subject)?;
        }
        let valid = "Invalid mode. Valid values are READWRITE, READONLY and IMPORT";
        let mode: Mode = parse(name).ok_or_else(|| RegistryError::new(INVALID_MODE, valid))?;
        Ok((mode, vec![(mode_key(subject), Some(json!(mode)))]))
    }

    /// Removes the mode of a subject, and returns it.
    pub fn unset_mode(self, subject: &str) -> Result<(Mode, Vec<Edit>)> {
        let mode = self.own_mode(subject).map_err(|_| RegistryError::no_subject(subject))?;
        Ok((mode, vec![(mode_key(Some(subject)), None)]))
    }

    pub(super) fn ensure_writable(self, subject: &str) -> Result<()> {
        if self.mode(Some(subject)) == Mode::ReadOnly {
            return Err(RegistryError::new(NOT_PERMITTED, format!("Subject {subject} is in read-only mode")));
        }
        Ok(())
    }
}

fn parse<T: DeserializeOwned>(name: &str) -> Option<T> {
    serde_json::from_value(name.to_ascii_uppercase().into()).ok()
}
