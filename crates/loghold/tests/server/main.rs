//! End-to-end tests of `loghold serve`, through HTTP and the command line. They need no root and no other server.
#![cfg(test)]
#![expect(clippy::disallowed_methods, reason = "these tests use real files, processes and time")]

mod aggregate_cache;
mod alerts;
mod auth;
mod backpressure;
mod backup;
mod commands;
mod compaction;
mod corruption;
mod cron;
mod csv;
mod dictionaries;
mod drop_column;
mod erasure;
mod foreign_files;
mod harness;
mod ingest;
mod joining;
mod json_paths;
mod kafka_damage;
mod kafka_offsets;
mod kafka_recovery;
mod load_columns;
mod load_options;
mod mistakes;
mod multiline;
mod parquet_input;
mod parsing;
mod postgres;
mod postgres_catalog;
mod postgres_cursors;
mod postgres_large_integers;
mod postgres_pushdown;
mod postgres_sql;
#[cfg(target_os = "linux")]
mod prompt;
mod query;
mod query_limits;
mod query_queue;
mod query_spill;
mod record_order;
mod restart;
mod resume;
mod retention;
mod scans;
mod schema;
mod search;
mod senders;
mod settings;
mod shared_work;
mod sql;
mod status;
mod top_rows;
mod upgrade;
