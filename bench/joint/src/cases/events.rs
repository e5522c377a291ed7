//! Seals events of typed JSON, and has DuckDB write the same rows from the same lines. Compares the processor
//! time and the size of the files. DuckDB's file may lack the column `transid`.

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::Path;
use std::time::Instant;

use bench_kit::args::Shared;
use bench_kit::machine;
use bench_kit::report::{Bound, OURS, Sheet};
use rtrans::Reader;
use sealer::{Manifest, Plan, Sealer, Source};

use crate::duckdb::DuckDb;
use crate::logs::filled;
use crate::payloads::{EVENT_COLUMNS, EVENTS, event};
use crate::{Outcome, processor_seconds};

const RECORDS: u64 = 500_000;
const RIVAL: &str = "DuckDB COPY";

pub(super) fn run(options: &Shared, dir: &Path, duckdb: &mut DuckDb, sheet: &mut Sheet) -> Outcome<()> {
    // Whole blocks, and one event of the next block, which shows that the last one is complete.
    let records = options.scaled(RECORDS / EVENTS, 40) * EVENTS;
    filled(&dir.join("events"), (0..=records).map(|number| event(number).into_bytes()))?.close()?;
    let lines = dir.join("events.jsonl");
    let mut writer = BufWriter::new(File::create(&lines)?);
    (0..records).try_for_each(|number| writeln!(writer, "{}", event(number)))?;
    writer.into_inner()?.sync_all()?;

    let copied = dir.join("events.parquet");
    let copy = copy_sql(&lines, &copied);
    for round in 0..options.rounds {
        let mut put = |who: &str, what: &str, unit, value| {
            sheet.put(round, &format!("events, {what}"), who, unit, value)
        };
        let (begin, before) = (Instant::now(), processor_seconds()?);
        let manifest = seal(dir, round, records)?;
        put(OURS, "processor time", "s", processor_seconds()? - before);
        put(OURS, "wall time", "s", machine::seconds_since(begin));
        let sealed = dir.join("event-store").join(manifest.object_name("events.parquet"));
        put(OURS, "size", "MB", fs::metadata(&sealed)?.len() as f64 / 1e6);

        let answer = duckdb.run(&copy)?;
        let begin = Instant::now();
        File::open(&copied)?.sync_all()?;
        put(RIVAL, "processor time", "s", answer.processor_seconds);
        put(RIVAL, "wall time", "s", answer.seconds + machine::seconds_since(begin));
        put(RIVAL, "size", "MB", fs::metadata(&copied)?.len() as f64 / 1e6);
        if round == 0 {
            compare(duckdb, &sealed, &copied)?;
        }
    }
    for what in ["events, processor time", "events, wall time", "events, size"] {
        sheet.beside(what, what, RIVAL);
    }
    sheet.goal("J1c", ("events, processor time", OURS), Bound::AtMost(0.7));
    sheet.goal("J1e", ("events, wall time", OURS), Bound::AtMost(0.5));
    sheet.goal("J1d", ("events, size", OURS), Bound::AtMost(1.0));
    Ok(())
}

/// Seals this many records into one chunk of an empty store, as `loghold seal` does.
fn seal(dir: &Path, round: usize, records: u64) -> Outcome<Manifest> {
    let store = dir.join("event-store");
    machine::fresh_dir(&store)?;
    let columns = EVENT_COLUMNS.map(|(name, kind, _)| format!("{{ name = \"{name}\", type = \"{kind}\" }}"));
    let plan = Plan::parse(&format!(
        "dataset = \"bench\"\nstore = \"file://{}\"\nconsumer = \"events-{round}\"\nnumbering = {{ field = \"block\" }}\n\
         finality = {{ lag = 0 }}\n[cut]\nrecords = {records}\n[[table]]\nfile = \"events.parquet\"\ncolumns = [{}]\n",
        store.display(),
        columns.join(", ")
    ))?;
    let reader = Reader::open(dir.join("events"))?;
    // `loghold seal` tests a store only before its first chunk, so this is left out. The look at the first
    // records stays, because a user waits for it each time.
    let mut sealer = Sealer::open(plan, Source::Reader(reader))?.trusting_store().questioning_first_chunk();
    let sealed = sealer.seal_all()?;
    match <[Manifest; 1]>::try_from(sealed) {
        Ok([manifest]) if manifest.last_transid == records && manifest.files.len() == 1 => Ok(manifest),
        other => Err(format!("sealed something else: {other:?}").into()),
    }
}

/// Returns the SQL with which DuckDB writes the same columns with the same types.
fn copy_sql(lines: &Path, to: &Path) -> String {
    let read = EVENT_COLUMNS.map(|(name, _, kind)| format!("{name}: '{kind}'")).join(", ");
    let taken = EVENT_COLUMNS.map(|(name, kind, _)| match kind {
        "binary" => format!("unhex({name}[3:]) AS {name}"),
        _ => name.to_owned(),
    });
    format!(
        "COPY (SELECT block AS block_number, {} FROM read_json('{}', format = 'newline_delimited', \
         columns = {{block: 'BIGINT', {read}}})) TO '{}' (FORMAT parquet, COMPRESSION zstd)",
        taken.join(", "),
        lines.display(),
        to.display()
    )
}

/// Returns an error if the files differ in their types or rows.
fn compare(duckdb: &mut DuckDb, sealed: &Path, copied: &Path) -> Outcome<()> {
    let ours = format!("SELECT * EXCLUDE transid FROM read_parquet('{}')", sealed.display());
    let theirs = format!("SELECT * FROM read_parquet('{}')", copied.display());
    for [one, other] in [[&ours, &theirs], [&theirs, &ours]] {
        for all in ["", "DESCRIBE "] {
            let sql = format!("SELECT count(*) FROM (FROM ({all}{one}) EXCEPT ALL FROM ({all}{other}))");
            let found = duckdb.run(&sql)?.value;
            if found != "0" {
                return Err(format!("{found} rows or columns differ from DuckDB's").into());
            }
        }
    }
    Ok(())
}
