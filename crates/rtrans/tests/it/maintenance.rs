//! Tests the maintenance of logs: checks, repairs, backups, scrubs. Only the public API is used.

mod beside_writer;
mod ends;
mod erasing;
mod importing;
mod joining;
mod keeping;
mod one_byte;
mod parameters;
mod skipping;
mod times;
