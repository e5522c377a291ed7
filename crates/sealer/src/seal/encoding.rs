//! `ChunkEncoder`: encodes the rows of a plan's tables as the Parquet files of one chunk. Sealing and compaction use
//! it if the plan defines the columns.

use std::collections::BTreeMap;
use std::sync::mpsc::sync_channel;
use std::{mem, panic, thread};

use bytes::Bytes;
use chunk_store::{Error, FileEntry, FileKind};

use crate::files::field_ids::FieldIds;
use crate::files::parquet_file::Encoder;
use crate::files::spilled_prefix::SpilledPrefix;
use crate::rows::tables::TableBatch;

/// The length of the encoder thread's queue: two batches, so that a short delay on one side does not stall the other.
const BATCHES_AHEAD: usize = 2;

/// Smaller amounts of rows get no second thread, because encoding them takes about as long as starting one.
const THREAD_BYTES_MIN: usize = 64 << 10;

/// The files of one chunk while they are encoded.
#[derive(Default)]
pub(crate) struct ChunkEncoder {
    files: BTreeMap<String, (FileKind, Encoder)>,
}

/// The names and bytes of files, in the order in which they are written.
pub(crate) type ChunkFiles = Vec<(String, Bytes)>;

impl ChunkEncoder {
    /// Adds rows to their file, whose columns get their Parquet field ids from `field_ids`.
    pub(crate) fn add(&mut self, rows: &TableBatch, field_ids: &FieldIds) -> Result<(), Error> {
        let (_, encoder) = self.files.entry(rows.file.clone()).or_insert_with(|| {
            let schema = field_ids.number(&rows.file, rows.batch.schema_ref());
            (rows.kind, Encoder::new(&rows.file, schema))
        });
        encoder.add(&rows.batch)
    }

    /// Returns the files and their entries for a manifest. `blocks.parquet` is the last file, because readers of
    /// SQD's layout (that of its blockchain archives) take it as the sign that a chunk is complete.
    pub(crate) fn finish(self) -> Result<(ChunkFiles, BTreeMap<String, FileEntry>), Error> {
        let mut files = Vec::new();
        let mut entries = BTreeMap::new();
        for (name, (kind, encoder)) in self.files {
            let (bytes, rows) = encoder.finish()?;
            entries.insert(name.clone(), SpilledPrefix::default().entry(&bytes, kind, rows));
            files.push((name, bytes));
        }
        files.sort_by_key(|(name, _)| (name == "blocks.parquet", name.clone()));
        Ok((files, entries))
    }
}

/// Encodes the rows that `fill` emits. Once they reach [`THREAD_BYTES_MIN`], a second thread encodes them while
/// `fill` continues.
pub(super) fn encode_concurrently<T>(
    field_ids: &FieldIds,
    fill: impl FnOnce(&mut dyn FnMut(TableBatch)) -> Result<T, Error>,
) -> Result<(T, ChunkEncoder), Error> {
    thread::scope(|scope| {
        let mut buffered_batches = Vec::new();
        let mut emitted_bytes = 0;
        let mut second_thread = None;
        let fill_result = fill(&mut |rows| {
            emitted_bytes += rows.batch.get_array_memory_size();
            if emitted_bytes < THREAD_BYTES_MIN {
                return buffered_batches.push(rows);
            }
            let (sender, _) = second_thread.get_or_insert_with(|| {
                let (sender, receiver) = sync_channel(BATCHES_AHEAD);
                let batches = mem::take(&mut buffered_batches).into_iter().chain(receiver);
                let thread = thread::Builder::new().name("sealer-encode".to_owned());
                (sender, thread.spawn_scoped(scope, || encode(batches, field_ids)))
            });
            // Sending fails only if the encoder has failed. Its error is returned below.
            drop(sender.send(rows));
        });

        let Some((sender, thread)) = second_thread else {
            return Ok((fill_result?, encode(buffered_batches, field_ids)?));
        };
        // Closing the channel lets the encoder thread finish.
        drop(sender);
        let what = |error| format!("starting a thread: {error}");
        let thread = thread.map_err(|error| Error::Store { what: what(error), is_transient: true })?;
        let chunk_encoder = thread.join().unwrap_or_else(|panicked| panic::resume_unwind(panicked));
        Ok((fill_result?, chunk_encoder?))
    })
}

fn encode(
    batches: impl IntoIterator<Item = TableBatch>,
    field_ids: &FieldIds,
) -> Result<ChunkEncoder, Error> {
    let mut chunk_encoder = ChunkEncoder::default();
    batches.into_iter().try_for_each(|rows| chunk_encoder.add(&rows, field_ids))?;
    Ok(chunk_encoder)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow_array::{ArrayRef, Int64Array, RecordBatch};

    use super::*;

    #[test]
    fn the_files_are_the_same_whenever_the_second_thread_begins() {
        let rows = |len: i64| {
            let numbers: ArrayRef = Arc::new(Int64Array::from_iter_values(0..len));
            let batch = RecordBatch::try_from_iter([("n", numbers)]).unwrap();
            TableBatch { file: "a.parquet".to_owned(), kind: FileKind::Table, batch }
        };
        let field_ids = FieldIds::default();
        for lens in [[1, 2, 3], [10_000, 2, 3], [1, 10_000, 3], [1, 2, 10_000]] {
            let (_, concurrent) =
                encode_concurrently(&field_ids, |emit| Ok(lens.map(rows).map(emit))).unwrap();
            let sequential = encode(lens.map(rows), &field_ids).unwrap();
            assert!(concurrent.finish().unwrap() == sequential.finish().unwrap(), "{lens:?}");
        }
    }
}
