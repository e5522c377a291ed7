//! The read path: presents the sealed chunks and the unsealed records of the log as one dataset, either record by
//! record or as Parquet files.

pub(crate) mod head;
pub(crate) mod keys;
pub(crate) mod live_store;
pub(crate) mod live_tables;
pub(crate) mod newest;
pub(crate) mod objects;
pub(crate) mod reading;
pub(crate) mod stored_rows;
