//! `loghold fleet copies`, `drain` and `pause`: operator commands. Their settings are written to the store, so that
//! every planner sees them.

use std::time::Duration;

use cli::args::fleet::{DrainArguments, Meeting, PauseArguments};
use cli::args::settings::Settings;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::runtime::{current_thread_runtime, run_until_stopped};
use cli::process::stop_signal::Cancellation;
use cli::terminal::notes::Notes;
use cli::terminal::output::print_rows;
use fleet::{FleetStore, OperatorRequest, ReplicationRule};
use serde::Serialize;

use crate::standalone::fleet::open_fleet;

/// How often `drain --wait` checks whether the worker can be shut down.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The replication factor for a block range. The JSON field names are a stable interface.
#[derive(Debug, Serialize)]
struct ReplicationRuleReport {
    dataset: Option<String>,
    first_block: u64,
    before_block: Option<u64>,
    copies: u32,
}

pub(super) fn copies(
    meeting: &Meeting,
    copies: &[ReplicationRule],
    settings: &Settings,
) -> CommandResult<Exit> {
    let fleet_store = open_fleet(meeting, settings)?;
    if !copies.is_empty() {
        fleet_store.set_replication_rules(copies)?;
        Notes::new(settings).note("planners apply this setting at their next poll");
    }
    let rules = fleet_store.replication_rules()?.ok_or_else(|| {
        CommandError::new(Exit::NotFound, "the number of copies is not set for this fleet")
            .hint("set it with `loghold fleet copies 2`")
    })?;
    let report = |ReplicationRule { dataset, range }: ReplicationRule| ReplicationRuleReport {
        dataset,
        first_block: range.from,
        before_block: range.before,
        copies: range.copies,
    };
    let rows: Vec<ReplicationRuleReport> = rules.into_iter().map(report).collect();
    print_rows(settings.format, &["DATASET", "FROM", "BEFORE", "COPIES"], &rows, |row| {
        let before = row.before_block.map_or_default(|block| block.to_string());
        let dataset = row.dataset.clone().unwrap_or_else(|| "all".to_owned());
        vec![dataset, row.first_block.to_string(), before, row.copies.to_string()]
    })
}

/// Sets or clears a drain or pause request for a worker. Setting one fails if the worker has never joined the fleet.
fn set_worker_request(
    fleet_store: &FleetStore,
    request: OperatorRequest,
    name: &str,
    is_wanted: bool,
) -> CommandResult<()> {
    if is_wanted && fleet_store.heartbeat_of(name)?.is_none() {
        let message = format!("no worker {name:?} has ever joined this fleet");
        return Err(
            CommandError::new(Exit::NotFound, message).hint("`loghold fleet status` lists the workers")
        );
    }
    Ok(fleet_store.set_request(request, name, is_wanted)?)
}

pub(super) fn drain(arguments: &DrainArguments, settings: &Settings) -> CommandResult<Exit> {
    let DrainArguments { meeting, name, undo, wait } = arguments;
    let fleet_store = open_fleet(meeting, settings)?;
    let notes = Notes::new(settings);
    set_worker_request(&fleet_store, OperatorRequest::Drain, name, !undo)?;
    if *wait {
        return wait_until_drained(&fleet_store, name, &notes);
    }
    notes.note(if *undo {
        "the worker receives chunks again with the next placement"
    } else {
        "the next placements move the worker's chunks to other workers; use `--wait` to wait until it can \
         be shut down"
    });
    Ok(Exit::Done)
}

pub(super) fn pause(arguments: &PauseArguments, settings: &Settings) -> CommandResult<Exit> {
    let PauseArguments { meeting, name, undo } = arguments;
    set_worker_request(&open_fleet(meeting, settings)?, OperatorRequest::Pause, name, !undo)?;
    Notes::new(settings).note(if *undo {
        "the worker receives chunks again with the next placement; if it is still down, other workers \
         download its chunks"
    } else {
        "the worker can be shut down after a planner's next poll, and no chunks will move; `--undo` ends \
         the maintenance"
    });
    Ok(Exit::Done)
}

/// Waits until a draining worker has handed over all of its chunks.
fn wait_until_drained(fleet_store: &FleetStore, name: &str, notes: &Notes) -> CommandResult<Exit> {
    run_until_stopped(current_thread_runtime()?, Cancellation::default(), async {
        let mut last_reported = None;
        loop {
            let remaining = remaining_chunks(fleet_store, name)?;
            if remaining == Some(0) {
                notes.note(&format!("other workers have all chunks of {name}: it can be shut down"));
                return Ok(Exit::Done);
            }
            if last_reported != Some(remaining) {
                notes.note(&match remaining {
                    Some(remaining) => format!("{remaining} chunks are not on other workers yet"),
                    None => "no planner has seen the drain request yet".to_owned(),
                });
                last_reported = Some(remaining);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    })
}

/// Returns how many chunks a draining worker still has to hand over, or `None` if the latest placement (which worker
/// holds which chunks) does not reflect the drain request yet.
fn remaining_chunks(fleet_store: &FleetStore, name: &str) -> CommandResult<Option<u64>> {
    let Some(plan) = fleet_store.newer_plan(0)? else { return Ok(None) };
    // The planner drops a worker that was declared lost and then drained. Such a worker has no chunks to hand over.
    let Some(worker) = plan.workers.iter().find(|worker| worker.name == name) else { return Ok(Some(0)) };
    // A lost worker has no share, but it may have returned since, with chunks that others still lack.
    if worker.state != fleet::WorkerState::Leaving {
        return Ok(None);
    }
    Ok(Some(fleet_store.share(&plan, worker)?.len()))
}
