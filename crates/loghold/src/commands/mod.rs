//! The commands for a whole server or the program itself. `client` has those for streams, and `standalone` the rest.

pub(crate) mod backup;
pub(crate) mod debug;
pub(crate) mod man;
pub(crate) mod status;
