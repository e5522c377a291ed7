//! Reads objects from nearer places than their bucket: from the chunks of this hold, and from other workers.

pub(super) mod held;
pub(super) mod layered_store;
pub(super) mod neighbours;
pub(super) mod workers;
