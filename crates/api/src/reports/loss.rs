//! The report on the data that a store or a stream has lost, as `accept-loss` prints it and the API sends it.

use cli::args::OutputFormat;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::confirm::confirm;
use cli::terminal::output::print_object;
use quantity::counted;
use schemars::JsonSchema;
use sealer::Loss;
use serde::{Deserialize, Serialize};
use streams::{JournalGaps, Losses};

/// The maximum number of lost chunks, and of damaged record ranges, in the human-readable output.
const SHOWN_MAX: usize = 10;

/// The lost or corrupt data of a table. The fields are stable.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct LossReport {
    /// Whether the loss was accepted, so that the rest of the table is readable.
    is_accepted: bool,
    /// Why the manifests cannot be read. The row count of a missing manifest is unknown.
    broken_chain: Option<String>,
    /// The chunks with a missing or corrupt file.
    chunks: Vec<LostChunk>,
    /// The number of intact chunks.
    chunks_left: usize,
    /// The first and last id of each range of corrupt records in a stream's log.
    #[serde(default)]
    damaged_records: Vec<[u64; 2]>,
    /// The missing or corrupt journal objects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    journal_objects: Vec<String>,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
struct LostChunk {
    first_record: u64,
    last_record: u64,
    rows: u64,
    /// The number of these rows that are rebuilt from the stream's log.
    #[serde(default, rename = "rows_mended")]
    rows_repaired: u64,
    /// One of the chunk's missing or corrupt files.
    file: String,
}

impl LossReport {
    pub fn from_store(loss: Loss) -> LossReport {
        let chunks = loss.chunks.into_iter().map(|(chunk, file)| LostChunk {
            first_record: chunk.first_transid,
            last_record: chunk.last_transid,
            rows: chunk.files.values().map(|file| file.rows).sum(),
            rows_repaired: 0,
            file,
        });
        LossReport {
            is_accepted: false,
            broken_chain: loss.broken_chain,
            chunks: chunks.collect(),
            chunks_left: loss.chunks_left,
            damaged_records: Vec::new(),
            journal_objects: Vec::new(),
        }
    }

    pub fn from_journals(gaps: &[JournalGaps]) -> LossReport {
        let objects = gaps.iter().flat_map(|gaps| &gaps.objects);
        let journal_objects = objects.map(|object| format!("{}: {}", object.name, object.what)).collect();
        LossReport { journal_objects, ..LossReport::from_store(Loss::default()) }
    }

    pub fn from_stream(Losses { store, rows_in_log, damaged, journal_objects, .. }: Losses) -> LossReport {
        let mut report = LossReport { journal_objects, ..LossReport::from_store(store) };
        for (chunk, rows) in report.chunks.iter_mut().zip(rows_in_log) {
            chunk.rows_repaired = rows;
        }
        report.damaged_records = damaged.iter().map(|ids| [ids.start().get(), ids.end().get()]).collect();
        report
    }

    pub fn accepted(loss: Loss) -> LossReport {
        LossReport::from_store(loss).into_accepted()
    }

    #[must_use]
    pub fn into_accepted(self) -> LossReport {
        LossReport { is_accepted: !self.is_empty(), ..self }
    }

    pub fn is_empty(&self) -> bool {
        self.broken_chain.is_none()
            && self.chunks.is_empty()
            && self.damaged_records.is_empty()
            && self.journal_objects.is_empty()
    }

    /// Prompts the user to accept the loss. The prompt may stay open for long, so the confirmation counts only if
    /// `recheck` then finds the same loss.
    pub fn confirm(&self, recheck: impl FnOnce() -> CommandResult<LossReport>) -> CommandResult<()> {
        confirm(&self.describe_action())?;
        let current = recheck()?;
        if current.broken_chain != self.broken_chain
            || current.chunks != self.chunks
            || current.damaged_records != self.damaged_records
            || current.journal_objects != self.journal_objects
        {
            return Err(CommandError::new(
                Exit::Error,
                "nothing was discarded: the lost data has changed since the confirmation prompt",
            )
            .hint("run the command again to see what is lost now"));
        }
        Ok(())
    }

    fn describe_action(&self) -> String {
        let repaired: u64 = self.chunks.iter().map(|chunk| chunk.rows_repaired).sum();
        let lost: Vec<&LostChunk> = self.chunks.iter().filter(|chunk| chunk.has_lost_rows()).collect();
        let rows = counted(lost.iter().map(|chunk| chunk.rows - chunk.rows_repaired).sum::<u64>(), "row");
        let damaged = self.damaged_records.iter().map(|[first, last]| last - first + 1).sum::<u64>();

        let mut given_up = Vec::new();
        if !lost.is_empty() || self.broken_chain.is_some() {
            given_up.push(format!("{rows} in {}", counted(lost.len(), "chunk")));
        }
        if let Some(reason) = &self.broken_chain {
            given_up.push(format!("the rows of missing manifests ({reason}),"));
        }
        if damaged > 0 {
            given_up.push(format!("{} of the log", counted(damaged, "corrupt record")));
        }
        if let Some(first) = self.journal_objects.first() {
            given_up
                .push(format!("{} of the journal ({first})", counted(self.journal_objects.len(), "object")));
        }

        let mut steps = Vec::new();
        if repaired > 0 {
            steps.push(format!("seal {} again from the log", counted(repaired, "row")));
        }
        if !given_up.is_empty() {
            steps.push(format!("permanently discard {}", given_up.join(", and ")));
        }
        if self.chunks_left == 0 && !self.journal_objects.is_empty() {
            return format!("{}, and keep everything else", steps.join(", "));
        }
        format!("{}, and keep {}", steps.join(", "), counted(self.chunks_left, "chunk"))
    }

    pub fn print(&self, format: OutputFormat) -> CommandResult<Exit> {
        print_object(format, self, || {
            let mut lines = Vec::new();
            if let Some(reason) = &self.broken_chain {
                lines.push(("manifests", reason.clone()));
            }
            lines.extend(self.chunks.iter().take(SHOWN_MAX).flat_map(LostChunk::lines));
            if self.chunks.len() > SHOWN_MAX {
                lines.push(("lost", format!("{} more", counted(self.chunks.len() - SHOWN_MAX, "chunk"))));
            }
            for [first, last] in self.damaged_records.iter().take(SHOWN_MAX) {
                let records = if first == last {
                    format!("record {first} of the log")
                } else {
                    format!("records {first} to {last} of the log")
                };
                lines.push(("damaged", records));
            }
            lines.extend(
                self.journal_objects.iter().take(SHOWN_MAX).map(|object| ("journal", object.clone())),
            );

            let is_repaired = self.broken_chain.is_none()
                && self.journal_objects.is_empty()
                && self.damaged_records.is_empty()
                && self.chunks.iter().all(|chunk| chunk.rows_repaired == chunk.rows);
            let state = match (self.is_accepted, is_repaired) {
                (true, true) => "all rows are recovered",
                (true, false) => "the loss is accepted",
                (false, _) => "nothing is lost",
            };
            lines.push(("left", counted(self.chunks_left, "chunk")));
            lines.push(("state", state.to_owned()));
            lines
        })
    }
}

impl LostChunk {
    /// Returns whether some rows of this missing or damaged chunk cannot be sealed again from the log.
    fn has_lost_rows(&self) -> bool {
        self.rows_repaired == 0 || self.rows_repaired < self.rows
    }

    fn lines(&self) -> Vec<(&'static str, String)> {
        let LostChunk { first_record, last_record, rows, rows_repaired, file } = self;
        let line = |label, rows| {
            (label, format!("{} of records {first_record} to {last_record}: {file}", counted(rows, "row")))
        };
        let mut lines = Vec::new();
        if *rows_repaired > 0 {
            lines.push(line("mended", *rows_repaired));
        }
        if self.has_lost_rows() {
            lines.push(line("lost", rows - rows_repaired));
        }
        lines
    }
}
