//! `loghold fleet join`: runs a fleet worker, which caches the chunks that the planner assigns to it.

use std::collections::BTreeSet;

use chunk_store::Store;
use chunk_worker::{Error, FleetWorker, ShareProgress, WorkerConfig};
use cli::args::fleet::{JoinArguments, Meeting};
use cli::args::settings::Settings;
use cli::process::exit::{CommandResult, Exit};
use cli::process::runtime::{current_thread_runtime, run_until_stopped};
use cli::terminal::notes::WarningDeduplicator;
use cli::terminal::output::OutputWriter;
use data_manager::DataManagerImpl;
use fleet::{FleetStore, Heartbeat};
use quantity::counted;

use crate::chunk_operations::get::is_in_bucket;
use crate::chunk_operations::operation::{Operation, OperationContext, RowSink};
use crate::chunk_operations::store_dir::ensure_store_exists;
use crate::health::Health;
use crate::health::fleet_view::{FLEET_WIDE_CODES, FleetObservation, FleetViewGuard};

/// Runs the fleet worker as a background job inside `serve`.
pub fn join(
    arguments: &JoinArguments,
    work: &OperationContext,
    out: &mut OutputWriter,
) -> CommandResult<Exit> {
    arguments.run(work, &mut |row| print(row, out))
}

/// Prints how many chunks a placement plan assigns to this worker, and how many of them are still missing.
pub fn print(progress: ShareProgress, out: &mut OutputWriter) -> CommandResult<()> {
    let ShareProgress { plan, chunks, chunks_missing } = progress;
    let line =
        format!("plan {plan}: {}, {chunks_missing} of them still to download", counted(chunks, "chunk"));
    out.print_line(&progress, &line)
}

impl Operation for JoinArguments {
    const NAME: &'static str = "join";
    type Row = ShareProgress;
    type Report = Exit;

    fn reads_bucket(&self) -> bool {
        is_in_bucket(self.meeting.fleet.as_str())
    }

    fn run(&self, work: &OperationContext, emit: &mut RowSink<'_, ShareProgress>) -> CommandResult<Exit> {
        let OperationContext { manager, settings, .. } = work;
        let store = open_fleet_store(&self.meeting, settings)?;
        let store_settings = settings.clone();
        let worker_config = worker_config(self, manager, settings);
        let worker = FleetWorker::new(manager, FleetStore::new(&store), worker_config, move |url| {
            store_settings.open_store(url)
        });
        let result = run_until_stopped(
            current_thread_runtime()?,
            work.cancellation.clone(),
            run_worker(worker, work, emit),
        );
        work.close();
        result
    }
}

async fn run_worker(
    mut worker: FleetWorker,
    OperationContext { manager, notes, health, .. }: &OperationContext,
    emit: &mut RowSink<'_, ShareProgress>,
) -> CommandResult<Exit> {
    let _clear_on_exit = FleetViewGuard(health.fleet.clone());
    let mut last_progress = None;
    let mut last_problem = WarningDeduplicator::default();

    loop {
        let pause = worker.step_interval();
        let step_manager = manager.clone();
        let step_health = health.clone();
        let step;
        (step, worker) = streams::blocking(move || {
            CommandResult::Ok((worker.step(condition_codes(&step_manager, &step_health)), worker))
        })
        .await?;

        health.fleet.publish(FleetObservation {
            fleet_health: worker.fleet_health().cloned(),
            newest_plan: worker.newest_plan().cloned(),
            lost_store: worker.lost_store().map(str::to_owned),
        });

        match step {
            Ok(progress) => {
                last_problem.report(notes, None);
                if last_progress != Some(progress) && progress.plan > 0 {
                    emit(progress)?;
                }
                last_progress = Some(progress);
            }
            Err(error @ Error::NameTaken(_)) => return Err(error.into()),
            // Retry all errors except a duplicate worker name: the worker keeps its chunks, and continues when the
            // store is reachable again.
            Err(error) => {
                let problem =
                    format!("cannot reach the fleet's store, so the current chunks are kept: {error}");
                last_problem.report(notes, Some(problem));
            }
        }

        tokio::time::sleep(pause).await;
    }
}

/// Returns the sorted codes of this worker's health conditions, for its heartbeat. Fleet-wide conditions are omitted,
/// because every worker would report them.
fn condition_codes(manager: &DataManagerImpl, health: &Health) -> Vec<String> {
    let codes = health.conditions(manager).into_iter().map(|condition| condition.code.into_owned());
    codes
        .filter(|code| !FLEET_WIDE_CODES.contains(&code.as_str()))
        .collect::<BTreeSet<_>>()
        .into_iter()
        .collect()
}

/// Returns the host name, which is the default name of a worker.
pub fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

fn worker_config(arguments: &JoinArguments, manager: &DataManagerImpl, settings: &Settings) -> WorkerConfig {
    let machine = host_name();
    let dirs = manager.data_dirs();
    let usable_bytes = dirs.iter().map(|dir| {
        dir.ready_bytes
            .saturating_add(dir.staged_bytes)
            .saturating_add(dir.free_bytes.saturating_sub(dir.kept_free_bytes))
    });
    let paths: Vec<String> = settings
        .data_dirs()
        .iter()
        .map(|dir| std::path::absolute(dir).unwrap_or_default().display().to_string())
        .collect();
    let heartbeat = Heartbeat {
        version: 1,
        home: format!("{machine}:{}", paths.join(":")),
        name: arguments.name.clone().unwrap_or(machine),
        rack: arguments.rack.clone(),
        address: arguments.address.as_ref().map(|url| url.as_str().trim_end_matches('/').to_owned()),
        capacity: arguments.capacity.unwrap_or_else(|| usable_bytes.fold(0, u64::saturating_add)),
        ..Heartbeat::default()
    };
    WorkerConfig {
        heartbeat_template: heartbeat,
        heartbeat_interval: arguments.every,
        drain_delay: arguments.drain,
    }
}

/// Opens the fleet's store. Fails if the store is a missing directory.
pub fn open_fleet_store(arguments: &Meeting, settings: &Settings) -> CommandResult<Store> {
    ensure_store_exists(arguments.fleet.as_str())?;
    Ok(settings.open_store(arguments.fleet.as_str())?)
}
