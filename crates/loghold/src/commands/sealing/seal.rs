//! `loghold seal`: seals the final records of a log into chunks.
//!
//! The command is crash-safe: it can be killed at any time.

use super::example::example;
use crate::args::sealing::SealArguments;
use crate::args::settings::Settings;
use crate::commands::sealing::{upkeep, why};
use crate::plans::file::read_plan_with_upkeep;
use crate::plans::messages::unconfirmed;
use crate::plans::messages::{OVERTAKEN, UNPLACED, say_misfits, say_of_plan, say_untaken, tell_sealed};
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::stop::Stop;
use crate::terminal::notes::{LastProblem, Notes};
use crate::terminal::output::{Stream, print};
use chunk_store::{Role, register};
use host::Clock;
use rtrans::{Create, Log, Options, Reader};
use sealer::{Error, Keeper, Plan, Sealer, Source, Step, Upkeep};
use std::path::Path;

pub(crate) fn run(arguments: &SealArguments, settings: &Settings) -> Outcome<Exit> {
    if arguments.example {
        let plan = example(arguments.log.as_deref())?;
        return print(|out| out.write_all(plan.as_bytes()));
    }
    if arguments.why {
        let SealInputs { plan, log, .. } = plan_and_log(arguments)?;
        return why::run(&plan, log, settings);
    }
    let mut out = Stream::new(settings.format);
    let exit = seal(arguments, settings, &mut out, &Notes::new(settings))?;
    out.end()?;
    Ok(exit)
}

/// Seals a log, and reports each chunk as soon as it is sealed.
fn seal(arguments: &SealArguments, settings: &Settings, out: &mut Stream, notes: &Notes) -> Outcome<Exit> {
    let SealInputs { plan, maintenance, log } = plan_and_log(arguments)?;
    say_of_plan(&plan, notes);
    let mut sealer = open(plan.clone(), log, settings)?;
    let keeper = maintenance
        .map(|maintenance| Keeper::new(plan, maintenance, sealer.chain().store(), &Clock::system()));
    if !arguments.force {
        sealer = sealer.questioning_first_chunk();
    }
    if arguments.end {
        sealer = sealer.to_end();
    }
    if arguments.follow {
        follow(&mut sealer, keeper, out, &Stop::listen(|_| {})?, notes)
    } else {
        let exit = once(&mut sealer, out, notes)?;
        if let Some(keeper) = keeper {
            upkeep::catch_up(keeper, notes)?;
        }
        if let Some(waiting) = unconfirmed(&Reader::open(log)?)? {
            notes.say(&waiting);
        }
        Ok(exit)
    }
}

/// The plan file's contents and the log's directory.
struct SealInputs<'a> {
    plan: Plan,
    /// The settings of the keeper (the compactor), if the plan has an `[upkeep]` section.
    maintenance: Option<Upkeep>,
    log: &'a Path,
}

/// Reads the plan file. The argument parser requires `--plan` and `--log`, except with `--example`.
fn plan_and_log(arguments: &SealArguments) -> Outcome<SealInputs<'_>> {
    let (Some(log), Some(plan)) = (&arguments.log, &arguments.plan) else {
        return Err(Failure::usage("--log and --plan are needed"));
    };
    let (plan, maintenance) = read_plan_with_upkeep(plan)?;
    Ok(SealInputs { plan, maintenance, log })
}

/// Prints the result of one sealer step.
fn tell(sealer: &Sealer, step: &Step, out: &mut Stream, notes: &Notes) -> Outcome<()> {
    match step {
        Step::Sealed(chunk) => {
            tell_sealed(chunk, sealer.rejected(), out, notes)?;
            if let Some(untaken) = sealer.untaken() {
                say_untaken(notes, untaken);
            }
        }
        Step::Overtaken => notes.say(OVERTAKEN),
        Step::Waiting { .. } => {}
    }
    Ok(())
}

/// Seals all chunks that are ready. Each is reported immediately, because sealing the next may fail.
fn once(sealer: &mut Sealer, out: &mut Stream, notes: &Notes) -> Outcome<Exit> {
    loop {
        let step = sealer.step()?;
        tell(sealer, &step, out, notes)?;
        if let Step::Waiting { records } = step {
            if records > 0 {
                notes.say(&format!("{records} final records wait for the rest of their chunk"));
            }
            say_misfits(notes, sealer.unplaced(), UNPLACED);
            return Ok(Exit::Done);
        }
    }
}

fn open(plan: Plan, log: &Path, settings: &Settings) -> Outcome<Sealer> {
    let source = if plan.needs_writer() {
        let writer = Log::open(log, Options { create: Create::Never, ..Options::default() });
        Source::Writer(writer.map_err(Error::from)?)
    } else {
        Source::Reader(Reader::open(log).map_err(Error::from)?)
    };
    let store = match settings.store(&plan.store) {
        Ok(store) => store,
        Err(error) => {
            // If the store is unreachable, register the sealer's consumer, so that the log retains its records until
            // they can be sealed. An invalid plan must not block trimming in this way.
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
    out: &mut Stream,
    stop: &Stop,
    notes: &Notes,
) -> Outcome<Exit> {
    let wake_keeper = match keeper {
        Some(keeper) => Some(upkeep::start(keeper, notes.clone())?),
        None => None,
    };
    let mut reported_misfit = None;
    let mut last_problem = LastProblem::default();
    let on_step = |sealer: &Sealer, step: &Result<Step, Error>| {
        if let Ok(step) = step {
            tell(sealer, step, out, notes)?;
        }
        if let (Some(wake_keeper), Ok(Step::Sealed(_) | Step::Overtaken)) = (&wake_keeper, step) {
            let _is_awake_already = wake_keeper.try_send(());
        }
        let first = sealer.unplaced().map(|misfits| misfits.first);
        if matches!(step, Ok(Step::Waiting { .. })) && first != reported_misfit {
            reported_misfit = first;
            say_misfits(notes, sealer.unplaced(), UNPLACED);
        }
        last_problem.say(notes, step.as_ref().err().map(|error| format!("{error}; trying again")));
        Ok(())
    };
    sealer.keep_sealing(on_step, || stop.exit())
}
