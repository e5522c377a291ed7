//! The [`Operation`] trait. An operation and its results are serializable, so that it can run in whichever process has
//! the hold (chunk cache) open: the command itself, or `loghold serve`.

use std::sync::Arc;

use data_manager::Hold;
use serde::Serialize;
use serde::de::DeserializeOwned;
use service::Lag;
use tokio::sync::watch;

use crate::args::settings::Settings;
use crate::health::Health;
use crate::operations::context::Context;
use crate::operations::owner::Owner;
use crate::operations::wishes::Wishes;
use crate::process::exit::Outcome;
use crate::process::stop_signal::{StopSignal, Until};
use crate::terminal::notes::Notes;

/// A callback that receives the rows that an operation streams.
pub(crate) type Rows<'a, R> = dyn FnMut(R) -> Outcome<()> + 'a;

pub(crate) trait Operation: Serialize + DeserializeOwned {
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
    fn removal(&self) -> Option<String> {
        None
    }

    fn run(&self, work: &Work, emit: &mut Rows<'_, Self::Row>) -> Outcome<Self::Report>;
}

/// The open hold and everything else that a running operation needs.
#[derive(Debug)]
pub(crate) struct Work {
    pub(crate) hold: Hold,
    pub(crate) settings: Settings,
    pub(crate) notes: Notes,
    /// The persistent list of requested downloads. `Some` exactly if the operation runs inside `serve`.
    pub(crate) wishes: Option<Arc<Wishes>>,
    pub(crate) until: Until,
    pub(crate) health: Health,
    /// Publishes the lag of `apply` behind its store.
    pub(crate) lag: watch::Sender<Option<Lag>>,
}

impl Work {
    /// Closes the hold, unless it belongs to the server.
    pub(crate) fn close(&self) {
        if self.wishes.is_none() {
            self.hold.close();
        }
    }

    /// Starts listening for a signal or for cancellation. Must be called within a tokio runtime.
    pub(crate) fn stop_signal(&self) -> Outcome<StopSignal> {
        StopSignal::listen_until(self.until.clone())
    }
}

/// Runs operations on a hold, locally or through the server.
#[derive(Debug)]
pub(crate) enum Access {
    /// This process has opened the hold.
    Own(Box<Work>),
    /// `serve` has opened the hold, and runs the operations.
    Served(Owner, Box<Context>),
}

impl Access {
    pub(crate) fn ask<O: Operation>(&self, operation: &O) -> Outcome<O::Report> {
        self.ask_for_rows(operation, &mut |_| Ok(()))
    }

    pub(crate) fn ask_for_rows<O: Operation>(
        &self,
        operation: &O,
        emit: &mut Rows<'_, O::Row>,
    ) -> Outcome<O::Report> {
        match self {
            Access::Own(work) => operation.run(work, emit),
            Access::Served(owner, context) => owner.ask(operation, context, emit),
        }
    }

    /// Releases the data directory, so that other processes can open it.
    pub(crate) fn close(&self) {
        if let Access::Own(work) = self {
            work.close();
        }
    }
}
