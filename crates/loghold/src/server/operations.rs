//! The control socket: runs the commands of other `loghold` processes on the hold (chunk cache) that the server has
//! open.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread::Builder;

use bytes::{Bytes, BytesMut};
use data_manager::descriptor::INPUT_BYTES_MAX;
use futures_util::stream::unfold;
use host::Disk;
use http_body_util::{BodyExt, Limited, StreamBody};
use http_server::Server;
use hyper::body::{Body, Frame, Incoming};
use hyper::{Request, Response};
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};
use tokio::io::AsyncReadExt;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Semaphore, watch};

use crate::args::apply::ApplyArguments;
use crate::args::fleet::JoinArguments;
use crate::args::lease::LeaseCommand;
use crate::args::{FilesArguments, FindArguments, ListArguments, RemoveArguments, VerifyArguments};
use crate::args::{WaitArguments, WhyArguments};
use crate::operations::assigning::Assigning;
use crate::operations::bundle::Gathering;
use crate::operations::get::Getting;
use crate::operations::looking::Looking;
use crate::operations::operation::Operation;
use crate::operations::owner::{SOCKET, listen, of_other_version, remove_socket, store_variables};
use crate::operations::taking::Taking;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::stop_signal::{Until, end_of};
use crate::server::daemon::Daemon;
use crate::terminal::asker::{Answer, Asked, Said};
use crate::terminal::notes::Notes;

/// The limit on concurrent operations. Further requests wait.
const ASKERS_MAX: usize = 64;

/// The size limit for a request: twice the limit for input files, because descriptors are larger as JSON.
const ASKED_BYTES_MAX: usize = 2 * INPUT_BYTES_MAX;

/// The buffer size for streaming a response.
const PIECE: usize = 64 << 10;

/// Runs the operations that other processes request through a Unix socket in the data directory.
#[derive(Clone)]
pub(super) struct Operations {
    daemon: Arc<Daemon>,
    running: watch::Receiver<()>,
    room: Arc<Semaphore>,
}

impl Operations {
    /// Opens the control socket. Must be called within a tokio runtime.
    pub(super) fn listen(data_dir: &Path) -> Outcome<UnixListener> {
        let listener = listen(data_dir).and_then(|listener| {
            listener.set_nonblocking(true)?;
            UnixListener::from_std(listener)
        });
        listener.map_err(|error| Failure::io("listening for other commands", &error))
    }

    /// Serves requests until the sender of `running` is dropped.
    pub(super) async fn serve(listener: UnixListener, server: Arc<Daemon>, running: watch::Receiver<()>) {
        let shutdown = end_of(running.clone());
        let operations = Operations { daemon: server, running, room: Arc::new(Semaphore::new(ASKERS_MAX)) };
        Server::default().serve(listener, move |request| operations.clone().answer(request), shutdown).await;
    }

    /// Removes the socket file. A leftover file is harmless: nothing listens on it, and the next `serve` removes it.
    pub(super) fn forget(data_dir: &Path) {
        let _stays = Disk::open_existing(data_dir).and_then(|disk| remove_socket(&disk, SOCKET));
    }

    async fn answer(
        self,
        request: Request<Incoming>,
    ) -> Response<impl Body<Data = Bytes, Error = io::Error> + Send> {
        let name = request.uri().path().trim_start_matches('/').to_owned();
        let body = Limited::new(request.into_body(), ASKED_BYTES_MAX).collect().await;
        // The semaphore is never closed.
        let permit = Arc::clone(&self.room).acquire_owned().await.ok();
        // The response body owns the sender, so a client that disconnects cancels the operation.
        let (listening, gone) = watch::channel(());
        let pipe = UnixStream::pair().and_then(|(ours, theirs)| {
            let theirs = theirs.into_std()?;
            theirs.set_nonblocking(false)?;
            let writer = Answer::new(theirs);
            let thread = Builder::new().name("asker".to_owned());
            thread.spawn(move || {
                let until = Until::gone([gone, self.running.clone()]);
                let result = match body {
                    Ok(body) => self.run(&name, &body.to_bytes(), &writer, until),
                    Err(_) => Err(Failure::usage("so much cannot be asked at once: split the input")),
                };
                // Persist the pending downloads before responding, so that the result still holds if the server is
                // killed.
                self.daemon.now().worker.settle();
                // The write fails if the client has disconnected.
                let _gone = writer.say(&result.map_or_else(Said::Failure, Said::Report));
                drop(permit);
            })?;
            Ok(ours)
        });
        // If the thread could not be started, the response is empty, and the client reports that as an error.
        let lines = unfold((pipe.ok(), listening), |(mut pipe, listening)| async {
            let mut bytes = BytesMut::with_capacity(PIECE);
            match pipe.as_mut()?.read_buf(&mut bytes).await {
                Ok(0) => None,
                read => Some((read.map(|_| Frame::data(bytes.freeze())), (pipe, listening))),
            }
        });
        Response::new(StreamBody::new(lines))
    }

    fn run(&self, name: &str, request: &[u8], writer: &Answer, until: Until) -> Outcome<Box<RawValue>> {
        match name {
            ApplyArguments::NAME => self.run_one::<ApplyArguments>(request, writer, until),
            Assigning::NAME => self.run_one::<Assigning>(request, writer, until),
            FilesArguments::NAME => self.run_one::<FilesArguments>(request, writer, until),
            FindArguments::NAME => self.run_one::<FindArguments>(request, writer, until),
            Gathering::NAME => self.run_one::<Gathering>(request, writer, until),
            Getting::NAME => self.run_one::<Getting>(request, writer, until),
            JoinArguments::NAME => self.run_one::<JoinArguments>(request, writer, until),
            LeaseCommand::NAME => self.run_one::<LeaseCommand>(request, writer, until),
            ListArguments::NAME => self.run_one::<ListArguments>(request, writer, until),
            Looking::NAME => self.run_one::<Looking>(request, writer, until),
            RemoveArguments::NAME => self.run_one::<RemoveArguments>(request, writer, until),
            Taking::NAME => self.run_one::<Taking>(request, writer, until),
            VerifyArguments::NAME => self.run_one::<VerifyArguments>(request, writer, until),
            WaitArguments::NAME => self.run_one::<WaitArguments>(request, writer, until),
            WhyArguments::NAME => self.run_one::<WhyArguments>(request, writer, until),
            _ => {
                let message = format!("`loghold serve` is of another version: it knows no {name}");
                Err(Failure::new(Exit::Error, message).hint("restart it"))
            }
        }
    }

    fn run_one<O: Operation>(&self, request: &[u8], writer: &Answer, until: Until) -> Outcome<Box<RawValue>> {
        let request: Asked<O> = serde_json::from_slice(request).map_err(|error| of_other_version(&error))?;
        let notes = Notes::to_asker(&request, writer);
        for name in &request.download_options {
            if !self.daemon.now().chosen.settings.download_options().any(|option| option == name) {
                notes.say(&format!(
                    "--{name} has no effect here: `loghold serve` owns the data directory and downloads as it was started"
                ));
            }
        }
        if request.operation.reads_bucket() {
            expect_alike(&request)?;
        }
        let work = self.daemon.work(notes, until);
        let report = request.operation.run(&work, &mut |row| {
            let gone = |_| Failure::new(Exit::PipeClosed, "");
            writer.say(&Said::Row(raw(&row)?)).map_err(gone)
        });
        if let Some(removal) = request.operation.removal() {
            let outcome = if report.is_ok() { "done" } else { "failed" };
            self.daemon.notes().tell(&format!("{removal}: {outcome}"));
        }
        raw(&report?)
    }
}

fn raw(value: &impl Serialize) -> Outcome<Box<RawValue>> {
    to_raw_value(value).map_err(|error| Failure::new(Exit::Error, error.to_string()))
}

/// Rejects a client whose environment names a different account or endpoint than the server's, because the server would
/// read the wrong store. Variables that the client leaves unset take the server's values.
fn expect_alike<O>(request: &Asked<O>) -> Outcome<()> {
    let server_variables = store_variables();
    let Some((name, _)) =
        request.store_variables.iter().find(|(name, value)| server_variables.get(*name) != Some(value))
    else {
        return Ok(());
    };
    let message = format!(
        "{name} differs from that of `loghold serve`, which owns the data directory and would ask the store with its own"
    );
    Err(Failure::usage(message)
        .hint("start `serve` with the same variables, or unset them here to use those of `serve`"))
}
