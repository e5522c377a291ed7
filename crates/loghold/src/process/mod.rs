//! Process-level support for all commands and the server: exit codes, signals, runtimes and input.

pub(crate) mod exit;
pub(crate) mod input;
pub(crate) mod interrupts;
pub(crate) mod restart;
pub(crate) mod runtime;
pub(crate) mod sealing_error;
pub(crate) mod secrets;
pub(crate) mod size_limit;
pub(crate) mod stop;
pub(crate) mod stop_signal;
