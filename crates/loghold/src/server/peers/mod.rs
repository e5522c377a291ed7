//! Reads objects from sources closer than their bucket: the local hold (chunk cache), and the other workers of a fleet.

pub(super) mod held;
pub(super) mod layered_store;
pub(super) mod neighbours;
pub(super) mod workers;
