//! The messages between a CLI command and the server that runs an operation on its behalf: JSON lines over a Unix
//! socket.

use crate::process::exit::CommandError;
use host::locked;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex};

/// A request to run an operation, with the client's settings.
#[derive(Debug, Serialize, Deserialize)]
pub struct OperationRequest<O> {
    /// The operation, with its parameters.
    pub operation: O,
    /// Whether the client runs with `--quiet`.
    pub is_quiet: bool,
    /// Whether the client runs with `--verbose`.
    pub is_verbose: bool,
    /// The command-line options for chunk downloads that the CLI command was given.
    pub download_options: Vec<String>,
    /// The canonical path of the client's `--header-file`. The headers themselves are never sent.
    #[serde(default)]
    pub header_file: Option<String>,
    /// The client's environment variables that locate the object store.
    pub store_variables: BTreeMap<String, String>,
}

/// One line of the server's response.
#[derive(Debug, Serialize, Deserialize)]
pub enum OperationMessage {
    /// A message that the client prints on stderr with the `note:` prefix.
    Note(String),
    /// A line, such as progress, that the client prints on stderr without the `note:` prefix.
    Line(String),
    /// One row of the operation's result, as JSON.
    Row(Box<RawValue>),
    /// The last line of a successful operation.
    Report(Box<RawValue>),
    /// The last line of a failed operation.
    Failure(CommandError),
}

/// Writes response lines to the client. A write blocks while the socket's buffer is full. Cloning is cheap.
#[derive(Debug, Clone)]
pub struct ResponseWriter(Arc<Mutex<UnixStream>>);

impl ResponseWriter {
    /// Wraps the connection to a client.
    pub fn new(out: UnixStream) -> ResponseWriter {
        ResponseWriter(Arc::new(Mutex::new(out)))
    }

    /// Sends one line.
    ///
    /// # Errors
    /// Fails if the client has disconnected.
    pub fn send(&self, message: &OperationMessage) -> io::Result<()> {
        let mut line = serde_json::to_vec(message)?;
        line.push(b'\n');
        locked(&self.0).write_all(&line)
    }
}
