//! `LossReport`: what a store or a stream has lost, as the commands print it and the API sends it.

use quantity::counted;
use schemars::JsonSchema;
use sealer::Loss;
use serde::{Deserialize, Serialize};
use streams::Losses;

use crate::args::OutputFormat;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::terminal::confirm::confirm;
use crate::terminal::output::print_object;

/// How many lost chunks a person is shown.
const SHOWN_MAX: usize = 10;

/// Its fields are an interface.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct LossReport {
    /// Whether the loss was accepted, and the rest of the table answers.
    is_accepted: bool,
    /// Why the manifests cannot be read. Nobody knows the rows of a manifest that is gone.
    broken_chain: Option<String>,
    /// The chunks that lack a file, or have a damaged one.
    chunks: Vec<LostChunk>,
    /// How many chunks are whole.
    chunks_left: usize,
    /// The first and the last of each run of damaged records in the log of a stream.
    #[serde(default)]
    damaged_records: Vec<[u64; 2]>,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
struct LostChunk {
    first_record: u64,
    last_record: u64,
    rows: u64,
    /// How many of these rows are sealed again from the log of its stream.
    #[serde(default)]
    rows_mended: u64,
    /// One of its files that is missing or damaged.
    file: String,
}

impl LossReport {
    pub(crate) fn found(loss: Loss) -> LossReport {
        let chunks = loss.chunks.into_iter().map(|(chunk, file)| LostChunk {
            first_record: chunk.first_transid,
            last_record: chunk.last_transid,
            rows: chunk.files.values().map(|file| file.rows).sum(),
            rows_mended: 0,
            file,
        });
        LossReport {
            is_accepted: false,
            broken_chain: loss.broken_chain,
            chunks: chunks.collect(),
            chunks_left: loss.chunks_left,
            damaged_records: Vec::new(),
        }
    }

    pub(crate) fn of_stream(Losses { store, rows_in_log, damaged, .. }: Losses) -> LossReport {
        let mut report = LossReport::found(store);
        report.chunks.iter_mut().zip(rows_in_log).for_each(|(chunk, rows)| chunk.rows_mended = rows);
        report.damaged_records = damaged.iter().map(|ids| [ids.start().get(), ids.end().get()]).collect();
        report
    }

    pub(crate) fn accepted(loss: Loss) -> LossReport {
        LossReport::found(loss).once_accepted()
    }

    pub(crate) fn once_accepted(self) -> LossReport {
        LossReport { is_accepted: !self.is_empty(), ..self }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.broken_chain.is_none() && self.chunks.is_empty() && self.damaged_records.is_empty()
    }

    /// Asks the user whether the loss is to be accepted. A person may take long to answer, so the yes counts only if
    /// `look` then finds the same loss.
    pub(crate) fn confirm(&self, look: impl FnOnce() -> Outcome<LossReport>) -> Outcome<()> {
        confirm(&self.action())?;
        let now = look()?;
        if (&now.broken_chain, &now.chunks, &now.damaged_records)
            != (&self.broken_chain, &self.chunks, &self.damaged_records)
        {
            return Err(Failure::new(
                Exit::Error,
                "nothing was given up: the loss has changed since the question",
            )
            .hint("run the command again to see what is lost now"));
        }
        Ok(())
    }

    fn action(&self) -> String {
        let mended: u64 = self.chunks.iter().map(|chunk| chunk.rows_mended).sum();
        let lost =
            || self.chunks.iter().filter(|chunk| chunk.rows_mended == 0 || chunk.rows_mended < chunk.rows);
        let rows = counted(lost().map(|chunk| chunk.rows - chunk.rows_mended).sum::<u64>(), "row");
        let damaged = self.damaged_records.iter().map(|[first, last]| last - first + 1).sum::<u64>();
        let given_up = [
            (lost().count() > 0 || self.broken_chain.is_some())
                .then(|| format!("{rows} in {}", counted(lost().count(), "chunk"))),
            self.broken_chain.as_ref().map(|why| format!("the rows of missing manifests ({why}),")),
            (damaged > 0).then(|| format!("{} of the log", counted(damaged, "damaged record"))),
        ];
        let given_up: Vec<String> = given_up.into_iter().flatten().collect();
        let steps = [
            (mended > 0).then(|| format!("seal {} again from the log", counted(mended, "row"))),
            (!given_up.is_empty()).then(|| format!("give up {} for good", given_up.join(", and "))),
        ];
        let steps: Vec<String> = steps.into_iter().flatten().collect();
        format!("{}, and keep {}", steps.join(", "), counted(self.chunks_left, "chunk"))
    }

    pub(crate) fn print(&self, format: OutputFormat) -> Outcome<Exit> {
        print_object(format, self, || {
            let chunks = self.chunks.iter().take(SHOWN_MAX).flat_map(LostChunk::lines);
            let more = (self.chunks.len() > SHOWN_MAX)
                .then(|| ("lost", format!("{} more", counted(self.chunks.len() - SHOWN_MAX, "chunk"))));
            let damaged = self.damaged_records.iter().take(SHOWN_MAX).map(|[first, last]| {
                (
                    "damaged",
                    if first == last {
                        format!("record {first} of the log")
                    } else {
                        format!("records {first} to {last} of the log")
                    },
                )
            });
            let is_mended = self.broken_chain.is_none()
                && self.damaged_records.is_empty()
                && self.chunks.iter().all(|chunk| chunk.rows_mended == chunk.rows);
            let state = match (self.is_accepted, is_mended) {
                (true, true) => "all rows are back",
                (true, false) => "the loss is accepted",
                (false, _) => "nothing is lost",
            };
            let broken = self.broken_chain.iter().map(|why| ("manifests", why.clone()));
            let end = [("left", counted(self.chunks_left, "chunk")), ("state", state.to_owned())];
            broken.chain(chunks).chain(more).chain(damaged).chain(end).collect()
        })
    }
}

impl LostChunk {
    fn lines(&self) -> impl Iterator<Item = (&'static str, String)> + use<> {
        let LostChunk { first_record, last_record, rows, rows_mended, file } = self;
        let line = |what, rows| {
            (what, format!("{} of records {first_record} to {last_record}: {file}", counted(rows, "row")))
        };
        let lost = (*rows_mended == 0 || rows_mended < rows).then(|| line("lost", rows - rows_mended));
        (*rows_mended > 0).then(|| line("mended", *rows_mended)).into_iter().chain(lost)
    }
}
