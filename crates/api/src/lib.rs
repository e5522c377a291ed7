//! What the server and the commands share: the JSON of the HTTP API, health conditions, sealing plans, and operations on
//! local chunks.

pub mod batch_hint;
pub mod chunk_operations;
pub mod health;
pub mod plans;
#[expect(missing_docs, reason = "doc comments are part of the OpenAPI document")]
pub mod reports;
