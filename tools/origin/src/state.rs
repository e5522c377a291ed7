//! `State`: what the connections of an origin share: files and their versions, plans, log, link and start
//! time.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use crate::content::{Content, mix};
use crate::fault::Fault;
use crate::injection;
use crate::link::Wire;
use crate::listing;
use crate::log::{Log, LogEntry};
use crate::request::Request;
use crate::response::File;
use crate::rules::Rules;
use crate::script::{Response, Script};
use crate::site::Site;

/// Files by their path, each with the number of its version. The numbers are counted from 1.
type Files = BTreeMap<String, (u64, File)>;

#[derive(Debug)]
pub(crate) struct State {
    started: Instant,
    is_listed: bool,
    pub(crate) wire: Wire,
    pub(crate) log: Log,
    /// Never locked together with `rules`.
    files: Mutex<Files>,
    rules: Mutex<Rules>,
    nonces: AtomicU64,
}

impl State {
    pub(crate) fn new(site: Site) -> State {
        let state = State {
            started: Instant::now(),
            is_listed: site.is_listed,
            wire: Wire::new(site.link),
            log: Log::default(),
            files: Mutex::default(),
            rules: Mutex::default(),
            nonces: AtomicU64::new(1),
        };
        for (path, content) in site.files {
            state.replace(&path, content);
        }
        state
    }

    pub(crate) fn now(&self) -> Duration {
        self.started.elapsed()
    }

    pub(crate) fn rules(&self) -> MutexGuard<'_, Rules> {
        self.rules.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn files(&self) -> MutexGuard<'_, Files> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces a file, or adds it. Its `ETag` changes even if the same content comes back.
    pub(crate) fn replace(&self, path: &str, content: Content) {
        let fingerprint = content.fingerprint();
        let len = content.len();
        let mut files = self.files();
        let number = files.get(path).map_or(1, |(number, _)| number + 1);
        let etag = Some(format!("\"{number:x}-{fingerprint:x}-{len:x}\""));
        let file = File { len, etag, content_type: "application/octet-stream", content };
        files.insert(path.to_owned(), (number, file));
    }

    /// Replaces the content of a file with other bytes of the same length, and returns them.
    pub(crate) fn change(&self, path: &str, len: u64) -> Content {
        let number = self.files().get(path).map_or(0, |(number, _)| *number);
        let content = Content::Generated { seed: mix(number), len };
        self.replace(path, content.clone());
        content
    }

    /// Returns the script for a request, and its entry in the log.
    pub(crate) fn respond(&self, request: Request) -> (Script, LogEntry) {
        let path = &request.entry.path;
        let is_authorized = self.rules().is_authorized(request.entry.header("authorization"));
        let fault = if is_authorized { self.rules().pick(path) } else { Some(Fault::Status(401)) };
        let file = self.files().get(path).map(|(_, file)| file.clone());
        let file = file.or_else(|| self.listing(path));
        let script = if matches!(request.entry.method.as_str(), "GET" | "HEAD") {
            let nonce = self.nonces.fetch_add(1, Ordering::Relaxed);
            injection::script(&request, file.as_ref(), fault.as_ref(), nonce)
        } else {
            let response = Response::text(405, "files are only read here\n").with("Allow", "GET, HEAD");
            response.script(request.keeps_alive)
        };
        let range = request.range.logged(file.map(|file| file.len));
        (script, LogEntry { range, ..request.entry })
    }

    fn listing(&self, path: &str) -> Option<File> {
        if !self.is_listed || !(path.is_empty() || path.ends_with('/')) {
            return None;
        }
        let sizes = self.files().iter().map(|(path, (_, file))| (path.clone(), file.len)).collect();
        let page = Bytes::from(listing::page(path, sizes)?);
        let len = page.len() as u64;
        Some(File { len, etag: None, content_type: "text/html", content: Content::Bytes(page) })
    }
}
