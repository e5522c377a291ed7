//! The reports that the server sends and the commands print. Both use these types, so that their JSON has the same
//! schema.

pub(crate) mod alerts;
pub(crate) mod chunk;
pub(crate) mod column_plan;
pub(crate) mod columns;
pub(crate) mod dropped;
pub(crate) mod fleet;
pub(crate) mod index;
pub(crate) mod loss;
pub(crate) mod not_found;
pub(crate) mod path;
pub(crate) mod protocol;
pub(crate) mod query;
pub(crate) mod record;
pub(crate) mod served_log;
pub(crate) mod settings;
pub(crate) mod sources;
pub(crate) mod table;
pub(crate) mod views;
