//! `TableRepair`: repairs a table by rebuilding lost chunks from the records that are still in its log.
//!
//! A chunk is *lost* if its manifest exists, but one of its files is missing or corrupt. If the manifest itself is
//! missing, the chunk leaves a *gap* between its neighbours. A repair must never bring back rows that were erased or
//! have expired.

use std::ops::RangeInclusive;
use std::slice;
use std::sync::Arc;

use chunk_store::{Error, Join, Manifest, ManifestChain, Origin, Store};
use rtrans::{Reader, RecordRef, TransId};

use crate::files::parquet_file::EncodedFile;
use crate::files::scratch::Scratch;
use crate::files::stored_shape::{FileBuilder, StoredShape, generation, is_pin_under_way, is_torn};
use crate::files::work::Job;
use crate::inference::Shape;
use crate::maintain::append_times::AppendTimes;
use crate::maintain::rewrite::rows_in;
use crate::plan::Plan;
use crate::seal::chunk_builder::{add_inferred_files, set_id_and_path};
use crate::seal::publishing::{Draft, put_files};
use crate::values::envelope::Stamp;

/// Repairs a table with an inferred schema from a log whose ids equal the table's record numbers. No sealer of the
/// log may run meanwhile.
#[derive(Debug)]
pub struct TableRepair<'a> {
    plan: &'a Plan,
    log: &'a Reader,
    chain: ManifestChain,
    /// The erased records, sorted. They must get no row.
    erased: &'a [u64],
    /// No record up to this one gets a row, because it is unknown which of them were erased.
    doubted_upto: u64,
    scratch: Scratch,
}

/// Where a range of the new chunk's rows comes from.
enum RowSource<'c> {
    Chunk(&'c Manifest),
    Log(RangeInclusive<u64>),
}

/// The schema with which a chunk is rebuilt.
struct RepairSchema {
    stored_shape: StoredShape,
    /// Whether the schema already covers the chunk's rows. Otherwise inference extends it.
    covers_rows: bool,
}

impl<'a> TableRepair<'a> {
    /// Reads the store. `None` if its manifests cannot be read, if a pin is unfinished, or if the log does not continue
    /// the table with ids that equal its record numbers.
    ///
    /// # Errors
    /// Those of the store and the log.
    pub fn open(plan: &'a Plan, log: &'a Reader, store: &Store) -> Result<Option<TableRepair<'a>>, Error> {
        let mut chain = ManifestChain::of(store);
        let join_result = chain.refresh_whole().and_then(|()| {
            let mut origin = Origin::default();
            let joined = origin.join(&mut chain, log)?;
            origin.ensure_complete().map(|()| joined)
        });

        let first_unsealed = TransId::after(chain.head().and_then(|head| TransId::new(head.last_transid)));
        let is_repairable = match join_result {
            Err(Error::Damaged { .. } | Error::Halted(_)) => false,
            result => result? == Join::At(first_unsealed) && !is_pin_under_way(&chain) && !is_torn(&chain),
        };

        Ok(is_repairable.then_some(TableRepair {
            plan,
            log,
            chain,
            erased: &[],
            doubted_upto: 0,
            scratch: Scratch::default(),
        }))
    }

    /// Reserves memory from `scratch`.
    #[must_use]
    pub fn with_scratch(self, scratch: &Scratch) -> TableRepair<'a> {
        TableRepair { scratch: scratch.clone(), ..self }
    }

    /// Excludes the `erased` records, which must be sorted. Also excludes all records up to `doubted_upto`, for which
    /// it is unknown whether they were erased.
    #[must_use]
    pub fn without(self, erased: &'a [u64], doubted_upto: u64) -> TableRepair<'a> {
        TableRepair { erased, doubted_upto, ..self }
    }

    /// Returns how many rows of a lost chunk can be rebuilt from the log.
    ///
    /// # Errors
    /// Those of the log.
    pub fn rows_for(&self, chunk: &Manifest) -> Result<u64, Error> {
        let rows = self.count_records(chunk.first_transid..=chunk.last_transid)?;
        // If the log has more records than the chunk had rows, a repair would bring back expired or erased rows.
        Ok(if rows <= rows_in([chunk]) { rows } else { 0 })
    }

    /// Rebuilds a lost chunk, and returns its new number of rows, or 0 if it cannot be repaired. Repair chunks in
    /// order, because a chunk whose schema file is lost too may need the schema of the previous one.
    ///
    /// # Errors
    /// Those of the store and the log. The call can be repeated.
    pub fn rebuild(&mut self, chunk: &Manifest) -> Result<u64, Error> {
        let rows = self.rows_for(chunk)?;
        let sources = [RowSource::Log(chunk.first_transid..=chunk.last_transid)];
        Ok(if rows > 0 && self.replace(slice::from_ref(chunk), &sources)? { rows } else { 0 })
    }

    /// Rebuilds the rows between two chunks, which are missing because their manifests were lost. A chunk can only be
    /// inserted as a replacement, so the new chunk has the rows of both neighbours too. Returns the number of
    /// recovered rows.
    ///
    /// # Errors
    /// Those of the store and the log. The call can be repeated.
    pub fn fill_gaps(&mut self) -> Result<u64, Error> {
        let mut search_start = 0;
        let mut rows = 0;
        while let Some(previous_chunk) = self.chain.live_from(search_start, 0).cloned()
            && let Some(next_chunk) = self.chain.live_from(previous_chunk.last_transid + 1, 0).cloned()
        {
            search_start = next_chunk.first_transid;
            let gap = previous_chunk.last_transid + 1..=next_chunk.first_transid - 1;
            let gap_rows = self.count_records(gap.clone())?;
            let sources =
                [RowSource::Chunk(&previous_chunk), RowSource::Log(gap), RowSource::Chunk(&next_chunk)];
            if gap_rows > 0 && self.replace(&[previous_chunk.clone(), next_chunk.clone()], &sources)? {
                rows += gap_rows;
            }
        }
        Ok(rows)
    }

    fn count_records(&self, ids: RangeInclusive<u64>) -> Result<u64, Error> {
        let mut count = 0;
        self.for_each_record(ids, &mut |_| {
            count += 1;
            Ok(())
        })?;
        Ok(count)
    }

    /// Calls `visit` for every record in `ids` that is readable and not excluded.
    fn for_each_record(
        &self,
        ids: RangeInclusive<u64>,
        visit: &mut dyn FnMut(RecordRef<'_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let first =
            TransId::after(TransId::new(self.doubted_upto.max(ids.start() - 1))).max(self.log.first_id());
        let Some(last) = TransId::new(*ids.end()).filter(|last| first <= *last) else { return Ok(()) };
        for batch in self.log.batches(first..=last).in_passing() {
            let batch = match batch {
                Err(rtrans::Error::Corrupt(_)) => continue,
                batch => batch?,
            };
            let mut kept_records =
                batch.records().filter(|record| self.erased.binary_search(&record.id.get()).is_err());
            kept_records.try_for_each(&mut *visit)?;
        }
        Ok(())
    }

    /// Publishes the rows of `sources` as the replacement of a run of chunks. Returns false if the rows do not fit
    /// the schema, or if another writer came first.
    fn replace(&mut self, run: &[Manifest], sources: &[RowSource<'_>]) -> Result<bool, Error> {
        let (Some(first), Some(last)) = (run.first(), run.last()) else { return Ok(false) };
        let Some(RepairSchema { mut stored_shape, covers_rows }) = self.schema_for(last)? else {
            return Ok(false);
        };
        if !covers_rows {
            // The lost chunks may have been the only ones that recorded a column's type, or the start or the end of a drop.
            let shape = Arc::make_mut(&mut stored_shape.shape);
            let pins = self.plan.pins();
            shape.follow_drops(pins, self.plan.past_drops(), first.first_transid - 1);
            shape.follow_types(pins, first.first_transid - 1);
        }

        let job = Job::Repair(first.first_transid);
        let (EncodedFile { prefix, rest: bytes, rows }, mut extended_schema, ()) =
            stored_shape.encode(&self.scratch, job, |file_builder| {
                sources.iter().try_for_each(|source| self.add(source, file_builder))
            })?;
        if !covers_rows && !self.erased.is_empty() {
            let schema_with_offsets = self.count_offsets(&stored_shape.shape, first, last)?;
            Arc::make_mut(&mut extended_schema.shape).take_offsets_of(&schema_with_offsets);
        }
        // Give up if the rows have added a column: a later chunk may already use its field id for another one.
        if covers_rows && extended_schema.shape.file_schema() != stored_shape.shape.file_schema() {
            return Ok(false);
        }

        let mut manifest =
            Manifest { first_block: first.first_block, first_transid: first.first_transid, ..last.clone() };
        let files = add_inferred_files(
            &mut manifest,
            &prefix,
            bytes,
            rows,
            if covers_rows { &stored_shape } else { &extended_schema },
        );
        set_id_and_path(self.plan, &mut manifest, 0)?;
        if manifest.chunk == last.chunk {
            // The result is byte-identical to the lost chunk, so its files are restored without a new manifest.
            let store = self.chain.store();
            put_files(store, last, &files, &prefix)?;
            return store.verify(last).map(|()| true);
        }

        let summary = AppendTimes::default().merged_summary(&self.chain, run)?;
        Ok(Draft::new(manifest, files, summary)
            .with_prefix(prefix)
            .replace(self.plan, &mut self.chain, run)?
            .is_some())
    }

    /// Returns an earlier schema whose Kafka partition offsets are advanced past the chunks from `first` to `last`.
    /// The offsets are counted in the log, because erased records get no row, but their offsets must not be used
    /// again. The count starts after the last earlier chunk with rows, because chunks without rows are not repaired.
    fn count_offsets(
        &self,
        earlier_schema: &Shape,
        first: &Manifest,
        last: &Manifest,
    ) -> Result<Shape, Error> {
        let mut shape = earlier_schema.clone();
        let previous_chunk = self
            .chain
            .live()
            .into_iter()
            .rfind(|chunk| chunk.last_transid < first.first_transid && rows_in([*chunk]) > 0);
        let start = TransId::after(previous_chunk.and_then(|chunk| TransId::new(chunk.last_transid)))
            .max(self.log.first_id());

        for batch in self.log.batches(start..TransId::after(TransId::new(last.last_transid))).in_passing() {
            let batch = match batch {
                Err(rtrans::Error::Corrupt(_)) => continue,
                batch => batch?,
            };
            for stamp in batch.records().filter_map(|record| Stamp::of(record.type_no, record.bytes)) {
                shape.note_stamp(stamp);
            }
        }
        Ok(shape)
    }

    /// Adds the rows of a source to the new chunk's file.
    fn add(&self, source: &RowSource<'_>, file_builder: &mut FileBuilder<'_, '_>) -> Result<(), Error> {
        let chunk = match source {
            RowSource::Log(ids) => {
                return self.for_each_record(ids.clone(), &mut |record| file_builder.add(record));
            }
            RowSource::Chunk(chunk) => chunk,
        };
        let Some(schema) = StoredShape::of(self.chain.store(), chunk)? else { return Ok(()) };
        file_builder.add_chunk(self.chain.store(), chunk, &schema)
    }

    /// Returns the schema with which to rebuild a chunk.
    ///
    /// A merge uses the schema of its last chunk, so no chunk may have a newer schema than a later chunk. The first
    /// readable schema at or after this chunk keeps that order. If all of those are lost, inference runs again from an
    /// earlier schema.
    fn schema_for(&self, chunk: &Manifest) -> Result<Option<RepairSchema>, Error> {
        let live = self.chain.live();
        let (earlier_chunks, later_chunks) =
            live.split_at(live.partition_point(|candidate| candidate.last_transid < chunk.first_transid));
        let candidates = later_chunks
            .iter()
            .map(|candidate| (candidate, true))
            .chain(earlier_chunks.iter().rev().map(|candidate| (candidate, false)));
        for (candidate, covers_rows) in candidates {
            match StoredShape::of(self.chain.store(), candidate) {
                Err(Error::Damaged { .. }) => {}
                result => return Ok(result?.map(|stored_shape| RepairSchema { stored_shape, covers_rows })),
            }
        }

        // No schema file is left, so inference starts from the plan.
        let Some((table, generation)) = self.plan.auto_table().zip(generation(chunk)) else {
            return Ok(None);
        };
        let stored_shape =
            StoredShape { file: table.file.clone(), generation, shape: Arc::new(self.plan.first_shape()) };
        Ok(Some(RepairSchema { stored_shape, covers_rows: false }))
    }
}
