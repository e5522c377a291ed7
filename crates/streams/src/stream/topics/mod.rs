//! A named stream as a Kafka topic: its partitions, its readers, its log compaction, and the offsets of its groups.

pub(crate) mod compaction;
mod damaged_groups;
mod deleted_records;
pub(crate) mod offsets;
pub(crate) mod readers;
mod time_lookup;
pub(crate) mod topic;
