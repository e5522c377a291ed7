//! Writes and reads the Parquet files of a chunk, and assigns the field ids of their columns.

pub(crate) mod field_ids;
pub(crate) mod joining;
pub(crate) mod ngrams;
mod packed;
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
