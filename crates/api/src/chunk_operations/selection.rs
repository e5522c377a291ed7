//! Selects the files that contain a block range, and pins their chunks so that the files are not removed.

use std::time::Duration;

use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::text::block_range::format_block_ranges;
use data_manager::data_chunk::hex_id;
use data_manager::dataset::Dataset;
use data_manager::lease::{LEASE_OWNER_BYTES_MAX, Lease, LeaseStatus};
use data_manager::status::{ChunkState, ChunkStatus};
use data_manager::suggestion::nearest;
use data_manager::{ChunkRef, DataManagerImpl};
use host::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reports::chunk::BlocksReport;
use crate::reports::not_found::dataset_not_found;
use crate::reports::path::PathReport;

/// Selects files by dataset, block range and table.
#[derive(Debug, Clone, Copy)]
pub struct FileQuery<'a> {
    /// The dataset whose chunks are searched.
    pub dataset: &'a Dataset,
    /// The block range to select. `None` selects all blocks.
    pub blocks: Option<&'a std::ops::Range<u64>>,
    /// The names of the tables to select. An empty list selects all tables.
    pub tables: &'a [String],
}

/// A file of a chunk. Its fields are stable.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "doc comments are part of the OpenAPI document")]
pub struct FileReport {
    #[serde(flatten)]
    pub path: PathReport,
    pub(crate) name: String,
    pub(crate) chunk: String,
    pub(crate) block_range: BlocksReport,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) lease: Option<String>,
}

/// The selected files, and the references that pin their chunks.
#[derive(Debug)]
pub struct FileSelection {
    /// The files that match the query.
    pub files: Vec<FileReport>,
    pub(crate) chunks: Vec<ChunkRef>,
    /// The requested block ranges that no local chunk covers.
    pub gaps: Vec<std::ops::Range<u64>>,
}

impl FileSelection {
    /// Finds the chunk files that match a `FileQuery`, and pins their chunks. Fails if the dataset has no local chunks,
    /// or if no chunk in the block range has any of the requested tables.
    pub fn find(manager: &DataManagerImpl, query: FileQuery<'_>) -> CommandResult<FileSelection> {
        let FileQuery { dataset, blocks, tables } = query;
        let view = manager.find_range(dataset.id, blocks.cloned().unwrap_or(0..u64::MAX));
        if view.chunks.is_empty() && manager.coverage(dataset.id).is_empty() {
            return Err(dataset_not_found(manager, dataset));
        }
        manager.note_dataset(dataset.text());
        let mut selection = FileSelection { files: Vec::new(), chunks: Vec::new(), gaps: Vec::new() };
        let mut other_names = Vec::new();
        for chunk in drop_covered_chunks(view.chunks, dataset)? {
            let files_before = selection.files.len();
            for name in chunk.file_names() {
                if belongs_to_tables(name, tables) {
                    selection.files.push(file_report(&chunk, name));
                } else {
                    other_names.push(name.to_string());
                }
            }
            if selection.files.len() > files_before {
                selection.chunks.push(chunk);
            }
        }
        if selection.files.is_empty() && !other_names.is_empty() {
            return Err(table_not_found(tables, other_names));
        }
        if blocks.is_some() {
            selection.gaps = view.gaps;
        }
        Ok(selection)
    }

    /// Fails if the selected chunks do not cover every block of the requested range.
    pub fn ensure_no_gaps(&self, dataset: &Dataset) -> CommandResult<()> {
        if self.gaps.is_empty() {
            return Ok(());
        }
        let shown = format_block_ranges(&self.gaps);
        Err(CommandError::new(
            Exit::Incomplete,
            format!("blocks {shown} of {dataset} are not available locally"),
        ))
    }

    /// Acquires a lease, which keeps the selected chunks on disk for `lifetime`, and records its name in each
    /// `FileReport`.
    pub fn lease(
        &mut self,
        manager: &DataManagerImpl,
        name: &str,
        owner: &str,
        lifetime: Duration,
    ) -> CommandResult<Lease> {
        let lease = manager.lease(name, owner, &self.chunks, lifetime)?;
        for file in &mut self.files {
            file.lease = Some(lease.name.clone());
        }
        Ok(lease)
    }
}

/// Drops each chunk that lies within another, so that no block is read twice. Of two chunks with the same range, the
/// later one is kept. Fails if two chunks overlap partially.
fn drop_covered_chunks(mut chunks: Vec<ChunkRef>, dataset: &Dataset) -> CommandResult<Vec<ChunkRef>> {
    chunks.reverse();
    chunks.sort_by_key(|chunk| (chunk.block_range().start, std::cmp::Reverse(chunk.block_range().end)));
    chunks.dedup_by(|inner, outer| inner.block_range().end <= outer.block_range().end);
    let Some([left, right]) =
        chunks.array_windows().find(|[left, right]| right.block_range().start < left.block_range().end)
    else {
        return Ok(chunks);
    };
    let shared = right.block_range().start..left.block_range().end;
    let left_id = hex_id(&left.id());
    let right_id = hex_id(&right.id());
    let message = format!(
        "two chunks of {dataset} contain the blocks {}: {left_id} and {right_id}",
        format_block_ranges(&[shared])
    );
    Err(CommandError::new(Exit::Error, message).hint("remove one of them with `loghold chunk rm`"))
}

/// After `lease` has ended, waits until the chunks that only it kept on disk are removed, so that the next command does
/// not see them. Gives up as soon as one removal times out.
pub(crate) fn wait_for_freed(manager: &DataManagerImpl, lease: &Lease) {
    const REMOVAL_TIME_MAX: Duration = Duration::from_secs(10);
    let is_freed = |status: &ChunkStatus| {
        status.state != ChunkState::Ready && !status.is_wanted && status.leases.is_empty()
    };
    for id in lease.chunks.iter() {
        if manager.status(*id).is_some_and(|status| is_freed(&status))
            && manager.wait_gone(*id, REMOVAL_TIME_MAX).is_err()
        {
            // A chunk's removal has timed out, so stop waiting. Chunks that the ended lease leaves on disk are removed
            // when the data manager is next opened.
            return;
        }
    }
}

/// Generates a unique name for a lease (a time-limited pin on chunks) from `purpose`, the process id and the time.
pub fn generate_lease_name(purpose: &str) -> String {
    let since = host::unix_time(Clock::system().wall());
    format!("{purpose}-{}-{:x}", std::process::id(), since.as_millis())
}

/// Sanitizes the text that names the owner of a lease (a time-limited pin on chunks): replaces control characters, and
/// truncates it to `LEASE_OWNER_BYTES_MAX`.
pub fn sanitize_owner(text: &str) -> String {
    let mut owner = text.replace(char::is_control, " ");
    owner.truncate(owner.floor_char_boundary(LEASE_OWNER_BYTES_MAX));
    owner
}

/// Returns the lease (a time-limited pin on chunks) with this name, or an error that suggests a similar name.
pub fn find_lease(manager: &DataManagerImpl, name: &str) -> CommandResult<LeaseStatus> {
    let statuses = manager.leases();
    let names: Vec<String> = statuses.iter().map(|status| status.lease.name.clone()).collect();
    statuses.into_iter().find(|status| status.lease.name == name).ok_or_else(|| {
        let known: Vec<&str> = names.iter().map(String::as_str).collect();
        let failure = CommandError::new(Exit::NotFound, format!("there is no lease named {name:?}"));
        match nearest(name, &known) {
            Some(near) => failure.hint(format!("did you mean {near:?}?")),
            None => failure.hint("`loghold lease ls` lists the leases"),
        }
    })
}

fn file_report(chunk: &ChunkRef, name: &str) -> FileReport {
    FileReport {
        path: PathReport::new(&chunk.path().join(name)),
        name: name.to_string(),
        chunk: hex_id(&chunk.id()),
        block_range: BlocksReport::from(&chunk.block_range()),
        lease: None,
    }
}

fn belongs_to_tables(name: &str, tables: &[String]) -> bool {
    tables.is_empty()
        || tables.iter().any(|table| name == table || name.strip_suffix(".parquet") == Some(table))
}

fn table_not_found(tables: &[String], mut names: Vec<String>) -> CommandError {
    names.sort();
    names.dedup();
    let known: Vec<&str> = names.iter().map(|name| name.strip_suffix(".parquet").unwrap_or(name)).collect();
    let failure = CommandError::new(
        Exit::NotFound,
        format!("no chunk has a file for the table {}", tables.join(" or ")),
    );
    match tables.first().and_then(|table| nearest(table, &known)) {
        Some(near) => failure.hint(format!("did you mean {near:?}?")),
        None => failure.hint(format!("available tables: {}", known.join(", "))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_owner_is_cut_at_a_letter_and_cannot_steer_the_terminal() {
        assert_eq!(sanitize_owner("a\u{1b}[31m\nb"), "a [31m b");
        let long = sanitize_owner(&"é".repeat(300));
        assert_eq!(long.len(), LEASE_OWNER_BYTES_MAX);
    }
}
