//! Converts records to rows for the tables whose columns a plan defines, and assigns records to blocks.

pub(crate) mod stretches;
pub(crate) mod tables;
pub(crate) mod trial;
pub(crate) mod untaken;
pub(crate) mod walk;
