//! What a sealer and its keeper tell the user, in a command and in the daemon.

use crate::process::exit::Outcome;
use crate::terminal::notes::Notes;
use crate::terminal::output::Stream;
use chunk_store::slowest_relay;
use quantity::counted;
use rtrans::Reader;
use sealer::FileKind;
use sealer::{Error, Manifest, Misfits, Plan, Retain, Untaken};
use serde::Serialize;

/// Warns of a plan that loses values.
pub(crate) fn say_of_plan(plan: &Plan, notes: &Notes) {
    if plan.retain == Retain::Unsealed && !plan.keeps_records() {
        notes.say(
            "retain = \"unsealed\" removes sealed records from the log, and no table keeps what the columns do not name: add one with \
             columns = \"raw\" to keep it",
        );
    }
}

/// Reports records that do not fit the plan.
pub(crate) fn say_misfits(notes: &Notes, misfits: Option<&Misfits>, what: &str) {
    if let Some(Misfits { records, first, reason, .. }) = misfits {
        let records = counted(*records, "record");
        notes.say(&format!("{records} {what}; the first is record {first}: {reason}"));
    }
}

/// Reports the values of a new chunk's records that it does not have.
pub(crate) fn say_untaken(notes: &Notes, untaken: &Untaken) {
    notes.say(&format!(
        "{untaken}; the chunk lacks these values: add columns for them, or a table with columns = \"raw\""
    ));
}

const REJECTED: &str = "fitted no table and went to _rejected.parquet";

pub(crate) const UNPLACED: &str = "cannot be placed";

pub(crate) const OVERTAKEN: &str = "another sealer was first; continuing after it";

/// Reports a new chunk, and the records that it has rejected.
pub(crate) fn tell_sealed(
    chunk: &Manifest,
    rejected: Option<&Misfits>,
    out: &mut Stream,
    notes: &Notes,
) -> Outcome<()> {
    out.print_row(&CHUNK_HEADINGS, &ChunkReport::new(chunk), ChunkReport::cells)?;
    say_misfits(notes, rejected, REJECTED);
    Ok(())
}

pub(crate) fn upkeep_failed(error: &Error) -> String {
    format!("merging or removing files has failed, and is tried again: {error}")
}

/// Returns a sentence about the records that may not be sealed yet, because a relay has not confirmed them.
pub(crate) fn unconfirmed(log: &Reader) -> Result<Option<String>, Error> {
    Ok(slowest_relay(log)?.filter(|relay| relay.lag > 0).map(|relay| {
        let (name, records) = (relay.name, counted(relay.lag, "record"));
        format!(
            "the relay {name} has not confirmed {records} yet, and only confirmed records are sealed: keep \
             `loghold log relay` running, or remove its consumer"
        )
    }))
}

/// A chunk that was sealed. Its fields are an interface.
#[derive(Debug, Serialize)]
pub(crate) struct ChunkReport {
    sequence: u64,
    chunk: String,
    first_block: u64,
    last_block: u64,
    first_transid: u64,
    last_transid: u64,
    files: usize,
    bytes: u64,
    rejected: u64,
    path: String,
}

pub(crate) const CHUNK_HEADINGS: [&str; 6] = ["SEQUENCE", "BLOCKS", "RECORDS", "BYTES", "REJECTED", "PATH"];

impl ChunkReport {
    pub(crate) fn new(chunk: &Manifest) -> ChunkReport {
        let rejected = chunk.files.values().filter(|file| file.kind == FileKind::Rejected);
        ChunkReport {
            sequence: chunk.sequence,
            chunk: format!("0x{}", chunk.chunk),
            first_block: chunk.first_block,
            last_block: chunk.last_block,
            first_transid: chunk.first_transid,
            last_transid: chunk.last_transid,
            files: chunk.files.len(),
            bytes: chunk.files.values().fold(0, |sum, file| sum.saturating_add(file.bytes)),
            rejected: rejected.fold(0, |sum, file| sum.saturating_add(file.rows)),
            path: chunk.path.clone(),
        }
    }

    pub(crate) fn cells(&self) -> Vec<String> {
        vec![
            self.sequence.to_string(),
            format!("{}..={}", self.first_block, self.last_block),
            format!("{}..={}", self.first_transid, self.last_transid),
            self.bytes.to_string(),
            self.rejected.to_string(),
            self.path.clone(),
        ]
    }
}
