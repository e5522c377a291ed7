//! The first step of sealing: reads a log's records, assigns them to blocks, and converts them to rows of the tables
//! whose columns a plan defines. The rows of a table with an inferred schema are built in `inference`.

pub(crate) mod cursor;
pub(crate) mod record_runs;
pub(crate) mod tables;
pub(crate) mod unmapped_values;
pub(crate) mod validation;
