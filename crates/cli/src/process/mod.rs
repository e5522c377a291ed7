//! Process-level support for all commands and the server: exit codes, signals, runtimes and input.

pub mod exit;
pub mod header_file;
pub mod input;
pub mod interrupts;
pub mod restart;
pub mod runtime;
pub(crate) mod sealing_error;
pub mod secrets;
pub mod size_limit;
pub mod stop;
pub mod stop_signal;
