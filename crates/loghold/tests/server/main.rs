//! End-to-end tests of `loghold serve`, through HTTP and the command line. They need no root and no other server.
#![cfg(test)]
#![expect(clippy::disallowed_methods, reason = "these tests use real files, processes and time")]

mod auth;
mod backup;
mod commands;
mod compaction;
mod corruption;
mod erasure;
mod foreign_files;
mod harness;
mod ingest;
mod json_paths;
mod kafka_damage;
mod kafka_offsets;
mod kafka_recovery;
mod query;
mod query_limits;
mod query_queue;
mod query_spill;
mod record_order;
mod restart;
mod retention;
mod schema;
mod settings;
mod sql;
mod status;
mod upgrade;
