//! The file of `--header-file`: reads the request headers for HTTP sources, and watches the file for renewed tokens.

use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use data_manager::RequestHeaders;
use host::locked;

use crate::process::exit::{CommandError, CommandResult};
use crate::process::input::{display_name, read_secrets};
use crate::process::runtime::spawn_detached;

const FILE_BYTES_MAX: usize = 1 << 20;

/// How often the file is read. Polling the content also notices a replaced symbolic link, which is how Kubernetes
/// updates a secret.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Takes the headers after each read. `None` once the watcher is dropped. The call is made under the lock, so that none
/// happens after the drop. It must not block.
type Subscriber = Mutex<Option<Box<dyn Fn(RequestHeaders) + Send>>>;

/// Rereads a header file in the background, until it is dropped.
pub struct HeaderWatcher {
    subscriber: Arc<Subscriber>,
    /// Dropping this sender ends the thread.
    _running: SyncSender<()>,
}

impl HeaderWatcher {
    /// Passes the file's headers to `set_headers` at once, and then every second. While the file is invalid or missing,
    /// the previous headers stay in effect. Returns `None` if there is no file to watch.
    pub fn start(
        file: Option<&Path>,
        set_headers: impl Fn(RequestHeaders) + Send + 'static,
    ) -> CommandResult<Option<HeaderWatcher>> {
        let Some(file) = file.map(PathBuf::from) else { return Ok(None) };
        let subscriber: Arc<Subscriber> = Arc::new(Mutex::new(Some(Box::new(set_headers))));
        let (running, stopped) = sync_channel(0);
        let watcher = HeaderWatcher { subscriber: Arc::clone(&subscriber), _running: running };
        spawn_detached("header-file", move || watch(&file, &subscriber, &stopped))?;
        Ok(Some(watcher))
    }
}

/// Releases the subscriber without waiting for the thread, whose read may hang. A subscriber may own a data manager,
/// which keeps its directories locked until it is dropped.
impl Drop for HeaderWatcher {
    fn drop(&mut self) {
        let subscriber = locked(&self.subscriber).take();
        drop(subscriber);
    }
}

impl std::fmt::Debug for HeaderWatcher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HeaderWatcher").finish_non_exhaustive()
    }
}

/// Reads a header file. An error names the line, but shows none of the content.
pub(crate) fn read_headers(file: &Path) -> CommandResult<RequestHeaders> {
    let invalid = |problem: &str| CommandError::usage(format!("{}: {problem}", display_name(file)));
    if file.as_os_str() == "-" || file.metadata().is_ok_and(|metadata| !metadata.is_file()) {
        return Err(invalid("--header-file needs a regular file, because it is read repeatedly"));
    }

    let bytes = read_secrets(file, FILE_BYTES_MAX)?;
    // A shell's `>` empties the file before the new token is written. That must not remove the headers.
    if bytes.is_empty() {
        return Err(invalid("the header file is empty").hint("to send no headers, write only a # comment"));
    }

    // A byte that is not UTF-8 is harmless in a comment. In a header, the parser rejects its replacement.
    RequestHeaders::parse(&String::from_utf8_lossy(&bytes)).map_err(|error| {
        invalid(&error.to_string())
            .hint("write a line such as [https://data.example/path], and below it one `Name: value` per line")
    })
}

fn watch(file: &Path, subscriber: &Subscriber, stopped: &Receiver<()>) {
    let mut last_problem = None;
    loop {
        match read_headers(file) {
            Ok(headers) => {
                last_problem = None;
                if let Some(set_headers) = &*locked(subscriber) {
                    set_headers(headers);
                }
            }
            Err(error) if last_problem.as_ref() == Some(&error.message) => {}
            Err(error) => {
                tracing::warn!("the request headers are unchanged: {}", error.message);
                last_problem = Some(error.message);
            }
        }

        if stopped.recv_timeout(POLL_INTERVAL) != Err(RecvTimeoutError::Timeout) {
            return;
        }
    }
}
