//! Presents the tables of a dataset as Iceberg tables: snapshots, schemas, manifests and table metadata.

pub(crate) mod avro;
pub(crate) mod dataset;
pub(crate) mod footers;
pub(crate) mod large_integers;
pub(crate) mod listing;
pub(crate) mod manifests;
pub(crate) mod metadata;
pub(crate) mod published;
pub(crate) mod schema;
pub(crate) mod table;
