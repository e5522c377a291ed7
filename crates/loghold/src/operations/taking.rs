//! The operation that acquires the lease of `loghold with`.

use crate::args::lease::LeaseNewArguments;
use crate::operations::lease;
use crate::operations::lease::Taken;
use crate::operations::operation::{Operation, Rows, Work};
use crate::process::exit::Outcome;
use serde::{Deserialize, Serialize};

/// Acquires a lease on the files that the child process of `loghold with` reads.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Taking {
    #[serde(flatten)]
    pub(crate) lease: LeaseNewArguments,
    pub(crate) tables: Vec<String>,
}

impl Operation for Taking {
    const NAME: &'static str = "take";
    type Row = ();
    type Report = Taken;

    fn run(&self, Work { hold, .. }: &Work, _: &mut Rows<'_, ()>) -> Outcome<Taken> {
        lease::take(hold, &self.lease, &self.tables)
    }
}
