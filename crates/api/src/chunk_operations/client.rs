//! The client that sends operations to the running `serve` that has the data directory open, and the socket between the
//! two.
//!
//! An operation is an HTTP request over a Unix socket in the data directory, with the operation's name as the path and
//! its arguments as JSON. The response is JSON Lines: one line for each message or row, and the report last. The server
//! cancels the operation if the client exits.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self};
use std::os::fd::AsRawFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::runtime::current_thread_runtime;
use cli::terminal::ipc::{OperationMessage, OperationRequest};
use futures_util::{AsyncBufReadExt, TryStreamExt};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::handshake;
use hyper::header::HOST;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use serde_json::value::RawValue;

use crate::chunk_operations::context::Context;
use crate::chunk_operations::operation::{Operation, RowSink};

/// The file name of the server's control socket, in the first data directory.
pub const SOCKET: &str = ".ask";

/// The prefixes of the environment variables that select an object store's endpoint and credentials.
const STORE_VARIABLE_PREFIXES: [&str; 3] = ["AWS_", "GOOGLE_", "AZURE_"];

/// A client for the control socket of the server that has a data directory open.
#[derive(Debug, Clone)]
pub struct OperationClient {
    data_dir: PathBuf,
}

impl OperationClient {
    /// Returns a client for the server that has these data directories open, if one is running.
    pub(crate) fn find(data_dirs: &[PathBuf]) -> Option<OperationClient> {
        let owner = OperationClient { data_dir: data_dirs.first()?.clone() };
        connect(&owner.data_dir).is_ok().then_some(owner)
    }

    /// Runs an operation in the server, and forwards its messages and rows.
    pub(crate) fn run<O: Operation>(
        &self,
        operation: &O,
        context: &Context,
        emit: &mut RowSink<'_, O::Row>,
    ) -> CommandResult<O::Report> {
        let request = OperationRequest {
            operation,
            is_quiet: context.notes.is_quiet(),
            is_verbose: context.notes.is_verbose(),
            download_options: context.settings.download_options().map(str::to_owned).collect(),
            header_file: context.settings.canonical_header_file(),
            store_variables: store_variables(),
        };
        let request = serde_json::to_vec(&request).map_err(|error| CommandError::usage(error.to_string()))?;
        current_thread_runtime()?.block_on(async {
            let response = self.post(O::NAME, request).await.map_err(|error| connection_error(&error))?;
            let mut lines = response.into_data_stream().map_err(io::Error::other).into_async_read().lines();
            while let Some(line) = lines.try_next().await.map_err(|error| connection_error(&error))? {
                match serde_json::from_str(&line).map_err(|error| version_mismatch_error(&error))? {
                    OperationMessage::Note(text) => context.notes.note(&text),
                    OperationMessage::Line(text) => context.notes.print_line(&text),
                    OperationMessage::Row(value) => emit(parse_json(&value)?)?,
                    OperationMessage::Report(value) => return parse_json(&value),
                    OperationMessage::Failure(failure) => return Err(failure),
                }
            }
            Err(connection_error(&io::ErrorKind::UnexpectedEof.into()))
        })
    }

    async fn post(&self, name: &str, body: Vec<u8>) -> io::Result<Incoming> {
        let request = Request::post(format!("/{name}")).header(HOST, "localhost");
        let request = request.body(Full::new(Bytes::from(body))).map_err(io::Error::other)?;
        Ok(send(connect(&self.data_dir)?, request).await?.into_body())
    }
}

fn parse_json<T: serde::de::DeserializeOwned>(value: &RawValue) -> CommandResult<T> {
    serde_json::from_str(value.get()).map_err(|error| version_mismatch_error(&error))
}

/// Sends an HTTP request over a Unix socket. Must be called within a tokio runtime.
pub async fn send(socket: UnixStream, request: Request<Full<Bytes>>) -> io::Result<Response<Incoming>> {
    socket.set_nonblocking(true)?;
    let socket = TokioIo::new(tokio::net::UnixStream::from_std(socket)?);
    let (mut sender, connection) = handshake(socket).await.map_err(io::Error::other)?;
    // Drive the HTTP connection in the background. Its error can be dropped, because the pending response fails too.
    tokio::spawn(async move { drop(connection.await) });
    sender.send_request(request).await.map_err(io::Error::other)
}

/// Returns the non-empty environment variables of this process that configure object stores.
pub fn store_variables() -> BTreeMap<String, String> {
    let variables = std::env::vars_os().filter_map(|(name, value)| {
        let name = name.into_string().ok()?;
        let is_relevant =
            STORE_VARIABLE_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) && !value.is_empty();
        is_relevant.then(|| (name, value.to_string_lossy().into_owned()))
    });
    variables.collect()
}

fn connection_error(error: &io::Error) -> CommandError {
    CommandError::new(
        Exit::Error,
        format!("`loghold serve`, which owns the data directory, has exited or is unreachable: {error}"),
    )
    .hint("run the same command again")
}

/// Returns the error for a message that cannot be parsed, which means that client and server differ in version.
pub fn version_mismatch_error(error: &serde_json::Error) -> CommandError {
    let message =
        format!("`loghold serve`, which owns the data directory, runs a different version: {error}");
    CommandError::new(Exit::Error, message).hint("restart the server")
}

/// Binds the server's control socket in a data directory that this process has locked. An existing socket is therefore
/// stale, and is removed.
pub fn listen(dir: &Path) -> io::Result<UnixListener> {
    let disk = host::Disk::open(dir)?;
    remove_socket(&disk)?;
    let was_free = host::if_exists(disk.stat(Path::new(SOCKET)))?.is_none();
    let listener = with_short_path(dir, |path| UnixListener::bind(path));
    if was_free && listener.is_err() {
        // exFAT creates a regular file and then fails. That file would block the name on any file system.
        let _may_be_missing = disk.remove_file(Path::new(SOCKET));
    }
    listener
}

/// Removes a stale socket. A regular file of the same name is not Loghold's, and is left alone.
pub fn remove_socket(disk: &host::Disk) -> io::Result<()> {
    match host::if_exists(disk.stat(Path::new(SOCKET)))? {
        Some(stat) if stat.kind == host::Kind::Other => disk.remove_file(Path::new(SOCKET)),
        _ => Ok(()),
    }
}

fn connect(dir: &Path) -> io::Result<UnixStream> {
    with_short_path(dir, |path| UnixStream::connect(path))
}

/// Calls `call` with a path to the control socket in `dir`. A socket path is limited to about 100 bytes, so it goes through
/// `/proc/self/fd` if that exists.
fn with_short_path<T>(dir: &Path, call: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    #[expect(clippy::disallowed_methods, reason = "the directory's handle stands for its path")]
    let directory = File::open(dir)?;
    let short = host::process_calls().proc_path(&format!("self/fd/{}", directory.as_raw_fd()));
    call(&short.as_deref().filter(|short| short.exists()).unwrap_or(dir).join(SOCKET))
}
