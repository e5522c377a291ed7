//! Names and records on disk that the catalogue, the downloads and the data directories all use. Pure.

pub(crate) mod layout;
pub(crate) mod lease_document;
pub(crate) mod record;
pub(crate) mod summed_json;
