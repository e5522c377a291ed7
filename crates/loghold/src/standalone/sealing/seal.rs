//! `loghold seal`: seals a log's records into chunks, once the plan file's finality rule says that they will not be
//! rolled back.
//!
//! The command is crash-safe: it can be killed at any time.

use std::path::Path;

use api::plans::file::read_plan;
use api::plans::messages::unconfirmed_message;
use api::plans::messages::{
    LOST_RACE, UNPLACED, print_sealed, report_dropped_values, report_misfits, warn_if_lossy,
};
use chunk_store::{Role, register};
use cli::args::sealing::SealArguments;
use cli::args::settings::Settings;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::stop::StopFlag;
use cli::terminal::notes::{Notes, WarningDeduplicator};
use cli::terminal::output::{OutputWriter, print};
use host::Clock;
use rtrans::{Create, Log, Options, Reader};
use sealer::{Error, Keeper, Plan, Sealer, Source, Step};

use super::example::example_plan;
use crate::standalone::sealing::{maintenance, why};

pub(crate) fn run(arguments: &SealArguments, settings: &Settings) -> CommandResult<Exit> {
    if arguments.example {
        let plan = example_plan(arguments.log.as_deref())?;
        return print(|out| out.write_all(plan.as_bytes()));
    }
    if arguments.why {
        let SealInputs { plan, log, .. } = read_inputs(arguments)?;
        return why::run(&plan, log, settings);
    }
    let mut out = OutputWriter::new(settings.format);
    let exit = seal(arguments, settings, &mut out, &Notes::new(settings))?;
    out.finish()?;
    Ok(exit)
}

/// Seals a log, and reports each chunk as soon as it is sealed.
fn seal(
    arguments: &SealArguments,
    settings: &Settings,
    out: &mut OutputWriter,
    notes: &Notes,
) -> CommandResult<Exit> {
    let SealInputs { plan, log } = read_inputs(arguments)?;
    warn_if_lossy(&plan, notes);
    let mut sealer = open_sealer(plan.clone(), log, settings)?;
    let keeper =
        plan.upkeep.clone().map(|upkeep| Keeper::new(plan, upkeep, sealer.chain().store(), &Clock::system()));
    if !arguments.force {
        sealer = sealer.questioning_first_chunk();
    }
    if arguments.end {
        sealer = sealer.to_end();
    }
    if arguments.follow {
        follow(&mut sealer, keeper, out, &StopFlag::listen(|_| {})?, notes)
    } else {
        let exit = seal_ready_chunks(&mut sealer, out, notes)?;
        if let Some(keeper) = keeper {
            maintenance::run_due_steps(keeper, notes)?;
        }
        if let Some(waiting) = unconfirmed_message(&Reader::open(log)?)? {
            notes.note(&waiting);
        }
        Ok(exit)
    }
}

/// The plan file's contents and the log's directory.
struct SealInputs<'a> {
    plan: Plan,
    log: &'a Path,
}

/// Reads the plan file. The argument parser requires `--plan` and `--log`, except with `--example`.
fn read_inputs(arguments: &SealArguments) -> CommandResult<SealInputs<'_>> {
    let (Some(log), Some(plan)) = (&arguments.log, &arguments.plan) else {
        return Err(CommandError::usage("--log and --plan are required"));
    };
    Ok(SealInputs { plan: read_plan(plan)?, log })
}

/// Prints the result of one sealer step.
fn report_step(sealer: &Sealer, step: &Step, out: &mut OutputWriter, notes: &Notes) -> CommandResult<()> {
    match step {
        Step::Sealed(chunk) => {
            print_sealed(chunk, sealer.rejected(), out, notes)?;
            if let Some(unmapped) = sealer.unmapped() {
                report_dropped_values(notes, unmapped);
            }
        }
        Step::Overtaken => notes.note(LOST_RACE),
        Step::Waiting { .. } => {}
    }
    Ok(())
}

/// Seals all chunks that are ready. Each is reported immediately, because sealing the next may fail.
fn seal_ready_chunks(sealer: &mut Sealer, out: &mut OutputWriter, notes: &Notes) -> CommandResult<Exit> {
    loop {
        let step = sealer.step()?;
        report_step(sealer, &step, out, notes)?;
        if let Step::Waiting { records } = step {
            if records > 0 {
                notes.note(&format!("{records} final records are waiting for their chunk to fill"));
            }
            report_misfits(notes, sealer.unplaced(), UNPLACED);
            return Ok(Exit::Done);
        }
    }
}

fn open_sealer(plan: Plan, log: &Path, settings: &Settings) -> CommandResult<Sealer> {
    let source = if plan.needs_writer() {
        let writer = Log::open(log, Options { create: Create::Never, ..Options::default() });
        Source::Writer(writer.map_err(Error::from)?)
    } else {
        Source::Reader(Reader::open(log).map_err(Error::from)?)
    };
    let store = match settings.open_store(&plan.store) {
        Ok(store) => store,
        Err(error) => {
            // If the store is unreachable, still register the sealer as a consumer of the log, so that the log retains
            // its records until they can be sealed. Other errors, such as an invalid plan, must not block trimming.
            if let Ok(reader) = Reader::open(log)
                && matches!(error, Error::Store { .. })
            {
                drop(register(&reader, &plan.consumer, Role::Sealer));
            }
            return Err(error.into());
        }
    };
    Ok(Sealer::open_on(plan, source, &store, &Clock::system())?)
}

fn follow(
    sealer: &mut Sealer,
    keeper: Option<Keeper>,
    out: &mut OutputWriter,
    stop: &StopFlag,
    notes: &Notes,
) -> CommandResult<Exit> {
    let wake_keeper = match keeper {
        Some(keeper) => Some(maintenance::start(keeper, notes.clone())?),
        None => None,
    };
    let mut reported_misfit = None;
    let mut last_problem = WarningDeduplicator::default();
    let on_step = |sealer: &Sealer, step: &Result<Step, Error>| {
        if let Ok(step) = step {
            report_step(sealer, step, out, notes)?;
        }
        if let (Some(wake_keeper), Ok(Step::Sealed(_) | Step::Overtaken)) = (&wake_keeper, step) {
            let _is_awake_already = wake_keeper.try_send(());
        }
        let first = sealer.unplaced().map(|misfits| misfits.first);
        if matches!(step, Ok(Step::Waiting { .. })) && first != reported_misfit {
            reported_misfit = first;
            report_misfits(notes, sealer.unplaced(), UNPLACED);
        }
        last_problem.report(notes, step.as_ref().err().map(|error| format!("{error}; retrying")));
        Ok(())
    };
    sealer.keep_sealing(on_step, || stop.exit())
}
