//! The second step of sealing, after `rows` or `inference`: encodes rows as the Parquet files of a chunk, and reads
//! them back. `parquet_file` is the entry point, and `field_ids` assigns the Iceberg field ids of the columns.

pub(crate) mod checked_file;
pub(crate) mod field_ids;
pub(crate) mod joining;
mod narrow;
pub(crate) mod ngrams;
mod packed;
mod page_checksums;
pub(crate) mod pages;
pub(crate) mod parquet_file;
mod properties;
pub(crate) mod ranges;
pub(crate) mod removed;
pub(crate) mod scratch;
pub(crate) mod spilled_prefix;
pub(crate) mod stored_shape;
mod wide;
pub(crate) mod work;
mod writer;
