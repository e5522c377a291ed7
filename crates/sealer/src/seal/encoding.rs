//! `ChunkEncoder`: encodes the rows of a plan's tables as the Parquet files of one chunk.

use std::collections::BTreeMap;
use std::sync::mpsc::sync_channel;
use std::{mem, panic, thread};

use bytes::Bytes;
use chunk_store::{Error, FileEntry, FileKind};

use crate::files::field_ids::FieldIds;
use crate::files::front::Front;
use crate::files::parquet_file::Encoder;
use crate::rows::tables::Filled;

/// The length of the encoder thread's queue: two batches, so that a short delay on one side does not stall the other.
const BATCHES_AHEAD: usize = 2;

/// Rows that take less memory than this are encoded in about the time that starting a thread takes.
const THREAD_BYTES_MIN: usize = 64 << 10;

/// The files of one chunk while they are encoded.
#[derive(Default)]
pub(crate) struct Encoding {
    files: BTreeMap<String, (FileKind, Encoder)>,
}

/// The names and bytes of files, in the order in which they are written.
pub(crate) type Files = Vec<(String, Bytes)>;

impl Encoding {
    /// Adds rows to their file, whose columns get their Parquet field ids from `field_ids`.
    pub(crate) fn add(&mut self, rows: &Filled, field_ids: &FieldIds) -> Result<(), Error> {
        let (_, encoder) = self.files.entry(rows.file.clone()).or_insert_with(|| {
            let schema = field_ids.number(&rows.file, rows.batch.schema_ref());
            (rows.kind, Encoder::new(&rows.file, schema))
        });
        encoder.add(&rows.batch)
    }

    /// Returns the files and their entries for a manifest. `blocks.parquet` is the last file, because in
    /// SQD's layout it shows that the chunk is complete.
    pub(crate) fn finish(self) -> Result<(Files, BTreeMap<String, FileEntry>), Error> {
        let mut files = Vec::new();
        let mut entries = BTreeMap::new();
        for (name, (kind, encoder)) in self.files {
            let (bytes, rows) = encoder.finish()?;
            entries.insert(name.clone(), Front::default().entry(&bytes, kind, rows));
            files.push((name, bytes));
        }
        files.sort_by_key(|(name, _)| (name == "blocks.parquet", name.clone()));
        Ok((files, entries))
    }
}

/// Encodes the rows that `fill` emits. Once they reach [`THREAD_BYTES_MIN`], a second thread encodes them while
/// `fill` continues.
pub(super) fn encode_beside<T>(
    field_ids: &FieldIds,
    fill: impl FnOnce(&mut dyn FnMut(Filled)) -> Result<T, Error>,
) -> Result<(T, Encoding), Error> {
    thread::scope(|scope| {
        let mut first = Vec::new();
        let mut bytes = 0;
        let mut second_thread = None;
        let filled = fill(&mut |rows| {
            bytes += rows.batch.get_array_memory_size();
            if bytes < THREAD_BYTES_MIN {
                return first.push(rows);
            }
            let (sender, _) = second_thread.get_or_insert_with(|| {
                let (sender, receiver) = sync_channel(BATCHES_AHEAD);
                let all = mem::take(&mut first).into_iter().chain(receiver);
                let thread = thread::Builder::new().name("sealer-encode".to_owned());
                (sender, thread.spawn_scoped(scope, || encode(all, field_ids)))
            });
            // Sending fails only if the encoder has failed. Its error is returned below.
            drop(sender.send(rows));
        });

        let Some((sender, thread)) = second_thread else { return Ok((filled?, encode(first, field_ids)?)) };
        drop(sender);
        let what = |error| format!("starting a thread: {error}");
        let thread = thread.map_err(|error| Error::Store { what: what(error), is_transient: true })?;
        let encoding = thread.join().unwrap_or_else(|panicked| panic::resume_unwind(panicked));
        Ok((filled?, encoding?))
    })
}

fn encode(all: impl IntoIterator<Item = Filled>, field_ids: &FieldIds) -> Result<Encoding, Error> {
    let mut encoding = Encoding::default();
    all.into_iter().try_for_each(|rows| encoding.add(&rows, field_ids))?;
    Ok(encoding)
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
            Filled { file: "a.parquet".to_owned(), kind: FileKind::Table, batch }
        };
        let field_ids = FieldIds::default();
        for lens in [[1, 2, 3], [10_000, 2, 3], [1, 10_000, 3], [1, 2, 10_000]] {
            let (_, beside) =
                encode_beside(&field_ids, |hand_over| Ok(lens.map(rows).map(hand_over))).unwrap();
            let alone = encode(lens.map(rows), &field_ids).unwrap();
            assert!(beside.finish().unwrap() == alone.finish().unwrap(), "{lens:?}");
        }
    }
}
