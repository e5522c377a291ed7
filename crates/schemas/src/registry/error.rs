//! `RegistryError`: a refusal, with the error code of Confluent's API.

use std::fmt;

/// Why the registry refuses a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryError {
    /// The `error_code`. Its first three digits are the HTTP status.
    pub code: u16,
    /// The reason.
    pub message: String,
}

pub(super) const NO_SUBJECT: u16 = 40401;
pub(super) const NO_VERSION: u16 = 40402;
pub(super) const NO_SCHEMA: u16 = 40403;
pub(super) const SUBJECT_DELETED: u16 = 40404;
pub(super) const SUBJECT_NOT_DELETED: u16 = 40405;
pub(super) const VERSION_DELETED: u16 = 40406;
pub(super) const VERSION_NOT_DELETED: u16 = 40407;
pub(super) const NO_LEVEL: u16 = 40408;
pub(super) const NO_MODE: u16 = 40409;
pub(super) const INCOMPATIBLE: u16 = 409;
pub(super) const INVALID_SCHEMA: u16 = 42201;
pub(super) const INVALID_VERSION: u16 = 42202;
pub(super) const INVALID_LEVEL: u16 = 42203;
pub(super) const INVALID_MODE: u16 = 42204;
pub(super) const NOT_PERMITTED: u16 = 42205;
pub(super) const IS_REFERENCED: u16 = 42206;
pub(super) const INVALID_SUBJECT: u16 = 42208;

impl RegistryError {
    pub(super) fn new(code: u16, message: impl Into<String>) -> RegistryError {
        RegistryError { code, message: message.into() }
    }

    pub(super) fn invalid_schema(reason: &str) -> RegistryError {
        RegistryError::new(INVALID_SCHEMA, format!("Invalid schema: {reason}"))
    }

    pub(super) fn no_subject(subject: &str) -> RegistryError {
        RegistryError::new(NO_SUBJECT, format!("Subject '{subject}' not found."))
    }

    /// Returns the error for an id or a GUID that does not exist.
    pub fn unknown_id(id: &str) -> RegistryError {
        RegistryError::new(NO_SCHEMA, format!("Schema {id} not found"))
    }

    /// Returns the error for a schema that does not exist.
    pub fn no_schema() -> RegistryError {
        RegistryError::new(NO_SCHEMA, "Schema not found")
    }
}

impl fmt::Display for RegistryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for RegistryError {}
