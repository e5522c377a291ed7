//! The log of a stream: appends with deduplication, consumers, retention, and Kafka's offsets and epochs.

pub(crate) mod append;
pub(crate) mod consumers;
pub(crate) mod copied;
mod counting;
pub(crate) mod epochs;
pub(crate) mod flow;
pub(crate) mod group_name;
pub(crate) mod home;
pub(crate) mod idempotency;
pub(crate) mod keep;
pub(crate) mod mark;
pub(crate) mod marks;
pub(crate) mod producers;
pub(crate) mod read;
pub(crate) mod record_ref;
pub(crate) mod renumbering;
pub(crate) mod stamping;
pub(crate) mod state;
pub(crate) mod stream_log;
pub(crate) mod trim;
pub(crate) mod watch;
