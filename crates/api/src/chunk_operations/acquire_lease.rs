//! Acquires the lease of `loghold with`, which keeps chunks of the hold on disk while a child process reads them.

use cli::args::lease::LeaseNewArguments;
use cli::process::exit::CommandResult;
use serde::{Deserialize, Serialize};

use crate::chunk_operations::lease;
use crate::chunk_operations::lease::AcquiredLease;
use crate::chunk_operations::operation::{Operation, OperationContext, RowSink};

/// Acquires a lease on the files that the child process of `loghold with` reads.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AcquireLeaseOperation {
    #[serde(flatten)]
    /// The options of the lease, as for `loghold lease new`.
    pub lease: LeaseNewArguments,
    /// The tables whose files are selected.
    pub tables: Vec<String>,
}

impl Operation for AcquireLeaseOperation {
    const NAME: &'static str = "take";
    type Row = ();
    type Report = AcquiredLease;

    fn run(
        &self,
        OperationContext { manager, .. }: &OperationContext,
        _: &mut RowSink<'_, ()>,
    ) -> CommandResult<AcquiredLease> {
        lease::acquire(manager, &self.lease, &self.tables)
    }
}
