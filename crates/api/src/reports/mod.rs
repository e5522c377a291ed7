//! The reports that the server sends and the commands print. Both use these types, so that their JSON has the same
//! schema.

pub mod alerts;
pub mod chunk;
pub mod column_plan;
pub mod columns;
pub mod dropped;
pub mod erasure;
pub mod fleet;
pub mod index;
pub mod loss;
pub(crate) mod not_found;
pub mod path;
pub mod protocol;
pub mod query;
pub mod record;
pub mod served_log;
pub mod settings;
pub mod sources;
pub mod stream;
pub mod table;
pub mod views;
