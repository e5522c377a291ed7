//! Authentication and authorization: tokens, access keys, their permissions, and the TLS certificate.

pub(crate) mod access_keys;
pub(crate) mod certificate;
pub(crate) mod consumer_owners;
pub(crate) mod permissions;
pub(crate) mod token;
