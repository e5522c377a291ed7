//! `Operations`: runs operations for other processes, on the hold that `serve` has open.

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

/// How many operations may run at the same time. Others wait for their turn.
const ASKERS_MAX: usize = 64;

/// Twice the limit for input files, because JSON takes more room than the descriptors in a file.
const ASKED_BYTES_MAX: usize = 2 * INPUT_BYTES_MAX;

/// Bytes of an answer that are read at a time.
const PIECE: usize = 64 << 10;

/// Runs operations for other processes, which ask for them at a socket in the data directory.
#[derive(Clone)]
pub(super) struct Operations {
    daemon: Arc<Daemon>,
    running: watch::Receiver<()>,
    room: Arc<Semaphore>,
}

impl Operations {
    /// Opens the socket. Needs a tokio runtime around it.
    pub(super) fn listen(data_dir: &Path) -> Outcome<UnixListener> {
        let listener = listen(data_dir).and_then(|listener| {
            listener.set_nonblocking(true)?;
            UnixListener::from_std(listener)
        });
        listener.map_err(|error| Failure::io("listening for other commands", &error))
    }

    /// Answers until the sender of `running` is dropped.
    pub(super) async fn serve(listener: UnixListener, daemon: Arc<Daemon>, running: watch::Receiver<()>) {
        let end = end_of(running.clone());
        let operations = Operations { daemon, running, room: Arc::new(Semaphore::new(ASKERS_MAX)) };
        Server::default().serve(listener, move |request| operations.clone().answer(request), end).await;
    }

    /// Removes the socket. If it stays, nobody answers there, and the next `serve` removes it.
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
        let place = Arc::clone(&self.room).acquire_owned().await.ok();
        // Dropped with the response when the caller disconnects, which ends the operation.
        let (listening, gone) = watch::channel(());
        let answer = UnixStream::pair().and_then(|(ours, theirs)| {
            let theirs = theirs.into_std()?;
            theirs.set_nonblocking(false)?;
            let answer = Answer::new(theirs);
            let thread = Builder::new().name("asker".to_owned());
            thread.spawn(move || {
                let until = Until::gone([gone, self.running.clone()]);
                let ended = match body {
                    Ok(body) => self.run(&name, &body.to_bytes(), &answer, until),
                    Err(_) => Err(Failure::usage("so much cannot be asked at once: split the input")),
                };
                // Settled before the caller hears the result, so that the result still holds if this process
                // is killed.
                self.daemon.now().worker.settle();
                // A caller that has ended needs no answer.
                let _gone = answer.say(&ended.map_or_else(Said::Failure, Said::Report));
                drop(place);
            })?;
            Ok(ours)
        });
        // If there is no thread, the response has no lines, and the caller reports that.
        let lines = unfold((answer.ok(), listening), |(mut answer, listening)| async {
            let mut bytes = BytesMut::with_capacity(PIECE);
            let read = answer.as_mut()?.read_buf(&mut bytes).await;
            (!matches!(read, Ok(0))).then(|| (read.map(|_| Frame::data(bytes.freeze())), (answer, listening)))
        });
        Response::new(StreamBody::new(lines))
    }

    fn run(&self, name: &str, asked: &[u8], answer: &Answer, until: Until) -> Outcome<Box<RawValue>> {
        match name {
            ApplyArguments::NAME => self.run_one::<ApplyArguments>(asked, answer, until),
            Assigning::NAME => self.run_one::<Assigning>(asked, answer, until),
            FilesArguments::NAME => self.run_one::<FilesArguments>(asked, answer, until),
            FindArguments::NAME => self.run_one::<FindArguments>(asked, answer, until),
            Gathering::NAME => self.run_one::<Gathering>(asked, answer, until),
            Getting::NAME => self.run_one::<Getting>(asked, answer, until),
            JoinArguments::NAME => self.run_one::<JoinArguments>(asked, answer, until),
            LeaseCommand::NAME => self.run_one::<LeaseCommand>(asked, answer, until),
            ListArguments::NAME => self.run_one::<ListArguments>(asked, answer, until),
            Looking::NAME => self.run_one::<Looking>(asked, answer, until),
            RemoveArguments::NAME => self.run_one::<RemoveArguments>(asked, answer, until),
            Taking::NAME => self.run_one::<Taking>(asked, answer, until),
            VerifyArguments::NAME => self.run_one::<VerifyArguments>(asked, answer, until),
            WaitArguments::NAME => self.run_one::<WaitArguments>(asked, answer, until),
            WhyArguments::NAME => self.run_one::<WhyArguments>(asked, answer, until),
            _ => {
                let what = format!("`loghold serve` is of another version: it knows no {name}");
                Err(Failure::new(Exit::Error, what).hint("restart it"))
            }
        }
    }

    fn run_one<O: Operation>(&self, asked: &[u8], answer: &Answer, until: Until) -> Outcome<Box<RawValue>> {
        let asked: Asked<O> = serde_json::from_slice(asked).map_err(|error| of_other_version(&error))?;
        let notes = Notes::to_asker(&asked, answer);
        for name in &asked.download_options {
            if !self.daemon.now().chosen.settings.download_options().any(|own| own == name) {
                notes.say(&format!(
                    "--{name} has no effect here: `loghold serve` owns the data directory and downloads as it was started"
                ));
            }
        }
        if asked.operation.reads_bucket() {
            expect_alike(&asked)?;
        }
        let work = self.daemon.work(notes, until);
        let report = asked.operation.run(&work, &mut |row| {
            let gone = |_| Failure::new(Exit::PipeClosed, "");
            answer.say(&Said::Row(raw(&row)?)).map_err(gone)
        });
        if let Some(removal) = asked.operation.removal() {
            let outcome = if report.is_ok() { "done" } else { "failed" };
            self.daemon.notes().tell(&format!("{removal}: {outcome}"));
        }
        raw(&report?)
    }
}

fn raw(value: &impl Serialize) -> Outcome<Box<RawValue>> {
    to_raw_value(value).map_err(|error| Failure::new(Exit::Error, error.to_string()))
}

/// Refuses a caller whose environment names another account or endpoint than that of `serve`, because it
/// would read the wrong store. Variables that the caller does not set are taken from `serve`.
fn expect_alike<O>(asked: &Asked<O>) -> Outcome<()> {
    let own = store_variables();
    let Some((name, _)) = asked.store_variables.iter().find(|(name, value)| own.get(*name) != Some(value))
    else {
        return Ok(());
    };
    let what = format!(
        "{name} differs from that of `loghold serve`, which owns the data directory and would ask the store with its own"
    );
    Err(Failure::usage(what)
        .hint("start `serve` with the same variables, or unset them here to use those of `serve`"))
}
