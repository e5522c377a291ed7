//! `loghold fleet run` and `loghold fleet place`: run the planner, which assigns chunks to workers.

use api::chunk_operations::join::open_fleet_store;
use chunk_store::Store;
use cli::args::fleet::{PlanArguments, PlanningArguments, RunArguments};
use cli::args::settings::Settings;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::runtime::{current_thread_runtime, run_until_stopped};
use cli::process::stop_signal::Cancellation;
use cli::terminal::notes::{Notes, WarningDeduplicator};
use cli::terminal::output::OutputWriter;
use fleet::{FleetStore, Plan, Planner, Round, Timeouts, WorkerState};
use host::Clock;
use quantity::{counted, show_bytes};
use serde::Serialize;

use crate::standalone::fleet::open_fleet;

/// A summary of a placement plan. The JSON field names are a stable interface.
#[derive(Debug, Serialize)]
struct PlanReport {
    plan: u64,
    /// Whether this planning round changed the plan.
    is_new: bool,
    workers: usize,
    workers_silent: usize,
    workers_lost: usize,
    chunks: u64,
    /// Bytes that workers have to download because the plan changed.
    bytes_to_fetch: u64,
    /// Chunk replicas that could not be placed for lack of disk space.
    copies_short: u64,
    /// Whether planning is suspended because too many workers have stopped sending heartbeats.
    is_frozen: bool,
}

impl PlanReport {
    fn new(round: &Round) -> PlanReport {
        let workers = round.plan.iter().flat_map(|plan| &plan.workers);
        let count_in_state = |state| workers.clone().filter(|worker| worker.state == state).count();
        let stores = round.plan.iter().flat_map(|plan: &Plan| &plan.stores);
        PlanReport {
            plan: round.plan.as_ref().map_or(0, |plan| plan.number),
            is_new: round.is_new,
            workers: workers.clone().count(),
            workers_silent: count_in_state(WorkerState::Silent),
            workers_lost: count_in_state(WorkerState::Lost),
            chunks: stores.map(|store| store.manifests).sum(),
            bytes_to_fetch: round.bytes_added,
            copies_short: round.copies_short,
            is_frozen: round.is_frozen,
        }
    }

    fn line(&self) -> String {
        let silent = match (self.workers_silent, self.workers_lost) {
            (0, 0) => String::new(),
            (silent, lost) => format!(" ({silent} silent, {lost} lost)"),
        };
        let short = match self.copies_short {
            0 => String::new(),
            short => format!("; no disk space for {short} copies"),
        };
        format!(
            "plan {}: {}{silent}, {}, {} to fetch{short}",
            self.plan,
            counted(self.workers, "worker"),
            counted(self.chunks, "chunk"),
            show_bytes(self.bytes_to_fetch)
        )
    }
}

fn build_planner(
    arguments: &PlanningArguments,
    timeouts: Timeouts,
    settings: &Settings,
) -> CommandResult<Planner> {
    let backing_store = open_fleet_store(&arguments.meeting, settings)?;
    let fleet_store = FleetStore::new(&backing_store);
    let mut other_urls: Vec<String> = arguments.store.iter().map(ToString::to_string).collect();
    if other_urls.is_empty()
        && let Some(plan) = fleet_store.newer_plan(0)?
    {
        other_urls =
            plan.stores.into_iter().map(|store| store.url).filter(|url| url != backing_store.url()).collect();
    }
    let mut stores: Vec<Store> = vec![backing_store.clone()];
    for url in &other_urls {
        stores.push(settings.open_store(url)?);
    }
    let planner = Planner::new(fleet_store, &stores, arguments.copies.clone(), timeouts, Clock::system());
    Ok(planner.with_move_limit(arguments.moves_max.unwrap_or(u64::MAX)))
}

pub(super) fn plan(arguments: &PlanArguments, settings: &Settings) -> CommandResult<Exit> {
    let PlanningArguments { meeting, copies, .. } = &arguments.planning;
    if !arguments.dry_run && !copies.is_empty() {
        // Save the `--copies` rules (how many workers should have each chunk) in the store, so that other planners use
        // them too.
        open_fleet(meeting, settings)?.set_replication_rules(copies)?;
    }
    let planner = build_planner(&arguments.planning, Timeouts::default(), settings)?;
    let mut planner = if arguments.dry_run { planner.dry_run() } else { planner };
    let mut round = planner.round()?;
    if round.has_lost_race {
        round = planner.round()?;
    }
    if round.plan.is_none() && !round.is_frozen {
        return Err(CommandError::new(Exit::NotFound, "no worker has joined this fleet")
            .hint("run `loghold serve --fleet URL` on each worker"));
    }
    let report = PlanReport::new(&round);
    let mut out = OutputWriter::new(settings.format);
    out.print_line(&report, &report.line())?;
    out.finish()?;
    if round.is_frozen {
        let message = "planning is suspended, because too many workers have stopped sending heartbeats";
        return Err(CommandError::new(Exit::Incomplete, message)
            .hint("run `loghold fleet drain` for the workers that will not come back"));
    }
    Ok(if round.copies_short > 0 { Exit::Incomplete } else { Exit::Done })
}

/// Runs the planner once, to assign chunks to workers. Also returns the URL of a store whose manifests have
/// disappeared, as after its stream's removal, if there is one.
fn run_round(planner: &mut Planner) -> Result<(Round, Option<String>), chunk_store::Error> {
    let round = planner.round()?;
    Ok((round, planner.lost_store()?))
}

pub(super) fn run(arguments: &RunArguments, settings: &Settings) -> CommandResult<Exit> {
    if arguments.silent_after > arguments.lost_after {
        return Err(CommandError::usage("--lost-after is shorter than --silent-after"));
    }

    let PlanningArguments { meeting, copies, .. } = &arguments.planning;
    let notes = Notes::new(settings);
    let rules = open_fleet(meeting, settings)?.replication_rules()?;
    if !copies.is_empty() && rules.is_some_and(|rules| rules != *copies) {
        let message = "--copies differs from the fleet's setting: show or change the setting with `loghold \
                       fleet copies`";
        notes.note(message);
    }

    let timeouts = Timeouts { silent: arguments.silent_after, lost: arguments.lost_after };
    let mut planner =
        build_planner(&arguments.planning, timeouts, settings)?.with_poll_interval(arguments.every);
    let mut out = OutputWriter::new(settings.format);
    let mut last_problem = WarningDeduplicator::default();

    run_until_stopped(current_thread_runtime()?, Cancellation::default(), async {
        loop {
            let (round, returned) =
                streams::blocking(move || CommandResult::Ok((run_round(&mut planner), planner))).await?;
            planner = returned;
            let problem = match round {
                Ok((round, lost)) => {
                    if round.is_new {
                        let report = PlanReport::new(&round);
                        out.print_line(&report, &report.line())?;
                    }
                    let frozen = "planning is suspended until enough workers send heartbeats again";
                    let lost = lost.map(|url| format!("the store {url} has lost its manifests: if its stream was removed, stop this planner and the workers"));
                    lost.or_else(|| round.is_frozen.then(|| frozen.to_owned()))
                }
                Err(error) if error.is_transient() => {
                    Some(format!("a request to the store failed, retrying: {error}"))
                }
                Err(error) => return Err(error.into()),
            };
            last_problem.report(&notes, problem);
            tokio::time::sleep(arguments.every).await;
        }
    })
}
