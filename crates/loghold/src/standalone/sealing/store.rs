//! `loghold store`: checks and repairs a store, attaches a different log to it, compacts its chunks, and writes its
//! Iceberg metadata.

use api::chunk_operations::store_dir::{ensure_not_data_dir, ensure_store_exists};
use api::plans::file::read_plan;
use api::plans::messages::{CHUNK_HEADINGS, SealedChunkReport};
use chunk_store::UnfinishedRepair;
use cli::args::sealing::{CompactArguments, ContinueArguments, StoreCommand};
use cli::args::settings::Settings;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::meter::ProgressMeter;
use cli::terminal::notes::Notes;
use cli::terminal::output::{print_object, print_rows};
use quantity::counted;
use rtrans::{Reader, TransId};
use sealer::{Compacted, Continuation, Continued, Depth, Error, Halt, audit, continue_store, write_iceberg};
use serde::Serialize;
use streams::Damage;

use crate::standalone::sealing::{loss, note_if_no_table, open_store_to_read};

/// The result of `store check`. The JSON field names are a stable interface.
#[derive(Debug, Serialize)]
struct CheckReport {
    url: String,
    races: usize,
    writers: usize,
    winners_max: usize,
    manifests: u64,
    chunks: usize,
    files: usize,
    bytes: u64,
    problems: Vec<ProblemReport>,
}

#[derive(Debug, Serialize)]
struct ProblemReport {
    name: String,
    what: String,
}

/// The result of `store repair`. The JSON field names are a stable interface.
#[derive(Debug, Serialize)]
struct RepairReport {
    url: String,
    /// The new name of the manifest that the repair took out of the store's manifest chain.
    set_aside: Option<String>,
}

/// The result of `store continue`. The JSON field names are a stable interface.
#[derive(Debug, Serialize)]
struct ContinueReport {
    changed: bool,
    /// The first unsealed record: its id in the log, and its value in the tables' id column, `transid`.
    first_in_log: u64,
    first_in_store: u64,
    unsealed_records: u64,
    lost_records: u64,
}

const CHECK_HEADINGS: [&str; 7] = ["URL", "RACES", "WRITERS", "WINNERS", "CHUNKS", "FILES", "PROBLEMS"];

pub(crate) fn run(command: &StoreCommand, settings: &Settings) -> CommandResult<Exit> {
    match command {
        StoreCommand::Check { url, endpoint, quick } => {
            check(url.as_str(), endpoint, if *quick { Depth::Footers } else { Depth::Digests }, settings)
        }
        StoreCommand::Repair { url, force } => repair(
            url.as_str(),
            if *force { UnfinishedRepair::Finish } else { UnfinishedRepair::Refuse },
            settings,
        ),
        StoreCommand::Continue(arguments) => continue_with_log(arguments, settings),
        StoreCommand::Compact(arguments) => compact(arguments, settings),
        StoreCommand::AcceptLoss { url, yes: true } => loss::accept(url.as_str(), settings),
        StoreCommand::AcceptLoss { url, yes: false } => loss::accept_if_confirmed(url.as_str(), settings),
        StoreCommand::AcceptClock { url } => loss::run_accept_clock(url.as_str(), settings),
        StoreCommand::Iceberg { url } => write_iceberg_metadata(url.as_str(), settings),
    }
}

fn check(url: &str, endpoints: &[String], depth: Depth, settings: &Settings) -> CommandResult<Exit> {
    ensure_store_exists(url)?;
    let others = endpoints.iter().map(|endpoint| settings.open_store_at(url, Some(endpoint)));
    let store = settings.open_store(url)?;
    let notes = Notes::new(settings);
    let checked = store.check_beside(&others.collect::<Result<Vec<_>, _>>()?)?;
    // Credentials that cannot delete can still verify the objects, so this error waits until after the report.
    let deletion = store.check_deletion();

    let mut meter = ProgressMeter::new(&notes, "checked");
    let mut audit_store =
        |store: &_| audit(store, depth, &mut |done, total| meter.show(done, Some(total), String::new));
    let mut found = audit_store(&store)?;
    let mut journal_damage = Vec::new();
    let mut definitions_damage = Vec::new();
    let mut base_damage = streams::check_base(&store)?;
    // A URL without manifests may be a server's `--store` root, with one folder per table. Check each of those tables.
    if found.manifests == 0 {
        journal_damage = streams::check_journals(&store, depth)?;
        definitions_damage = streams::check_definitions(&store)?;
        for folder in streams::folders_of_tables(&store)? {
            let table = audit_store(&store.below(&folder))?;
            for Damage { name, what } in streams::check_base(&store.below(&folder))? {
                base_damage.push(Damage { name: format!("{folder}/{name}"), what });
            }
            found.manifests += table.manifests;
            found.chunks += table.chunks;
            found.files += table.files;
            found.bytes += table.bytes;
            for mut problem in table.problems {
                problem.name = format!("{folder}/{}", problem.name);
                found.problems.push(problem);
            }
        }
    }
    drop(meter);

    let hint = match (&journal_damage[..], &definitions_damage[..]) {
        ([], []) if found.problems.is_empty() => BASE_HINT,
        ([], []) => DAMAGE_HINT,
        ([], _) => DEFINITIONS_HINT,
        _ => JOURNAL_HINT,
    };
    let of_servers = journal_damage
        .into_iter()
        .chain(definitions_damage)
        .chain(base_damage)
        .map(|Damage { name, what }| ProblemReport { name, what });
    let in_tables =
        found.problems.into_iter().map(|problem| ProblemReport { name: problem.name, what: problem.what });
    let report = CheckReport {
        url: url.to_owned(),
        races: checked.races,
        writers: checked.writers,
        winners_max: checked.winners_max,
        manifests: found.manifests,
        chunks: found.chunks,
        files: found.files,
        bytes: found.bytes,
        problems: of_servers.chain(in_tables).collect(),
    };

    let exit = print_rows(settings.format, &CHECK_HEADINGS, std::slice::from_ref(&report), |report| {
        let counts = [report.races, report.writers, report.winners_max, report.chunks, report.files];
        let counts = counts.into_iter().chain([report.problems.len()]).map(|count| count.to_string());
        [report.url.clone()].into_iter().chain(counts).collect()
    })?;

    let Some((first, others)) = report.problems.split_first() else {
        if report.manifests == 0 {
            notes.note(&format!(
                "found no table at {url}, so no table was verified: either nothing is sealed yet, or this is \
                 not the URL of a server's store or of a table"
            ));
        }
        return Ok(deletion.map(|()| exit)?);
    };
    if let Err(error) = deletion {
        notes.note(&error.to_string());
    }
    for ProblemReport { name, what } in others {
        notes.note(&format!("{name}: {what}"));
    }
    let total = counted(report.problems.len(), "problem");
    Err(CommandError::new(Exit::Corrupt, format!("{}: {} (the store has {total})", first.name, first.what))
        .hint(hint))
}

const JOURNAL_HINT: &str = "restore these objects from a backup of the store, if you can. A running owner, \
                            or a server started on the last owner's directory, uploads missing objects \
                            again within a minute, and corrupt objects once it has read them back. \
                            Otherwise start a server: it reports which streams have lost records, and how \
                            to accept the loss";

const DEFINITIONS_HINT: &str = "a running owner, or a server started on the last owner's directory, writes the \
                                schemas and views again within a minute. Otherwise restore the object from a \
                                backup of the store, or register and create again what is missing";

const BASE_HINT: &str = "these are the compacted records of a topic: restore them from a backup of the store. \
                         Otherwise read the topic once: the server rebuilds them, or `loghold status` says why not";

const DAMAGE_HINT: &str = "restore missing and corrupt objects from a backup of the store. Otherwise \
                           accept the loss with `loghold stream accept-loss NAME` for a stream, or with \
                           `loghold store accept-loss`. `loghold store repair` fixes a compaction whose \
                           output does not contain the chunks that it replaces";

fn repair(url: &str, unfinished: UnfinishedRepair, settings: &Settings) -> CommandResult<Exit> {
    ensure_store_exists(url)?;
    let store = settings.open_store(url)?;
    let set_aside = chunk_store::repair(&store, unfinished).map_err(|error| match error {
        Error::Damaged { .. } => CommandError::from(error).hint(
            "nothing was changed, because no compaction caused this. `loghold store check` lists all \
             objects that must be restored from a backup of the store",
        ),
        Error::Store { .. } if unfinished == UnfinishedRepair::Refuse => CommandError::from(error)
            .hint("if a repair was interrupted, and none is running now, add --force"),
        other => other.into(),
    })?;
    note_if_no_table(&store, url, settings);
    let report = RepairReport { url: url.to_owned(), set_aside };
    print_object(settings.format, &report, || match &report.set_aside {
        Some(name) => vec![("repaired", format!("a compaction had lost a race; its manifest is now {name}"))],
        None => vec![(
            "whole",
            "the chain of manifests needs no repair; `store check` verifies the files".to_owned(),
        )],
    })
}

fn continue_with_log(arguments: &ContinueArguments, settings: &Settings) -> CommandResult<Exit> {
    let plan = read_plan(&arguments.plan)?;
    ensure_not_data_dir(&plan.store)?;
    let log = Reader::open(&arguments.log).map_err(Error::from)?;
    let mut options = Continuation::default();
    options.from = arguments.from.and_then(TransId::new);
    options.accepts_loss = arguments.force;

    let store = open_store_to_read(&plan.store, settings)?;
    let Continued { is_changed, first_in_log, first_in_store, unsealed, lost, first_late, .. } =
        continue_store(&plan, &log, &store, options).map_err(continue_error)?;
    if let Some(id) = first_late {
        Notes::new(settings).note(&format!(
            "record {id} belongs to a block that is already sealed: it goes to _rejected.parquet, as do \
             all records before the first new block"
        ));
    }

    let report = ContinueReport {
        changed: is_changed,
        first_in_log: first_in_log.get(),
        first_in_store: first_in_store.get(),
        unsealed_records: unsealed,
        lost_records: lost.map_or(0, |(first, last)| last.next().get() - first.get()),
    };
    print_object(settings.format, &report, || {
        let state = if is_changed {
            "this log continues the store now"
        } else {
            "this log continues the store already"
        };
        let numbers =
            format!("record {first_in_log} of the log has the transid {first_in_store} in the tables");
        let mut lines =
            vec![("state", state.to_owned()), ("next", numbers), ("unsealed", counted(unsealed, "record"))];
        if let Some((first, last)) = lost {
            lines.push(("lost", format!("records {first} to {last} of the log")));
        }
        lines
    })
}

fn continue_error(error: Error) -> CommandError {
    match error {
        Error::Plan { key, what } if key == "from" => CommandError::usage(what).hint(
            "--from is the first record of the log that is not in the store: 1 for a new log, or the \
             record after the last one in a backup. Add --force to override the store",
        ),
        Error::Plan { key, what } if key == "late" => CommandError::usage(what).hint(
            "nothing was changed. If the store has these records, skip them with --from ID --force. \
             Otherwise set late = \"reject\" in the plan, which keeps them in _rejected.parquet",
        ),
        Error::Plan { key, what } if key == "log" => CommandError::usage(what),
        Error::Damaged { .. } | Error::Halted(Halt::StoreBehind { .. }) => CommandError::from(error).hint(
            "restore the missing manifests, if you can. If only the newest ones are missing, --force \
             continues after the last existing manifest, and reseals the records that the log still has",
        ),
        other => other.into(),
    }
}

fn write_iceberg_metadata(url: &str, settings: &Settings) -> CommandResult<Exit> {
    ensure_not_data_dir(url)?;
    let written = write_iceberg(&open_store_to_read(url, settings)?)?;
    if written.is_empty() {
        return Err(CommandError::new(Exit::NotFound, format!("nothing is sealed into {url}")));
    }
    print_rows(settings.format, &["TABLE", "ROWS", "FILES", "URL"], &written, |table| {
        vec![table.table.clone(), table.rows.to_string(), table.files.to_string(), table.url.clone()]
    })
}

fn compact(arguments: &CompactArguments, settings: &Settings) -> CommandResult<Exit> {
    let plan = read_plan(&arguments.plan)?;
    ensure_not_data_dir(&plan.store)?;
    let notes = Notes::new(settings);
    let store = open_store_to_read(&plan.store, settings)?;
    let mut reports = Vec::new();
    let result = sealer::compact(&plan, &store, arguments.bytes_max, &mut |compacted| match compacted {
        Compacted::Merged(chunk) => reports.push(SealedChunkReport::new(&chunk)),
        Compacted::Overtaken(blocks) => {
            notes.note(&format!(
                "skipped blocks {blocks:?}: a concurrent compaction, erasure or retention run changed them \
                 first"
            ));
        }
        _ => {}
    });
    // Compactions that finished before an error are committed, so print them too.
    if result.is_ok() || !reports.is_empty() {
        print_rows(settings.format, &CHUNK_HEADINGS, &reports, SealedChunkReport::cells)?;
    }
    result?;
    Ok(Exit::Done)
}
