//! `loghold seal`: makes chunks from the final records of a log.
//!
//! It may be killed at any moment.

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
        let ((plan, _), log) = plan_and_log(arguments)?;
        return why::run(&plan, log, settings);
    }
    let mut out = Stream::new(settings.format);
    let exit = seal(arguments, settings, &mut out, &Notes::new(settings))?;
    out.end().map(|()| exit)
}

/// Seals a log, and reports each chunk as soon as it is sealed.
fn seal(arguments: &SealArguments, settings: &Settings, out: &mut Stream, notes: &Notes) -> Outcome<Exit> {
    let ((plan, upkeep), log) = plan_and_log(arguments)?;
    say_of_plan(&plan, notes);
    let mut sealer = open(plan.clone(), log, settings)?;
    let keeper = upkeep.map(|upkeep| Keeper::new(plan, upkeep, sealer.chain().store(), &Clock::system()));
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
        keeper.map_or(Ok(()), |keeper| upkeep::catch_up(keeper, notes))?;
        if let Some(waiting) = unconfirmed(&Reader::open(log)?)? {
            notes.say(&waiting);
        }
        Ok(exit)
    }
}

/// Returns the plan and the log. The command line always has both, except with `--example`.
fn plan_and_log(arguments: &SealArguments) -> Outcome<((Plan, Option<Upkeep>), &Path)> {
    let (Some(log), Some(plan)) = (&arguments.log, &arguments.plan) else {
        return Err(Failure::usage("--log and --plan are needed"));
    };
    Ok((read_plan_with_upkeep(plan)?, log))
}

/// Reports what a sealer has done.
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

/// Seals all chunks that are ready. Reports each one at once, because the next may fail.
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
    let store = settings.store(&plan.store).inspect_err(|error| {
        // The log keeps the records until the store can be opened. A mistake in the plan does not make it wait.
        if let (Error::Store { .. }, Ok(reader)) = (error, Reader::open(log)) {
            drop(register(&reader, &plan.consumer, Role::Sealer));
        }
    })?;
    Ok(Sealer::open_on(plan, source, &store, &Clock::system())?)
}

fn follow(
    sealer: &mut Sealer,
    keeper: Option<Keeper>,
    out: &mut Stream,
    stop: &Stop,
    notes: &Notes,
) -> Outcome<Exit> {
    let keeping = keeper.map(|keeper| upkeep::start(keeper, notes.clone())).transpose()?;
    let (mut said, mut last) = (None, LastProblem::default());
    let tell = |sealer: &Sealer, step: &Result<Step, Error>| {
        if let Ok(step) = step {
            tell(sealer, step, out, notes)?;
        }
        if let (Some(keeping), Ok(Step::Sealed(_) | Step::Overtaken)) = (&keeping, step) {
            let _is_awake_already = keeping.try_send(());
        }
        let first = sealer.unplaced().map(|misfits| misfits.first);
        if matches!(step, Ok(Step::Waiting { .. })) && first != said {
            said = first;
            say_misfits(notes, sealer.unplaced(), UNPLACED);
        }
        last.say(notes, step.as_ref().err().map(|error| format!("{error}; trying again")));
        Ok(())
    };
    sealer.keep_sealing(tell, || stop.exit())
}
