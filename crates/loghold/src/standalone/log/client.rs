//! The client for a log that a running server has open for writing. Commands that modify such a log send `/v1/log`
//! requests to the server over a Unix socket.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream as Socket;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::chunk_operations::client::send;
use api::reports::protocol::{Appended, FRAMES, ProblemResponse, Trimmed};
use api::reports::served_log::{LOG_ID_HEADER, directory_id, socket_address};
use bytes::Bytes;
use cli::args::log::{TrimArguments, TruncateArguments};
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::runtime::current_thread_runtime;
use http_body_util::{BodyExt, Full};
use hyper::header::{CONTENT_TYPE, HOST};
use hyper::{Request, StatusCode};
use rustix::process::geteuid;
use serde::de::DeserializeOwned;
use tokio::runtime::Runtime;
use url::form_urlencoded::Serializer;

/// How long an append is retried while the server is restarting or overloaded.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Must be called within a tokio runtime.
fn connect(dir: &Path) -> io::Result<Socket> {
    let socket = Socket::connect_addr(&socket_address(dir)?)?;
    socket.set_nonblocking(true)?;
    let socket = tokio::net::UnixStream::from_std(socket)?;
    let server_uid = socket.peer_cred()?.uid();
    let own_uid = geteuid();
    // Authenticate the server by its uid, because any user can bind the name of the socket. The server accepts only
    // its own user and root, so a client trusts its own uid, and root also trusts the owner of the log's directory.
    let is_owner = server_uid == dir.metadata()?.uid();
    if server_uid == own_uid.as_raw() || (own_uid.is_root() && is_owner) {
        return socket.into_std();
    }
    Err(io::ErrorKind::PermissionDenied.into())
}

#[derive(Debug)]
pub(crate) struct LogClient {
    dir: PathBuf,
    runtime: Runtime,
}

impl LogClient {
    /// Returns a client for the log in `dir`, or `None` if no server accepts connections for it.
    pub(crate) fn find(dir: &Path) -> CommandResult<Option<LogClient>> {
        // Most commands find no server, and then need no runtime.
        if socket_address(dir).and_then(|address| Socket::connect_addr(&address)).is_err() {
            return Ok(None);
        }
        let runtime = current_thread_runtime()?;
        let is_trusted = runtime.block_on(async { connect(dir).is_ok() });
        Ok(is_trusted.then(|| LogClient { dir: dir.to_owned(), runtime }))
    }

    /// Appends length-prefixed records atomically. The server deduplicates retries by the idempotency key `key`, even
    /// across a restart.
    pub(crate) fn append(&self, query: &str, key: &str, frames: &Bytes) -> CommandResult<Appended> {
        let mut waited = Duration::ZERO;
        loop {
            let response = self.post(&format!("/v1/log/records?{query}"), Some(key), frames.clone());
            // Retry if the server is restarting or applies backpressure.
            let is_retryable =
                response.as_ref().map_or(true, |(status, _)| *status == StatusCode::SERVICE_UNAVAILABLE);
            if !is_retryable || waited >= RETRY_TIMEOUT {
                return parse_response(response);
            }
            self.runtime.block_on(async { tokio::time::sleep(RETRY_DELAY).await });
            waited += RETRY_DELAY;
        }
    }

    pub(crate) fn trim(&self, arguments: &TrimArguments) -> CommandResult<Trimmed> {
        let query = trim_query(arguments);
        parse_response(self.post(&format!("/v1/log/trim?{query}"), None, Bytes::new()))
    }

    pub(crate) fn truncate(&self, arguments: TruncateArguments) -> CommandResult<Trimmed> {
        let TruncateArguments { after, force } = arguments;
        parse_response(self.post(&format!("/v1/log/truncate?last={after}&force={force}"), None, Bytes::new()))
    }

    fn post(&self, path: &str, key: Option<&str>, body: Bytes) -> io::Result<(StatusCode, Bytes)> {
        let request = Request::post(path).header(HOST, "localhost").header(CONTENT_TYPE, FRAMES);
        let mut request = request.header(LOG_ID_HEADER, directory_id(&self.dir)?);
        if let Some(key) = key {
            request = request.header("idempotency-key", key);
        }
        let request = request.body(Full::new(body)).map_err(io::Error::other)?;
        self.runtime.block_on(async {
            let response = send(connect(&self.dir)?, request).await?;
            let status = response.status();
            let body = response.into_body().collect().await.map_err(io::Error::other)?;
            Ok((status, body.to_bytes()))
        })
    }
}

/// Encodes the arguments of a trim as a URL query string.
fn trim_query(arguments: &TrimArguments) -> String {
    let TrimArguments { before, older_than, keep_records, keep_bytes, seen_by_all, force, dry_run } =
        *arguments;
    let number = |number: Option<u64>| number.map(|number| number.to_string());
    let flag = |is_on: bool| is_on.then(|| "true".to_owned());
    let parameters = [
        ("before", number(before)),
        ("older-than", older_than.map(|age| format!("{}ms", age.as_millis()))),
        ("keep-records", number(keep_records)),
        ("keep-bytes", number(keep_bytes)),
        ("seen-by-all", flag(seen_by_all)),
        ("force", flag(force)),
        ("dry-run", flag(dry_run)),
    ];
    let given = parameters.into_iter().filter_map(|(name, value)| Some((name, value?)));
    Serializer::new(String::new()).extend_pairs(given).finish()
}

fn parse_response<T: DeserializeOwned>(response: io::Result<(StatusCode, Bytes)>) -> CommandResult<T> {
    let (status, body) = response.map_err(|error| {
        CommandError::new(Exit::Error, format!("`loghold serve`, which writes this log, has exited: {error}"))
            .hint("records whose ids were printed are stored; run the command again")
    })?;
    let version_mismatch = |_| {
        CommandError::new(
            Exit::Error,
            "`loghold serve`, which writes this log, runs a different version: restart it",
        )
    };
    if status.is_success() {
        return serde_json::from_slice(&body).map_err(version_mismatch);
    }
    let rejection: ProblemResponse = serde_json::from_slice(&body).map_err(version_mismatch)?;
    Err(rejection.into())
}
