//! Turns records into the rows of tables.

pub(crate) mod stretches;
pub(crate) mod tables;
pub(crate) mod trial;
pub(crate) mod untaken;
pub(crate) mod walk;
