//! What passes between a command and the `serve` that runs an operation for it.

use crate::process::exit::Failure;
use host::locked;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex};

/// What one process asks another to do.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Asked<O> {
    pub(crate) operation: O,
    pub(crate) is_quiet: bool,
    pub(crate) is_verbose: bool,
    /// The options for downloads that were given.
    pub(crate) download_options: Vec<String>,
    /// The caller's variables that say where a store is.
    pub(crate) store_variables: BTreeMap<String, String>,
}

/// A line of the answer.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Said {
    Note(String),
    /// A line for stderr that is not a note, such as progress.
    Line(String),
    Row(Box<RawValue>),
    /// The last line of an operation that has worked.
    Report(Box<RawValue>),
    /// The last line of one that has failed.
    Failure(Failure),
}

/// Sends the lines of an answer. Each line waits until there is room for it. Cloning is cheap.
#[derive(Debug, Clone)]
pub(crate) struct Answer(Arc<Mutex<UnixStream>>);

impl Answer {
    pub(crate) fn new(out: UnixStream) -> Answer {
        Answer(Arc::new(Mutex::new(out)))
    }

    /// # Errors
    /// Fails if the caller has ended.
    pub(crate) fn say(&self, said: &Said) -> io::Result<()> {
        let mut line = serde_json::to_vec(said)?;
        line.push(b'\n');
        locked(&self.0).write_all(&line)
    }
}
