//! `Mender`: seals the rows that a table has lost again, as far as its log still has their records.

use std::ops::RangeInclusive;
use std::slice;
use std::sync::Arc;

use chunk_store::{Error, Join, Manifest, ManifestChain, Origin, Store};
use rtrans::{Reader, RecordRef, TransId};

use crate::files::scratch::Scratch;
use crate::files::shaped::{Filling, Shaped, generation, is_pin_under_way, is_torn};
use crate::files::work::Job;
use crate::maintain::appended::Appended;
use crate::maintain::rewrite::rows_in;
use crate::plan::Plan;
use crate::seal::publishing::{Draft, put_files};
use crate::seal::sealing::{set_id_and_path, with_shape};
use crate::shape::Shape;
use crate::values::envelope::Stamp;

/// Mends a table that shapes itself from a log with the same numbers. No sealer of the log may run meanwhile.
#[derive(Debug)]
#[doc(alias("repair"))]
pub struct Mender<'a> {
    plan: &'a Plan,
    log: &'a Reader,
    chain: ManifestChain,
    /// The records that must get no row, in order.
    erased: &'a [u64],
    /// No record up to this one gets a row, because nobody knows which of them were erased.
    doubted_upto: u64,
    scratch: Scratch,
}

/// The rows of a new chunk, in their order.
enum Piece<'c> {
    Whole(&'c Manifest),
    FromLog(RangeInclusive<u64>),
}

impl<'a> Mender<'a> {
    /// Reads the store. `None` if its manifests cannot be read, if a pin is not finished, or if the log does not continue
    /// the table with the same numbers.
    ///
    /// # Errors
    /// Those of the store and the log.
    pub fn open(plan: &'a Plan, log: &'a Reader, store: &Store) -> Result<Option<Mender<'a>>, Error> {
        let mut chain = ManifestChain::of(store);
        let joined = chain.refresh_whole().and_then(|()| {
            let mut origin = Origin::default();
            let joined = origin.join(&mut chain, log)?;
            origin.expect_whole().map(|()| joined)
        });
        let next = TransId::after(chain.head().and_then(|head| TransId::new(head.last_transid)));
        let is_fit = match joined {
            Err(Error::Damaged { .. } | Error::Halted(_)) => false,
            joined => joined? == Join::At(next) && !is_pin_under_way(&chain) && !is_torn(&chain),
        };
        Ok(is_fit.then_some(Mender {
            plan,
            log,
            chain,
            erased: &[],
            doubted_upto: 0,
            scratch: Scratch::default(),
        }))
    }

    /// Takes its memory from this room.
    #[must_use]
    pub fn with_scratch(self, scratch: &Scratch) -> Mender<'a> {
        Mender { scratch: scratch.clone(), ..self }
    }

    /// Leaves out these records, which are in order, and all records up to `doubted_upto`.
    #[must_use]
    pub fn without(self, erased: &'a [u64], doubted_upto: u64) -> Mender<'a> {
        Mender { erased, doubted_upto, ..self }
    }

    /// Returns how many rows of a lost chunk the log can make again.
    ///
    /// # Errors
    /// Those of the log.
    pub fn rows_for(&self, chunk: &Manifest) -> Result<u64, Error> {
        let rows = self.count(chunk.first_transid..=chunk.last_transid)?;
        // More rows than the chunk had would bring back one that has expired or was erased.
        Ok(if rows <= rows_in([chunk]) { rows } else { 0 })
    }

    /// Seals a lost chunk again, and returns how many rows it has now. With 0, it is as lost as before. Mend chunks in their
    /// order, because one whose shape is lost too may need that of the one before.
    ///
    /// # Errors
    /// Those of the store and the log. The call can be repeated.
    pub fn mend(&mut self, chunk: &Manifest) -> Result<u64, Error> {
        let rows = self.rows_for(chunk)?;
        let pieces = [Piece::FromLog(chunk.first_transid..=chunk.last_transid)];
        Ok(if rows > 0 && self.replace(slice::from_ref(chunk), &pieces)? { rows } else { 0 })
    }

    /// Seals the records again that lie between two chunks, because their manifests were lost. A chunk can only take the
    /// place of others, so the new one has the rows of both neighbours too. Returns how many rows have come back.
    ///
    /// # Errors
    /// Those of the store and the log. The call can be repeated.
    pub fn fill_gaps(&mut self) -> Result<u64, Error> {
        let mut from = 0;
        let mut rows = 0;
        while let Some(before) = self.chain.live_from(from, 0).cloned()
            && let Some(after) = self.chain.live_from(before.last_transid + 1, 0).cloned()
        {
            from = after.first_transid;
            let gap = before.last_transid + 1..=after.first_transid - 1;
            let count = self.count(gap.clone())?;
            let pieces = [Piece::Whole(&before), Piece::FromLog(gap), Piece::Whole(&after)];
            if count > 0 && self.replace(&[before.clone(), after.clone()], &pieces)? {
                rows += count;
            }
        }
        Ok(rows)
    }

    fn count(&self, ids: RangeInclusive<u64>) -> Result<u64, Error> {
        let mut count = 0;
        self.each_record(ids, &mut |_| {
            count += 1;
            Ok(())
        })?;
        Ok(count)
    }

    /// Calls a function with each of these records that may get a row, and that the log can read.
    fn each_record(
        &self,
        ids: RangeInclusive<u64>,
        each: &mut dyn FnMut(RecordRef<'_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let first =
            TransId::after(TransId::new(self.doubted_upto.max(ids.start() - 1))).max(self.log.first_id());
        let Some(last) = TransId::new(*ids.end()).filter(|last| first <= *last) else { return Ok(()) };
        for batch in self.log.batches(first..=last).in_passing() {
            let batch = match batch {
                Err(rtrans::Error::Corrupt(_)) => continue,
                batch => batch?,
            };
            let mut kept =
                batch.records().filter(|record| self.erased.binary_search(&record.id.get()).is_err());
            kept.try_for_each(&mut *each)?;
        }
        Ok(())
    }

    /// Publishes the rows of some pieces in the place of a run of chunks. Returns false if they do not fit the shape.
    fn replace(&mut self, run: &[Manifest], pieces: &[Piece<'_>]) -> Result<bool, Error> {
        let (Some(first), Some(last)) = (run.first(), run.last()) else { return Ok(false) };
        let Some((mut shaped, is_final)) = self.shape_for(last)? else { return Ok(false) };
        if !is_final {
            // The lost chunks may have been the only ones that knew of a drop, or of its end.
            Arc::make_mut(&mut shaped.shape).follow_drops(
                &self.plan.pins(),
                &self.plan.past_drops(),
                first.first_transid - 1,
            );
        }
        let job = (&self.scratch, Job::Mend(first.first_transid));
        let ((front, rows), mut after, ()) =
            shaped.encode(job, |filling| pieces.iter().try_for_each(|piece| self.add(piece, filling)))?;
        if !is_final && !self.erased.is_empty() {
            Arc::make_mut(&mut after.shape).take_offsets_of(&self.count_offsets(
                &shaped.shape,
                first,
                last,
            )?);
        }
        // A new column would get a field id that a later chunk has given to another.
        if is_final && after.shape.file_schema() != shaped.shape.file_schema() {
            return Ok(false);
        }
        let mut manifest =
            Manifest { first_block: first.first_block, first_transid: first.first_transid, ..last.clone() };
        let files = with_shape(&mut manifest, &front, rows, if is_final { &shaped } else { &after });
        set_id_and_path(self.plan, &mut manifest, 0)?;
        if manifest.chunk == last.chunk {
            // These are the very bytes that were lost, so they take their old names.
            let store = self.chain.store();
            put_files(store, last, &files, &front)?;
            return store.verify(last).map(|()| true);
        }
        let summary = Appended::default().of_merge(&self.chain, run)?;
        Ok(Draft::new(manifest, files, summary)
            .with_front(front)
            .replace(self.plan, &mut self.chain, run)?
            .is_some())
    }

    /// Advances the partition offsets of an earlier shape past the chunks from `first` to `last`. Erased records get no
    /// row, but their offsets must not be used again. Chunks without any row are not repaired, so they count here too.
    fn count_offsets(&self, earlier: &Shape, first: &Manifest, last: &Manifest) -> Result<Shape, Error> {
        let mut shape = earlier.clone();
        let before = self
            .chain
            .live()
            .into_iter()
            .rfind(|chunk| chunk.last_transid < first.first_transid && rows_in([*chunk]) > 0);
        let start = TransId::after(before.and_then(|chunk| TransId::new(chunk.last_transid)))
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

    fn add(&self, piece: &Piece<'_>, filling: &mut Filling<'_, '_>) -> Result<(), Error> {
        let chunk = match piece {
            Piece::FromLog(ids) => return self.each_record(ids.clone(), &mut |record| filling.add(record)),
            Piece::Whole(chunk) => chunk,
        };
        let Some(own) = Shaped::of(self.chain.store(), chunk)? else { return Ok(()) };
        filling.add_chunk(self.chain.store(), chunk, &own)
    }

    /// Returns the shape to make a chunk's rows with, and whether that is the shape after these rows.
    ///
    /// A merge gives rows the columns of its last chunk, so no chunk may have a later shape than one that follows it. The
    /// first shape from this chunk on keeps that order. If all of these are lost, the shape grows again as it did before.
    fn shape_for(&self, chunk: &Manifest) -> Result<Option<(Shaped, bool)>, Error> {
        let live = self.chain.live();
        let (earlier, later) =
            live.split_at(live.partition_point(|own| own.last_transid < chunk.first_transid));
        let with_order =
            later.iter().map(|own| (own, true)).chain(earlier.iter().rev().map(|own| (own, false)));
        for (own, is_final) in with_order {
            match Shaped::of(self.chain.store(), own) {
                Err(Error::Damaged { .. }) => {}
                read => return Ok(read?.map(|shaped| (shaped, is_final))),
            }
        }
        let table = self.plan.auto_table();
        let shape = Arc::new(self.plan.first_shape());
        let new = table.zip(generation(chunk));
        Ok(new.map(|(table, generation)| (Shaped { file: table.file.clone(), generation, shape }, false)))
    }
}
