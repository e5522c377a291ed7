//! Compares the log with a plain vector: crashes, faults, damage, races and random calls. Only the public API
//! is used, on a simulated disk.

mod crashes;
mod damage;
mod faults;
mod full;
mod gaps;
pub(crate) mod kit;
mod model;
mod oracle;
mod processes;
mod race;
mod readers;
mod regressions;
mod scenes;
mod world;
