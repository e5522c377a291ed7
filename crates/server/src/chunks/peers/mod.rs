//! Reads objects from sources closer than their bucket: the local hold (chunk cache), and the other workers of a fleet.

pub(crate) mod fleet_peers;
pub(crate) mod layered_store;
pub(crate) mod local_files;
pub(crate) mod sources;
