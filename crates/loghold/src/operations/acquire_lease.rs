//! Acquires the lease of `loghold with`, which keeps chunks of the hold on disk while a child process reads them.

use crate::args::lease::LeaseNewArguments;
use crate::operations::lease;
use crate::operations::lease::AcquiredLease;
use crate::operations::operation::{Operation, OperationContext, RowSink};
use crate::process::exit::CommandResult;
use serde::{Deserialize, Serialize};

/// Acquires a lease on the files that the child process of `loghold with` reads.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct AcquireLeaseOperation {
    #[serde(flatten)]
    pub(crate) lease: LeaseNewArguments,
    pub(crate) tables: Vec<String>,
}

impl Operation for AcquireLeaseOperation {
    const NAME: &'static str = "take";
    type Row = ();
    type Report = AcquiredLease;

    fn run(
        &self,
        OperationContext { hold, .. }: &OperationContext,
        _: &mut RowSink<'_, ()>,
    ) -> CommandResult<AcquiredLease> {
        lease::acquire(hold, &self.lease, &self.tables)
    }
}
