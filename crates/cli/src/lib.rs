//! What the server and all commands need of the process: the command line, the config file, exit codes, signals, and
//! terminal output.

#[expect(missing_docs, reason = "clap prints doc comments as help")]
pub mod args;
pub mod config;
pub mod process;
pub mod terminal;
pub mod text;
