//! From a request to its handler: routing, authentication, authorization, and decoding of parameters and bodies.

pub(crate) mod authentication;
pub(crate) mod body;
mod client_version;
pub(crate) mod context;
pub(crate) mod headers;
pub(crate) mod intake;
pub(crate) mod openapi;
pub(crate) mod parameters;
pub(crate) mod raw_params;
pub(crate) mod route;
pub(crate) mod router;
