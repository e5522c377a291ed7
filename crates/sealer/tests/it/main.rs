//! Tests the sealer as users see it, on a simulated disk and a store that fails on command. Only the public
//! API is used.
#![cfg(test)]

mod ahead;
mod compaction;
mod continuing;
mod dead_letters;
mod in_tasks;
mod model;
mod proposal;
mod reading;
mod repairs;
mod same_log;
mod sealing;
mod shapes;
mod store;
mod streams;
mod two_logs;
mod unmapped_values;
mod world;
