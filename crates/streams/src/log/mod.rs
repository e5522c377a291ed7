//! The log of a stream: appends with deduplication, consumers, retention, and Kafka's offsets and epochs.

pub(crate) mod append;
mod append_meter;
pub(crate) mod consumers;
pub(crate) mod damage;
pub(crate) mod group_name;
pub(crate) mod group_offsets;
pub(crate) mod health_check;
pub(crate) mod idempotency;
pub(crate) mod index_entry;
pub(crate) mod ingest_rate;
pub(crate) mod journal_link;
pub(crate) mod leader_epochs;
pub(crate) mod location;
pub(crate) mod offset_assigner;
pub(crate) mod offset_index;
pub(crate) mod offset_scan;
pub(crate) mod producers;
pub(crate) mod read;
pub(crate) mod record_ref;
pub(crate) mod retention;
pub(crate) mod sources;
pub(crate) mod state;
pub(crate) mod stream_log;
pub(crate) mod time_index;
pub(crate) mod trim;
