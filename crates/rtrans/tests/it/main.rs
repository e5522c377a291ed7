//! Tests the log by its public API. They are one program, because each further one takes seconds to build.
//! Only `hostile` has its own, because it replaces the allocator.
#![cfg(test)]

mod format1_log;
mod futures;
mod log;
mod maintenance;
mod proof;
mod selection;
mod serialising;
