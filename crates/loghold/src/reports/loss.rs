//! `LossReport`: what a store has lost, as the commands print it and the API sends it.

use quantity::counted;
use schemars::JsonSchema;
use sealer::Loss;
use serde::{Deserialize, Serialize};

use crate::args::OutputFormat;
use crate::process::exit::{Exit, Outcome};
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
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
struct LostChunk {
    first_record: u64,
    last_record: u64,
    rows: u64,
    /// One of its files that is missing or damaged.
    file: String,
}

impl LossReport {
    pub(crate) fn found(loss: Loss) -> LossReport {
        let chunks = loss.chunks.into_iter().map(|(chunk, file)| LostChunk {
            first_record: chunk.first_transid,
            last_record: chunk.last_transid,
            rows: chunk.files.values().map(|file| file.rows).sum(),
            file,
        });
        LossReport {
            is_accepted: false,
            broken_chain: loss.broken_chain,
            chunks: chunks.collect(),
            chunks_left: loss.chunks_left,
        }
    }

    pub(crate) fn accepted(loss: Loss) -> LossReport {
        LossReport { is_accepted: !loss.is_empty(), ..LossReport::found(loss) }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.broken_chain.is_none() && self.chunks.is_empty()
    }

    /// Asks the user whether the loss is to be accepted.
    pub(crate) fn confirm(&self) -> Outcome<()> {
        let rows = counted(self.chunks.iter().map(|chunk| chunk.rows).sum::<u64>(), "row");
        let unknown =
            self.broken_chain.as_ref().map(|why| format!(", and the rows of missing manifests ({why}),"));
        let unknown = unknown.unwrap_or_default();
        let (lost, left) = (counted(self.chunks.len(), "chunk"), counted(self.chunks_left, "chunk"));
        confirm(&format!("give up {rows} in {lost}{unknown} for good, and keep {left}"))
    }

    pub(crate) fn print(&self, format: OutputFormat) -> Outcome<Exit> {
        print_object(format, self, || {
            let chunks = self.chunks.iter().take(SHOWN_MAX).map(
                |LostChunk { first_record, last_record, rows, file }| {
                    (
                        "lost",
                        format!(
                            "{} of records {first_record} to {last_record}: {file}",
                            counted(*rows, "row")
                        ),
                    )
                },
            );
            let more = (self.chunks.len() > SHOWN_MAX)
                .then(|| ("lost", format!("{} more", counted(self.chunks.len() - SHOWN_MAX, "chunk"))));
            let state = if self.is_accepted { "the loss is accepted" } else { "nothing is lost" };
            let broken = self.broken_chain.iter().map(|why| ("manifests", why.clone()));
            broken
                .chain(chunks)
                .chain(more)
                .chain([("left", counted(self.chunks_left, "chunk")), ("state", state.to_owned())])
                .collect()
        })
    }
}
