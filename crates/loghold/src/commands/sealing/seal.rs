//! `loghold seal`: makes chunks from the final records of a log.
//!
//! It may be killed at any moment.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use chunk_store::{Role, register};
use host::Clock;
use rtrans::{Create, Log, Options, Reader, TransId};
use sealer::{Error, Misfits, Plan, Retain, Sealer, Source, Step};

use super::example::example;
use super::why::WhyReport;
use super::{CHUNK_HEADINGS, ChunkReport, read_plan, unconfirmed, why};
use crate::args::sealing::SealArguments;
use crate::exit::{Exit, Failure, Outcome};
use crate::notes::{LastProblem, Notes};
use crate::output::{Stream, print};
use crate::settings::Settings;
use crate::stop::Stop;
use crate::stop_signal::Until;
use quantity::counted;

/// What a sealer shares with `serve`, if it runs inside it.
#[derive(Debug, Default)]
pub(crate) struct Beside {
    pub(crate) until: Until,
    /// The log that `serve` writes. A sealer that trims it shares the writer.
    pub(crate) log: Option<Arc<dyn SharedLog>>,
}

/// A log that this process writes for others too.
pub(crate) trait SharedLog: std::fmt::Debug + Send + Sync {
    /// Returns the writer, if the log is in this directory.
    fn writer_in(&self, dir: &Path) -> Option<Result<Log, rtrans::Error>>;
}

pub(crate) fn run(arguments: &SealArguments, settings: &Settings) -> Outcome<Exit> {
    if arguments.example {
        let plan = example(arguments.log.as_deref())?;
        return print(|out| out.write_all(plan.as_bytes()));
    }
    if arguments.why {
        let (plan, log) = plan_and_log(arguments)?;
        return why::run(&plan, log, settings);
    }
    let (mut out, notes) = (Stream::new(settings.format), Notes::new(settings));
    let exit = seal(arguments, settings, (&mut out, &notes), &Beside::default())?;
    out.end().map(|()| exit)
}

/// Seals a log, and reports each chunk as soon as it is sealed.
pub(crate) fn seal(
    arguments: &SealArguments,
    settings: &Settings,
    (out, notes): (&mut Stream, &Notes),
    shared: &Beside,
) -> Outcome<Exit> {
    let (plan, log) = plan_and_log(arguments)?;
    if plan.retain == Retain::Unsealed && plan.raw_table().is_none() {
        notes.say(
            "retain = \"unsealed\" removes sealed records from the log, and no table keeps what the columns do not name: add one with \
             columns = \"raw\" to keep it",
        );
    }
    let mut sealer = open(plan, log, settings, shared)?;
    if !arguments.force {
        sealer = sealer.questioning_first_chunk();
    }
    if arguments.end {
        sealer = sealer.to_end();
    }
    if arguments.follow {
        let stop = Stop::listen_until(shared.until.clone())?;
        follow(&mut sealer, out, &stop, notes)
    } else {
        let exit = once(&mut sealer, out, notes)?;
        if let Some(waiting) = unconfirmed(&Reader::open(log)?)? {
            notes.say(&waiting);
        }
        Ok(exit)
    }
}

/// Returns the plan and the log. The command line always has both, except with `--example`.
fn plan_and_log(arguments: &SealArguments) -> Outcome<(Plan, &Path)> {
    let (Some(log), Some(plan)) = (&arguments.log, &arguments.plan) else {
        return Err(Failure::usage("--log and --plan are needed"));
    };
    Ok((read_plan(plan)?, log))
}

/// Reports how far a sealer is.
pub(crate) fn why(arguments: &SealArguments, settings: &Settings) -> Outcome<WhyReport> {
    let (plan, log) = plan_and_log(arguments)?;
    why::report(&plan, log, settings)
}

/// The records that wait for a sealer, according to the log alone.
#[derive(Debug, Clone, Default)]
pub(crate) struct SealerLag {
    pub(crate) dataset: String,
    pub(crate) records: u64,
    /// How long the first of them has waited.
    pub(crate) waits: Duration,
}

pub(crate) fn lag(arguments: &SealArguments) -> Outcome<SealerLag> {
    let (plan, log) = plan_and_log(arguments)?;
    let log = Reader::open(log)?;
    let position = log.consumer_status(&plan.consumer)?.and_then(|sealer| sealer.position);
    let next = TransId::after(position).max(log.first_id());
    let records = log.next_id().get().saturating_sub(next.get());
    let next = if records > 0 { log.read(next)? } else { None };
    let waits = next.and_then(|next| Clock::system().wall().duration_since(next.appended_at?).ok());
    Ok(SealerLag { dataset: plan.dataset, records, waits: waits.unwrap_or_default() })
}

/// Reports records that do not fit the plan.
fn say_misfits(notes: &Notes, misfits: Option<&Misfits>, what: &str) {
    if let Some(Misfits { records, first, reason, .. }) = misfits {
        let records = counted(*records, "record");
        notes.say(&format!("{records} {what}; the first is record {first}: {reason}"));
    }
}

const REJECTED: &str = "fitted no table and went to _rejected.parquet";
const UNPLACED: &str = "cannot be placed";

/// Reports what a sealer has done.
fn tell(sealer: &Sealer, step: &Step, out: &mut Stream, notes: &Notes) -> Outcome<()> {
    match step {
        Step::Sealed(chunk) => {
            out.print_row(&CHUNK_HEADINGS, &ChunkReport::new(chunk), ChunkReport::cells)?;
            say_misfits(notes, sealer.rejected(), REJECTED);
        }
        Step::Overtaken => notes.say("another sealer was first; continuing after it"),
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

fn open(plan: Plan, log: &Path, settings: &Settings, shared: &Beside) -> Outcome<Sealer> {
    let source = if plan.needs_writer() {
        let writer = shared.log.as_ref().and_then(|shared| shared.writer_in(log));
        let writer =
            writer.unwrap_or_else(|| Log::open(log, Options { create: Create::Never, ..Options::default() }));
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

fn follow(sealer: &mut Sealer, out: &mut Stream, stop: &Stop, notes: &Notes) -> Outcome<Exit> {
    let (mut said, mut last) = (None, LastProblem::default());
    let tell = |sealer: &Sealer, step: &Result<Step, Error>| {
        if let Ok(step) = step {
            tell(sealer, step, out, notes)?;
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
