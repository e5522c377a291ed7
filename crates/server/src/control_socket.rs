//! The control socket: runs the commands of other `loghold` processes on the data manager that the server has open.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread::Builder;

use api::chunk_operations::acquire_lease::AcquireLeaseOperation;
use api::chunk_operations::assign::AssignOperation;
use api::chunk_operations::bundle::BundleOperation;
use api::chunk_operations::client::{listen, remove_socket, store_variables, version_mismatch_error};
use api::chunk_operations::get::GetOperation;
use api::chunk_operations::inspect::StatusOperation;
use api::chunk_operations::operation::Operation;
use api::chunk_operations::parameters::{
    ApplyArguments, FilesArguments, FindArguments, JoinArguments, LeaseCommand, ListArguments,
    RemoveArguments, VerifyArguments, WaitArguments, WhyArguments,
};
use bytes::{Bytes, BytesMut};
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::stop_signal::{Cancellation, wait_closed};
use cli::terminal::ipc::{OperationMessage, OperationRequest, ResponseWriter};
use cli::terminal::notes::Notes;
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

use crate::state::ServerState;

/// The limit on concurrent operations. Further requests wait.
const OPERATIONS_MAX: usize = 64;

/// The size limit for a request: twice the limit for a command's input files, because the chunk descriptors in them
/// grow when encoded as JSON.
const REQUEST_BYTES_MAX: usize = 2 * INPUT_BYTES_MAX;

/// The buffer size for streaming a response.
const BUFFER_BYTES: usize = 64 << 10;

/// Runs the operations that other processes request through a Unix socket in the data directory.
#[derive(Clone)]
pub(crate) struct ControlSocket {
    server: Arc<ServerState>,
    running: watch::Receiver<()>,
    permits: Arc<Semaphore>,
}

impl ControlSocket {
    /// Opens the control socket. Must be called within a tokio runtime.
    pub(crate) fn listen(data_dir: &Path) -> io::Result<UnixListener> {
        let listener = listen(data_dir)?;
        listener.set_nonblocking(true)?;
        UnixListener::from_std(listener)
    }

    /// Serves requests until the sender of `running` is dropped.
    pub(crate) async fn serve(
        listener: UnixListener,
        server: Arc<ServerState>,
        running: watch::Receiver<()>,
    ) {
        let shutdown = wait_closed(running.clone());
        let operations = ControlSocket { server, running, permits: Arc::new(Semaphore::new(OPERATIONS_MAX)) };
        Server::default().serve(listener, move |request| operations.clone().handle(request), shutdown).await;
    }

    /// Removes the socket file. A leftover file is harmless: nothing listens on it, and the next `serve` removes it.
    pub(crate) fn remove(data_dir: &Path) {
        let _stays = Disk::open_existing(data_dir).and_then(|disk| remove_socket(&disk));
    }

    async fn handle(
        self,
        request: Request<Incoming>,
    ) -> Response<impl Body<Data = Bytes, Error = io::Error> + Send> {
        let name = request.uri().path().trim_start_matches('/').to_owned();
        let body = Limited::new(request.into_body(), REQUEST_BYTES_MAX).collect().await;
        // Acquiring a permit cannot fail, because the semaphore is never closed.
        let permit = Arc::clone(&self.permits).acquire_owned().await.ok();

        // Dropping `listening` cancels the operation. The response body owns it, so that happens when the client
        // disconnects.
        let (listening, gone) = watch::channel(());
        let pipe = UnixStream::pair().and_then(|(ours, theirs)| {
            let theirs = theirs.into_std()?;
            theirs.set_nonblocking(false)?;
            let writer = ResponseWriter::new(theirs);
            let thread = Builder::new().name("asker".to_owned());
            thread.spawn(move || {
                let until = Cancellation::on_close([gone, self.running.clone()]);
                let result = match body {
                    Ok(body) => self.dispatch(&name, &body.to_bytes(), &writer, until),
                    Err(_) => Err(CommandError::usage("the request is too large: split the input")),
                };
                // Remove the chunks that the hold no longer wants from the persisted list of pending downloads before
                // responding. Otherwise a server that is killed afterwards would download chunks again that this
                // operation removed.
                self.server.current().worker.prune_pending_downloads();
                // Sending the result fails if the client has disconnected, which is ignored.
                let _gone =
                    writer.send(&result.map_or_else(OperationMessage::Failure, OperationMessage::Report));
                drop(permit);
            })?;
            Ok(ours)
        });

        // If the operation's thread could not be started, the response is empty, and the client reports that as an
        // error.
        let lines = unfold((pipe.ok(), listening), |(mut pipe, listening)| async {
            let mut bytes = BytesMut::with_capacity(BUFFER_BYTES);
            match pipe.as_mut()?.read_buf(&mut bytes).await {
                Ok(0) => None,
                read => Some((read.map(|_| Frame::data(bytes.freeze())), (pipe, listening))),
            }
        });
        Response::new(StreamBody::new(lines))
    }

    fn dispatch(
        &self,
        name: &str,
        request: &[u8],
        writer: &ResponseWriter,
        until: Cancellation,
    ) -> CommandResult<Box<RawValue>> {
        match name {
            ApplyArguments::NAME => self.run_operation::<ApplyArguments>(request, writer, until),
            AssignOperation::NAME => self.run_operation::<AssignOperation>(request, writer, until),
            FilesArguments::NAME => self.run_operation::<FilesArguments>(request, writer, until),
            FindArguments::NAME => self.run_operation::<FindArguments>(request, writer, until),
            BundleOperation::NAME => self.run_operation::<BundleOperation>(request, writer, until),
            GetOperation::NAME => self.run_operation::<GetOperation>(request, writer, until),
            JoinArguments::NAME => self.run_operation::<JoinArguments>(request, writer, until),
            LeaseCommand::NAME => self.run_operation::<LeaseCommand>(request, writer, until),
            ListArguments::NAME => self.run_operation::<ListArguments>(request, writer, until),
            StatusOperation::NAME => self.run_operation::<StatusOperation>(request, writer, until),
            RemoveArguments::NAME => self.run_operation::<RemoveArguments>(request, writer, until),
            AcquireLeaseOperation::NAME => {
                self.run_operation::<AcquireLeaseOperation>(request, writer, until)
            }
            VerifyArguments::NAME => self.run_operation::<VerifyArguments>(request, writer, until),
            WaitArguments::NAME => self.run_operation::<WaitArguments>(request, writer, until),
            WhyArguments::NAME => self.run_operation::<WhyArguments>(request, writer, until),
            _ => {
                let message =
                    format!("`loghold serve` runs a different version, which does not support {name}");
                Err(CommandError::new(Exit::Error, message).hint("restart the server"))
            }
        }
    }

    fn run_operation<O: Operation>(
        &self,
        request: &[u8],
        writer: &ResponseWriter,
        until: Cancellation,
    ) -> CommandResult<Box<RawValue>> {
        let request: OperationRequest<O> =
            serde_json::from_slice(request).map_err(|error| version_mismatch_error(&error))?;
        let notes = Notes::for_client(&request, writer);
        let config = Arc::clone(&self.server.current().config);
        if request.header_file.is_some() && request.header_file != config.settings.canonical_header_file() {
            notes.note(
                "--header-file has no effect here: `loghold serve` owns the data directory, and sends only the \
                 headers of its own --header-file",
            );
        }
        for name in &request.download_options {
            if !config.settings.download_options().any(|option| option == name) {
                notes.note(&format!(
                    "--{name} has no effect here: `loghold serve` owns the data directory, and downloads \
                     with its own settings"
                ));
            }
        }
        if request.operation.reads_bucket() {
            ensure_same_store_environment(&request)?;
        }
        let work = self.server.operation_context(notes, until);
        let report = request.operation.run(&work, &mut |row| {
            let gone = |_| CommandError::new(Exit::PipeClosed, "");
            writer.send(&OperationMessage::Row(to_raw_json(&row)?)).map_err(gone)
        });
        if let Some(removal) = request.operation.describe_removal() {
            let outcome = if report.is_ok() { "done" } else { "failed" };
            self.server.notes().print_line(&format!("{removal}: {outcome}"));
        }
        to_raw_json(&report?)
    }
}

fn to_raw_json(value: &impl Serialize) -> CommandResult<Box<RawValue>> {
    to_raw_value(value).map_err(|error| CommandError::new(Exit::Error, error.to_string()))
}

/// Rejects a client whose environment names a different account or endpoint than the server's, because the server would
/// read the wrong store. Variables that the client leaves unset take the server's values.
fn ensure_same_store_environment<O>(request: &OperationRequest<O>) -> CommandResult<()> {
    let server_variables = store_variables();
    let Some((name, _)) =
        request.store_variables.iter().find(|(name, value)| server_variables.get(*name) != Some(value))
    else {
        return Ok(());
    };
    let message = format!(
        "{name} differs from its value in `loghold serve`, which owns the data directory and would access \
         the store with its own value"
    );
    Err(CommandError::usage(message)
        .hint("start `serve` with the same variables, or unset them here to use those of `serve`"))
}
