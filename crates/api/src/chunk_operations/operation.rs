//! The [`Operation`] trait. An operation and its results are serializable, so that it can run in whichever process has
//! the data manager open: the command itself, or `loghold serve`.

use std::sync::Arc;

use chunk_worker::Lag;
use cli::args::settings::Settings;
use cli::process::exit::CommandResult;
use cli::process::header_file::HeaderWatcher;
use cli::process::stop_signal::{Cancellation, StopSignal};
use cli::terminal::notes::Notes;
use data_manager::DataManagerImpl;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use crate::chunk_operations::client::OperationClient;
use crate::chunk_operations::context::Context;
use crate::chunk_operations::pending_downloads::PendingDownloads;
use crate::health::Health;

/// A callback that receives the rows that an operation streams.
pub(crate) type RowSink<'a, R> = dyn FnMut(R) -> CommandResult<()> + 'a;

/// A request to the data manager, which runs either in the command's process or in `serve`.
pub trait Operation: Serialize + DeserializeOwned {
    /// The name of the operation in requests to the server.
    const NAME: &'static str;
    /// An item that the operation streams while it runs.
    type Row: Serialize + DeserializeOwned;
    /// The final result of the operation.
    type Report: Serialize + DeserializeOwned;

    /// Returns whether the operation reads an object store. If so, the command and the server must agree on the
    /// endpoint and credentials in their environments.
    fn reads_bucket(&self) -> bool {
        false
    }

    /// If the operation removes something, returns a description for the server's log.
    fn describe_removal(&self) -> Option<String> {
        None
    }

    /// Runs the operation. Passes each row to `emit` as it arises, and returns the final report.
    fn run(&self, work: &OperationContext, emit: &mut RowSink<'_, Self::Row>) -> CommandResult<Self::Report>;
}

/// The open hold and everything else that a running operation needs.
#[derive(Debug)]
pub struct OperationContext {
    /// The open data manager.
    pub manager: DataManagerImpl,
    /// The resolved global options.
    pub settings: Settings,
    /// Where messages for the user go.
    pub notes: Notes,
    /// The persistent list of requested downloads. `Some` exactly if the operation runs inside `serve`.
    pub pending_downloads: Option<Arc<PendingDownloads>>,
    /// Tells a long-running operation inside `serve` to stop.
    pub cancellation: Cancellation,
    /// The source of this process's health conditions.
    pub health: Health,
    /// Publishes how far `loghold apply` lags behind the store whose chunks it mirrors.
    pub lag: watch::Sender<Option<Lag>>,
}

impl OperationContext {
    /// Closes the hold, unless it belongs to the server.
    pub(crate) fn close(&self) {
        if self.pending_downloads.is_none() {
            self.manager.close();
        }
    }

    /// Starts listening for a signal or for cancellation. Must be called within a tokio runtime.
    pub(crate) fn stop_signal(&self) -> CommandResult<StopSignal> {
        StopSignal::listen_until(self.cancellation.clone())
    }
}

/// Runs operations on a hold, locally or through the server.
#[derive(Debug)]
pub enum HoldAccess {
    /// This process has opened the hold, and keeps its request headers current.
    Local(Box<OperationContext>, Option<HeaderWatcher>),
    /// `serve` has opened the hold, and runs the operations.
    Remote(OperationClient, Box<Context>),
}

impl HoldAccess {
    /// Runs an operation and returns its report. Any rows are discarded.
    pub fn run<O: Operation>(&self, operation: &O) -> CommandResult<O::Report> {
        self.run_streaming(operation, &mut |_| Ok(()))
    }

    /// Runs an operation, passes each of its rows to `emit`, and returns its report.
    pub fn run_streaming<O: Operation>(
        &self,
        operation: &O,
        emit: &mut RowSink<'_, O::Row>,
    ) -> CommandResult<O::Report> {
        match self {
            HoldAccess::Local(work, _) => operation.run(work, emit),
            HoldAccess::Remote(owner, context) => owner.run(operation, context, emit),
        }
    }

    /// Releases the data directory, so that other processes can open it.
    pub fn close(&self) {
        if let HoldAccess::Local(work, _) = self {
            work.close();
        }
    }
}
