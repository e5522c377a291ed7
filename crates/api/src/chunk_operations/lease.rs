//! `loghold lease`: acquires, lists, renews and breaks the leases that protect chunks from removal.

use std::collections::BTreeSet;
use std::time::Duration;

use chunk_worker::{chunks_of, verify_chunks};
use cli::args::lease::{LeaseBreakArguments, LeaseCommand, LeaseNewArguments};
use cli::process::exit::{CommandError, CommandResult};
use cli::terminal::notes::Notes;
use data_manager::DataManagerImpl;
use data_manager::data_chunk::ChunkId;
use data_manager::lease::{LEASE_CHUNKS_MAX, LeaseStatus};
use host::unix_ms;
use quantity::{counted, milliseconds, show_bytes, show_duration};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::chunk_operations::operation::{Operation, OperationContext, RowSink};
use crate::chunk_operations::selection::{
    FileQuery, FileReport, FileSelection, find_lease, generate_lease_name, sanitize_owner, wait_for_freed,
};

/// A lease. Its fields are stable.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "doc comments are part of the OpenAPI document")]
pub struct LeaseReport {
    pub name: String,
    owner: String,
    taken_unix_ms: u64,
    pub expires_unix_ms: u64,
    age_ms: u64,
    ends_in_ms: u64,
    chunks: usize,
    held_back_chunks: u64,
    held_back_bytes: u64,
    damage: Option<String>,
}

impl Operation for LeaseCommand {
    const NAME: &'static str = "lease";
    type Row = ();
    type Report = Vec<LeaseReport>;

    fn describe_removal(&self) -> Option<String> {
        let LeaseCommand::Break(arguments) = self else { return None };
        Some(format!("loghold lease break {}", arguments.names.join(" ").escape_debug()))
    }

    fn run(
        &self,
        OperationContext { manager, notes, .. }: &OperationContext,
        _: &mut RowSink<'_, ()>,
    ) -> CommandResult<Vec<LeaseReport>> {
        match self {
            LeaseCommand::Ls => Ok(manager.leases().iter().map(LeaseReport::new).collect()),
            LeaseCommand::New(arguments) => Ok(vec![acquire(manager, arguments, &[])?.lease]),
            LeaseCommand::Renew(arguments) => {
                manager.renew(&find_lease(manager, &arguments.name)?.lease, arguments.lifetime)?;
                Ok(vec![LeaseReport::new(&find_lease(manager, &arguments.name)?)])
            }
            LeaseCommand::Break(arguments) => break_all(manager, notes, arguments),
        }
    }
}

/// A new lease, and the chunk files that it protects from removal.
#[derive(Debug, Serialize, Deserialize)]
pub struct AcquiredLease {
    /// The lease as it was granted.
    pub lease: LeaseReport,
    /// The selected files of the leased chunks.
    pub files: Vec<FileReport>,
}

/// Acquires a lease on the chunks of a block range. If `tables` is not empty, only on the chunks that have one of these
/// tables.
pub(crate) fn acquire(
    manager: &DataManagerImpl,
    arguments: &LeaseNewArguments,
    tables: &[String],
) -> CommandResult<AcquiredLease> {
    let LeaseNewArguments { dataset, blocks, name, owner, lifetime, allow_gaps } = arguments;
    let query = FileQuery { dataset, blocks: Some(blocks), tables };
    verify_chunks(manager, chunks_to_lease(manager, query)?)?;
    let mut selection = FileSelection::find(manager, query)?;
    // Even with `--allow-gaps`, a range without any chunk is an error, because there is nothing to lease.
    if !allow_gaps || selection.chunks.is_empty() {
        let hint = "add --allow-gaps to continue with the blocks that are available locally";
        let gaps = selection.ensure_no_gaps(dataset);
        gaps.map_err(|failure| if *allow_gaps { failure } else { failure.hint(hint) })?;
    }
    let name = name.clone().unwrap_or_else(|| generate_lease_name("lease"));
    let lease = selection.lease(manager, &name, &sanitize_owner(owner), *lifetime)?;
    let FileSelection { files, chunks, .. } = selection;
    drop(chunks);
    Ok(AcquiredLease { lease: LeaseReport::new(&find_lease(manager, &lease.name)?), files })
}

/// Returns the chunks of a range. Fails early, before their files are checked, if they are too many for one lease.
fn chunks_to_lease(manager: &DataManagerImpl, query: FileQuery<'_>) -> CommandResult<Vec<ChunkId>> {
    let chunks = chunks_of(manager, query.dataset.id, query.blocks);
    // If the lease names tables, `LEASE_CHUNKS_MAX` counts only the chunks that have one of them. Those are not known
    // yet, so the limit cannot be checked here.
    if query.tables.is_empty() && chunks.len() > LEASE_CHUNKS_MAX {
        let count = chunks.len();
        return Err(CommandError::usage(format!(
            "a lease must hold 1 to {LEASE_CHUNKS_MAX} chunks, not {count}"
        )));
    }
    Ok(chunks)
}

fn break_all(
    manager: &DataManagerImpl,
    notes: &Notes,
    arguments: &LeaseBreakArguments,
) -> CommandResult<Vec<LeaseReport>> {
    let names: BTreeSet<&String> = arguments.names.iter().collect();
    // Look up all leases before breaking any, so that an unknown name leaves them all in place.
    let statuses =
        names.iter().map(|name| find_lease(manager, name)).collect::<CommandResult<Vec<LeaseStatus>>>()?;
    for status in &statuses {
        manager.break_lease(&status.lease.name)?;
    }
    for status in &statuses {
        wait_for_freed(manager, &status.lease);
    }
    let broken: Vec<LeaseReport> = statuses.iter().map(LeaseReport::new).collect();
    notes.note(&format!("{} broken", counted(broken.len(), "lease")));
    Ok(broken)
}

/// Returns a lease's table row: its name, age, remaining time, chunks, delayed removals and owner.
pub fn cells(report: &LeaseReport) -> Vec<String> {
    let time = |ms| show_duration(Duration::from_millis(ms));
    let (age, ends_in, owner) = match &report.damage {
        None => (time(report.age_ms), time(report.ends_in_ms), report.owner.clone()),
        Some(reason) => ("-".to_owned(), "never".to_owned(), format!("cannot be read: {reason}")),
    };
    let holds_back = match report.held_back_chunks {
        0 => "-".to_owned(),
        count => format!("{count} ({})", show_bytes(report.held_back_bytes)),
    };
    vec![report.name.clone(), age, ends_in, report.chunks.to_string(), holds_back, owner]
}

impl LeaseReport {
    /// Converts the data manager's status of a lease.
    pub fn new(status: &LeaseStatus) -> LeaseReport {
        let lease = &status.lease;
        LeaseReport {
            name: lease.name.clone(),
            owner: lease.owner.clone(),
            taken_unix_ms: unix_ms(lease.taken),
            expires_unix_ms: unix_ms(lease.expires),
            age_ms: milliseconds(status.age),
            ends_in_ms: milliseconds(status.ends_in),
            chunks: lease.chunks.len(),
            held_back_chunks: status.held_back_chunks,
            held_back_bytes: status.held_back_bytes,
            damage: status.damage.clone(),
        }
    }
}
