//! `ServedLog`: the connection to a `loghold serve` that writes a log. Commands that change the log send it
//! the requests of `/v1/log` through a socket.

use crate::args::log::{TrimArguments, TruncateArguments};
use crate::operations::owner::send;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::runtime::runtime;
use crate::reports::protocol::{Appended, FRAMES, Refusal, Trimmed};
use crate::reports::served_log::{LOG, address_of, directory};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::header::{CONTENT_TYPE, HOST};
use hyper::{Request, StatusCode};
use rustix::process::geteuid;
use serde::de::DeserializeOwned;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream as Socket;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::runtime::Runtime;
use url::form_urlencoded::Serializer;

/// How long a command waits until a daemon that has ended is back.
const BACK_WITHIN: Duration = Duration::from_secs(10);

const PAUSE: Duration = Duration::from_millis(100);

fn connect(dir: &Path) -> io::Result<Socket> {
    let socket = Socket::connect_addr(&address_of(dir)?)?;
    let (daemon, own) = (rustix::net::sockopt::socket_peercred(&socket)?.uid, geteuid());
    // The daemon answers only its own user and root. Any user can take an abstract name, so root talks only
    // to a daemon that runs as the log's owner.
    let is_owner = daemon.as_raw() == dir.metadata()?.uid();
    if daemon == own || (own.is_root() && is_owner) {
        return Ok(socket);
    }
    Err(io::ErrorKind::PermissionDenied.into())
}

#[derive(Debug)]
pub(crate) struct ServedLog {
    dir: PathBuf,
    runtime: Runtime,
}

impl ServedLog {
    /// Returns the connection for the log in a directory, if a daemon offers it.
    pub(crate) fn find(dir: &Path) -> Outcome<Option<ServedLog>> {
        if connect(dir).is_err() {
            return Ok(None);
        }
        Ok(Some(ServedLog { dir: dir.to_owned(), runtime: runtime()? }))
    }

    /// Appends records, each after its length: all or none. If they are sent again with the same key, the
    /// daemon appends them only once, even after a restart.
    pub(crate) fn append(&self, query: &str, key: &str, frames: &Bytes) -> Outcome<Appended> {
        let mut waited = Duration::ZERO;
        loop {
            let answer = self.post(&format!("/v1/log/records?{query}"), Some(key), frames.clone());
            // The daemon has too much to write, or is restarting.
            let may_pass =
                answer.as_ref().map_or(true, |(status, _)| *status == StatusCode::SERVICE_UNAVAILABLE);
            if !may_pass || waited >= BACK_WITHIN {
                return read(answer);
            }
            self.runtime.block_on(async { tokio::time::sleep(PAUSE).await });
            waited += PAUSE;
        }
    }

    pub(crate) fn trim(&self, arguments: &TrimArguments) -> Outcome<Trimmed> {
        let query = trim_query(arguments);
        read(self.post(&format!("/v1/log/trim?{query}"), None, Bytes::new()))
    }

    pub(crate) fn truncate(&self, arguments: TruncateArguments) -> Outcome<Trimmed> {
        // A daemon of an earlier version refuses the parameter, whatever its value.
        let force = if arguments.force { "&force=true" } else { "" };
        read(self.post(&format!("/v1/log/truncate?last={}{force}", arguments.after), None, Bytes::new()))
    }

    fn post(&self, path: &str, key: Option<&str>, body: Bytes) -> io::Result<(StatusCode, Bytes)> {
        let request = Request::post(path).header(HOST, "localhost").header(CONTENT_TYPE, FRAMES);
        let request = request.header(LOG, directory(&self.dir)?);
        let request = key.into_iter().fold(request, |request, key| request.header("idempotency-key", key));
        let request = request.body(Full::new(body)).map_err(io::Error::other)?;
        self.runtime.block_on(async {
            let answer = send(connect(&self.dir)?, request).await?;
            let status = answer.status();
            let body = answer.into_body().collect().await.map_err(io::Error::other)?;
            Ok((status, body.to_bytes()))
        })
    }
}

/// Returns the arguments of a trim as parameters of a request.
fn trim_query(arguments: &TrimArguments) -> String {
    let TrimArguments { before, older_than, keep_records, keep_bytes, seen_by_all, force, dry_run } =
        *arguments;
    let number = |number: Option<u64>| number.map(|number| number.to_string());
    let switch = |is_on: bool| is_on.then(|| "true".to_owned());
    let parameters = [
        ("before", number(before)),
        ("older-than", older_than.map(|age| format!("{}ms", age.as_millis()))),
        ("keep-records", number(keep_records)),
        ("keep-bytes", number(keep_bytes)),
        ("seen-by-all", switch(seen_by_all)),
        ("force", switch(force)),
        ("dry-run", switch(dry_run)),
    ];
    let given = parameters.into_iter().filter_map(|(name, value)| Some((name, value?)));
    Serializer::new(String::new()).extend_pairs(given).finish()
}

fn read<T: DeserializeOwned>(answer: io::Result<(StatusCode, Bytes)>) -> Outcome<T> {
    let (status, body) = answer.map_err(|error| {
        Failure::new(Exit::Error, format!("`loghold serve`, which writes this log, has ended: {error}"))
            .hint("what was printed is kept; run the command again")
    })?;
    let of_another_version = |_| {
        Failure::new(Exit::Error, "`loghold serve`, which writes this log, is of another version: restart it")
    };
    if status.is_success() {
        return serde_json::from_slice(&body).map_err(of_another_version);
    }
    let refusal: Refusal = serde_json::from_slice(&body).map_err(of_another_version)?;
    Err(refusal.into())
}
