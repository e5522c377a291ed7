//! Reads objects from sources closer than their bucket: the local data manager, and the other workers of a fleet.

pub(crate) mod fleet_peers;
pub(crate) mod layered_store;
pub(crate) mod local_files;
pub(crate) mod sources;
