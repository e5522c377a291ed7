//! Checks the format version of a stored object before anything else is read from it.
//!
//! An object of a newer version is not damaged: it may have other keys and other rules, and a newer program reads it
//! whole. So [`NewerFormat`] is an error of its own. A repair may give up what is corrupt, and never what is newer.

#[cfg(feature = "json")]
mod json;

const REQUIRES_NEWER: &str = "requires a newer Loghold";

/// A kind of stored object. Its versions count from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Format {
    /// What messages call such an object.
    pub name: &'static str,
    /// The name of the field that has the version.
    pub key: &'static str,
    /// The highest version that this program reads.
    pub newest: u32,
}

/// Why a stored object cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// A newer program has written it.
    #[error(transparent)]
    Newer(#[from] NewerFormat),
    /// It fails its checksum, cannot be parsed, or is inconsistent.
    #[error("{0}")]
    Corrupt(String),
}

/// The version of an object that a newer program has written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "it has version {version} of the {name} format, which {REQUIRES_NEWER}: this one reads up to version {newest}"
)]
pub struct NewerFormat {
    name: &'static str,
    version: u32,
    newest: u32,
}

impl NewerFormat {
    /// Returns whether a message quotes such an error. Background tasks keep their failures as text.
    pub fn is_quoted_in(message: &str) -> bool {
        message.contains(REQUIRES_NEWER)
    }
}

impl Format {
    /// Returns a format whose field is called `version`.
    pub const fn new(name: &'static str, newest: u32) -> Format {
        Format { name, key: "version", newest }
    }

    /// Fails if a newer program has written this version.
    pub fn ensure_not_newer(self, version: u32) -> Result<(), NewerFormat> {
        let Format { name, newest, .. } = self;
        if version > newest { Err(NewerFormat { name, version, newest }) } else { Ok(()) }
    }
}

impl From<String> for DecodeError {
    fn from(reason: String) -> DecodeError {
        DecodeError::Corrupt(reason)
    }
}

impl From<&str> for DecodeError {
    fn from(reason: &str) -> DecodeError {
        DecodeError::Corrupt(reason.to_owned())
    }
}
