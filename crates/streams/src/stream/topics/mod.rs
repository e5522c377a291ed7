//! A named stream as a Kafka topic: its partitions, its readers, and the offsets of its groups.

mod damaged_groups;
mod deleted_records;
pub(crate) mod offsets;
pub(crate) mod readers;
pub(crate) mod topic;
