//! Reads any bytes as the behavior of a client of the PostgreSQL port, and checks the connection's invariants.

#![no_main]

#[path = "../../crates/postgres-wire/tests/connection/arbitrary.rs"]
mod arbitrary;
#[path = "../../crates/postgres-wire/tests/connection/driver.rs"]
mod driver;

libfuzzer_sys::fuzz_target!(|input: &[u8]| arbitrary::converse(input));
