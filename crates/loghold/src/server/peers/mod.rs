//! Reads objects from sources closer than their bucket: the local hold (chunk cache), and the other workers of a fleet.

pub(super) mod fleet_peers;
pub(super) mod layered_store;
pub(super) mod local_files;
pub(super) mod sources;
