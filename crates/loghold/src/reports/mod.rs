//! What the daemon sends and the commands print, so that both have one shape.

pub(crate) mod absent;
pub(crate) mod chunk;
pub(crate) mod fleet;
pub(crate) mod loss;
pub(crate) mod path;
pub(crate) mod protocol;
pub(crate) mod query;
pub(crate) mod record;
pub(crate) mod served_log;
pub(crate) mod settings;
pub(crate) mod table;
