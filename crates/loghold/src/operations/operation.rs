//! `Operation`: something that a hold can be asked to do. It takes values and returns a report, so that it
//! can run in the process that has the hold open: the command itself, or `loghold serve`.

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

/// Receives the rows of a report one by one.
pub(crate) type Rows<'a, R> = dyn FnMut(R) -> Outcome<()> + 'a;

pub(crate) trait Operation: Serialize + DeserializeOwned {
    /// The name that processes use for it.
    const NAME: &'static str;
    /// What is reported one by one.
    type Row: Serialize + DeserializeOwned;
    /// What is reported at the end.
    type Report: Serialize + DeserializeOwned;

    /// Returns whether it reads a bucket. If so, both processes have to mean the same one.
    fn reads_bucket(&self) -> bool {
        false
    }

    /// Returns its name for the output of `serve`, if it is asked to remove something.
    fn removal(&self) -> Option<String> {
        None
    }

    fn run(&self, work: &Work, row: &mut Rows<'_, Self::Row>) -> Outcome<Self::Report>;
}

/// What an operation needs.
#[derive(Debug)]
pub(crate) struct Work {
    pub(crate) hold: Hold,
    pub(crate) settings: Settings,
    pub(crate) notes: Notes,
    /// The chunks that commands have asked for. Set if `serve` has the hold open.
    pub(crate) wishes: Option<Arc<Wishes>>,
    pub(crate) until: Until,
    pub(crate) health: Health,
    /// How far behind a follower is.
    pub(crate) lag: watch::Sender<Option<Lag>>,
}

impl Work {
    /// Closes the hold, unless others use it too.
    pub(crate) fn close(&self) {
        if self.wishes.is_none() {
            self.hold.close();
        }
    }

    /// Needs a tokio runtime around it.
    pub(crate) fn stop_signal(&self) -> Outcome<StopSignal> {
        StopSignal::listen_until(self.until.clone())
    }
}

/// Access to the hold of a data directory.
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
        row: &mut Rows<'_, O::Row>,
    ) -> Outcome<O::Report> {
        match self {
            Access::Own(work) => operation.run(work, row),
            Access::Served(owner, context) => owner.ask(operation, context, row),
        }
    }

    /// Releases the data directory, so that other processes can open it.
    pub(crate) fn close(&self) {
        if let Access::Own(work) = self {
            work.close();
        }
    }
}
