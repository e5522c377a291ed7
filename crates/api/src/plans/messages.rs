//! User-facing messages about sealing and compaction, shared by `loghold seal` and the server.

use chunk_store::slowest_relay;
use cli::process::exit::CommandResult;
use cli::terminal::notes::Notes;
use cli::terminal::output::OutputWriter;
use quantity::counted;
use rtrans::Reader;
use sealer::FileKind;
use sealer::{Error, Manifest, Misfits, Plan, Retain, UnmappedValues};
use serde::Serialize;

/// Warns if a plan loses data: it trims sealed records from the log, and no table keeps them whole.
pub fn warn_if_lossy(plan: &Plan, notes: &Notes) {
    if plan.retain == Retain::Unsealed && !plan.keeps_records() {
        notes.note(
            "retain = \"unsealed\" removes sealed records from the log, and fields without a column are \
             then lost: add a table with columns = \"raw\" to keep them",
        );
    }
}

/// Reports misfits (records that do not match the plan). `outcome` says what happened to them.
pub fn report_misfits(notes: &Notes, misfits: Option<&Misfits>, outcome: &str) {
    if let Some(Misfits { records, first, reason, .. }) = misfits {
        let records = counted(*records, "record");
        notes.note(&format!("{records} {outcome}; the first is record {first}: {reason}"));
    }
}

/// Reports the record values that were left out of a newly sealed chunk, because the plan maps them to no column.
pub fn report_dropped_values(notes: &Notes, unmapped: &UnmappedValues) {
    notes.note(&format!(
        "{unmapped}; the chunk lacks these values: add columns for them, or a table with columns = \"raw\""
    ));
}

const REJECTED: &str = "matched no table and went to _rejected.parquet";

/// The predicate for [`report_misfits`] about records that have no block.
pub const UNPLACED: &str = "cannot be assigned to a block";

/// The note for a sealer that lost the race to publish a chunk.
pub const LOST_RACE: &str = "another sealer published this chunk first; continuing after it";

/// Prints a newly sealed chunk, and reports the records that were rejected from it.
pub fn print_sealed(
    chunk: &Manifest,
    rejected: Option<&Misfits>,
    out: &mut OutputWriter,
    notes: &Notes,
) -> CommandResult<()> {
    out.print_row(&CHUNK_HEADINGS, &SealedChunkReport::new(chunk), SealedChunkReport::cells)?;
    report_misfits(notes, rejected, REJECTED);
    Ok(())
}

/// Returns the message for a failed round of table maintenance.
pub fn maintenance_failed_message(error: &Error) -> String {
    format!("compaction or file deletion failed, and will be retried: {error}")
}

/// Returns a message if sealing waits for a relay, which replicates the log to NATS. Only records that NATS has
/// acknowledged are sealed.
pub fn unconfirmed_message(log: &Reader) -> Result<Option<String>, Error> {
    let Some(relay) = slowest_relay(log)?.filter(|relay| relay.lag > 0) else { return Ok(None) };
    let name = relay.name;
    let records = counted(relay.lag, "record");
    Ok(Some(format!(
        "the relay {name} has not confirmed {records} yet, and only confirmed records are sealed: keep \
         `loghold log relay` running, or remove its consumer"
    )))
}

/// A newly sealed chunk. The JSON field names are a stable interface.
#[derive(Debug, Serialize)]
pub struct SealedChunkReport {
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

/// The headings of the table of sealed chunks.
pub const CHUNK_HEADINGS: [&str; 6] = ["SEQUENCE", "BLOCKS", "RECORDS", "BYTES", "REJECTED", "PATH"];

impl SealedChunkReport {
    /// Summarizes the manifest of a sealed chunk.
    pub fn new(chunk: &Manifest) -> SealedChunkReport {
        let rejected = chunk.files.values().filter(|file| file.kind == FileKind::Rejected);
        SealedChunkReport {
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

    /// Returns the chunk's table row, in the order of [`CHUNK_HEADINGS`].
    pub fn cells(&self) -> Vec<String> {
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
