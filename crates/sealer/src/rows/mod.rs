//! Converts records to rows for the tables whose columns a plan defines, and assigns records to blocks.

pub(crate) mod cursor;
pub(crate) mod record_runs;
pub(crate) mod tables;
pub(crate) mod trial;
pub(crate) mod unmapped_values;
