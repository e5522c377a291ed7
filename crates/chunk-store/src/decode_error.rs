//! `DecodeError`: why a stored manifest or epoch cannot be decoded.
//!
//! The two causes must stay distinct for a [`Salvage`](crate::Salvage), which recovers a damaged store. It skips
//! corrupt objects, but must not skip valid ones that a later release wrote. Callers outside this crate see both
//! causes as [`Error::Damaged`].

use serde::Deserialize;

use crate::error::Error;

/// Each variant has the message for [`Error::Damaged`].
#[derive(Debug)]
pub(crate) enum DecodeError {
    /// The object has a format version that this program does not know. Its data may be perfectly valid.
    UnknownVersion(String),
    /// The object fails its checksum, cannot be parsed, or is inconsistent.
    Corrupt(String),
}

impl DecodeError {
    /// Returns the public error for the object with this name.
    pub(crate) fn into_error(self, name: &str) -> Error {
        let (DecodeError::UnknownVersion(what) | DecodeError::Corrupt(what)) = self;
        Error::damaged(name, what)
    }
}

/// The `version` key of a manifest or epoch. It can be read from an object of any version, whatever its other keys are.
#[derive(Deserialize)]
pub(crate) struct VersionProbe {
    pub(crate) version: u32,
}
