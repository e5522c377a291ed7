//! `Head`: the unsealed records of a log as finished files. A new record adds a small part, and small parts are
//! merged later, so that a query pays only for what is new.

use std::ops::Range;
use std::sync::Arc;

use chunk_store::{Error, Manifest};
use rtrans::{Place, Reader, TransId};

use crate::files::field_ids::FieldIds;
use crate::files::ranges::ranges_of;
use crate::files::scratch::Scratch;
use crate::files::work::Job;
use crate::iceberg::dataset::PartFiles;
use crate::iceberg::large_integers::wide_columns;
use crate::plan::Plan;
use crate::read::objects::unkept;
use crate::rows::stretches::stretches;
use crate::rows::trial::Misfits;
use crate::rows::walk::Walk;
use crate::seal::resume_point::ResumePoint;
use crate::seal::sealing::{Base, Made, make_from, set_id_and_path, trimmed};

/// The most bytes of records in a part, unless a single batch has more. A part is made in memory, and the one
/// in which a new chunk ends is made again.
const PART_BYTES_MAX: u64 = 16 << 20;

/// A last part with fewer bytes than this is made again with the next records, which costs no more than a new
/// one.
const OPEN_BYTES_MAX: u64 = 16 << 10;

/// What a record counts besides its payload, so that many empty ones fill a part too.
const RECORD_BYTES: u64 = 32;

/// Parts are merged when there are so many of a like size, and none has more than a quarter of their bytes. So
/// each merge makes a record's part four times as large.
const MERGED_MIN: usize = 8;

/// With more parts than the first number, a query waits for a merge of up to so many bytes. With more than the second,
/// it waits for any merge, because then nobody else seems to merge.
const PARTS_MAX: [usize; 2] = [64, 256];
const AT_ONCE_BYTES_MAX: u64 = 1 << 20;

/// What all parts are made with. It changes when the chain of manifests does.
#[derive(Debug)]
pub(crate) struct Ground {
    pub(crate) plan: Arc<Plan>,
    /// With the columns that sealing the records now would add.
    pub(crate) field_ids: FieldIds,
    /// The last sealed chunk.
    pub(crate) sealed: Option<Manifest>,
    pub(crate) top: Option<u64>,
    pub(crate) resume: ResumePoint,
}

/// Records that follow each other, as the files that a chunk of them would have.
#[derive(Debug)]
pub(crate) struct Part {
    pub(crate) files: Arc<PartFiles>,
    pub(crate) first: TransId,
    pub(crate) last: Place,
    bytes: u64,
    /// The walk before its first record. `None` for the first part, which begins after the last chunk.
    walk_before: Option<Walk>,
    pub(crate) walk: Walk,
    pub(crate) misfits: Option<Misfits>,
}

/// The parts in order. They begin after the last sealed record, and have no gaps.
#[derive(Clone, Debug)]
pub(crate) struct Head {
    pub(crate) ground: Arc<Ground>,
    pub(crate) parts: Vec<Arc<Part>>,
    /// Parts from before the last chunk was sealed. They count again when the records before them are made anew,
    /// and end with the walk that they began with.
    earlier: Vec<Arc<Part>>,
}

impl Head {
    /// Returns a head after a chunk. It uses the parts of an earlier head of the same log where it can.
    pub(crate) fn new(ground: Arc<Ground>, before: Option<Head>) -> Head {
        let (parts, mut earlier) = (Vec::new(), Vec::new());
        let is_alike = |old: &Head| {
            let old = &old.ground;
            (old.resume.shift(), &old.field_ids.tables) == (ground.resume.shift(), &ground.field_ids.tables)
                && (old.resume != ground.resume || old.field_ids.shaped == ground.field_ids.shaped)
        };
        if let Some(old) = before.filter(is_alike) {
            if old.ground.resume == ground.resume {
                return Head { ground, ..old };
            }
            earlier = [old.parts, old.earlier].concat();
            earlier.retain(|part| part.first > ground.resume.in_log);
        }
        Head { ground, parts, earlier }
    }

    /// Makes the rest of the part in which a new chunk ends, as the first part after that chunk. Queries can go on with
    /// this head meanwhile. Returns nothing if no part was cut, or if it fails: the next query makes it then.
    pub(crate) fn bridge(self, ground: &Arc<Ground>, log: &Reader, scratch: &Scratch) -> Option<Arc<Part>> {
        let end = self.parts.last()?.last.id;
        let mut newer = Head::new(Arc::clone(ground), Some(self));
        if !newer.parts.is_empty() || newer.next() > end {
            return None;
        }
        newer.grow(log, end, scratch).ok()?;
        newer.parts.into_iter().next()
    }

    /// Takes a [bridge](Head::bridge) to its ground.
    pub(crate) fn begin_with(&mut self, bridge: Arc<Part>) {
        if self.parts.is_empty() {
            self.earlier.retain(|part| part.first > bridge.last.id);
            self.push(bridge);
        }
    }

    /// Returns the first record that is in no part.
    pub(crate) fn next(&self) -> TransId {
        self.parts.last().map_or(self.ground.resume.in_log, |part| part.last.id.next())
    }

    /// Adds one part, with records up to `last` at most.
    pub(crate) fn grow(&mut self, log: &Reader, last: TransId, scratch: &Scratch) -> Result<(), Error> {
        let is_open = |part: &&Arc<Part>| part.bytes < OPEN_BYTES_MAX && part.first >= log.first_id();
        let open = self.parts.last().filter(is_open);
        let (first, walk) = match open {
            Some(open) => (open.first, open.walk_before.clone()),
            None => (self.next(), self.parts.last().map(|part| part.walk.clone())),
        };
        let last =
            self.earlier.first().and_then(|part| part.first.previous()).map_or(last, |end| end.min(last));
        let (last, bytes) = measure(&self.ground.plan, log, first, last)?;
        let part = self.ground.make(log, (first, walk), (last, bytes), scratch)?;
        self.parts.truncate(self.parts.len() - usize::from(open.is_some()));
        self.push(Arc::new(part));
        Ok(())
    }

    /// Adds a part, and the earlier ones if they continue it.
    fn push(&mut self, part: Arc<Part>) {
        let next = self.earlier.first().filter(|next| next.first == part.last.id.next());
        let fits = next.map(|next| next.walk_before.as_ref() == Some(&part.walk));
        self.parts.push(part);
        match fits {
            Some(true) => self.parts.append(&mut self.earlier),
            Some(false) => self.earlier.clear(),
            None => {}
        }
    }

    /// Returns the newest parts that are worth merging.
    pub(crate) fn to_merge(&self) -> Option<Vec<Arc<Part>>> {
        let sizes: Vec<u64> = self.parts.iter().map(|part| part.bytes).collect();
        Some(self.parts.get(run_to_merge(&sizes)?)?.to_vec())
    }

    /// Returns them only if a query would soon have to merge them.
    pub(crate) fn to_merge_if_many(&self) -> Option<Vec<Arc<Part>>> {
        (self.parts.len() > PARTS_MAX[1] / 4 * 3).then(|| self.to_merge())?
    }

    /// Returns those of them that a query should merge itself.
    pub(crate) fn to_merge_at_once(&self) -> Option<Vec<Arc<Part>>> {
        let run = (self.parts.len() > PARTS_MAX[0]).then(|| self.to_merge())??;
        let is_quick = run.iter().map(|part| part.bytes).sum::<u64>() <= AT_ONCE_BYTES_MAX;
        (is_quick || self.parts.len() > PARTS_MAX[1]).then_some(run)
    }

    /// Puts a merged part in the place of those that it was made of, if they are still there.
    pub(crate) fn replace(&mut self, run: &[Arc<Part>], merged: Part) {
        let is_run = |parts: &[Arc<Part>]| parts.iter().zip(run).all(|(one, other)| Arc::ptr_eq(one, other));
        if let Some(start) = self.parts.windows(run.len()).position(is_run) {
            self.parts.splice(start..start + run.len(), [Arc::new(merged)]);
        }
    }
}

impl Ground {
    /// Returns the state after the last chunk.
    pub(crate) fn base(&self) -> Base<'_> {
        Base { head: self.sealed.as_ref(), top: self.top, resume: self.resume }
    }

    /// Makes one part of several, from the records of the log.
    pub(crate) fn merge(
        &self,
        log: &Reader,
        run: &[Arc<Part>],
        scratch: &Scratch,
    ) -> Result<Option<Part>, Error> {
        let Some((first, last)) = run.first().zip(run.last()) else { return Ok(None) };
        let bytes = run.iter().map(|part| part.bytes).sum();
        let merged =
            self.make(log, (first.first, first.walk_before.clone()), (last.last.id, bytes), scratch)?;
        // The next part goes on with this walk.
        Ok(Some(merged).filter(|merged| (&merged.walk, merged.last) == (&last.walk, last.last)))
    }

    fn make(
        &self,
        log: &Reader,
        (first, walk_before): (TransId, Option<Walk>),
        (last, bytes): (TransId, u64),
        scratch: &Scratch,
    ) -> Result<Part, Error> {
        let base = Base { resume: self.resume.moved_to(first), ..self.base() };
        let walk =
            walk_before.clone().map_or_else(|| base.walk_to(&self.plan, log, last).map(Walk::lenient), Ok)?;
        let Made { mut manifest, last, files, trial, walk, front: _memory, .. } =
            make_from(&self.plan, &self.field_ids, log, (&base, walk), last, (scratch, Job::Part))?;
        // In SQD's layout a name has the hash of the last block, which does not change with each record.
        manifest.last_hash = None;
        let top = self.top.unwrap_or(manifest.first_block);
        set_id_and_path(&self.plan, &mut manifest, top)?;
        manifest.path += "-head";
        let wide_columns = ranges_of(&files)?.values().flat_map(|ranges| wide_columns(ranges)).collect();
        // The walk has the shape, and no engine reads it.
        let files = files.into_iter().filter(|(name, _)| name.ends_with(".parquet"));
        let files = files.map(|(name, bytes)| Ok((name, scratch.keep(&bytes)?)));
        let files = files.collect::<std::io::Result<_>>().map_err(|error| unkept(&error))?;
        let files = Arc::new(PartFiles { manifest, files, wide_columns });
        Ok(Part { files, first, last, bytes, walk_before, walk, misfits: trial.misfits })
    }
}

/// Returns the last record of a part that begins with `first`, and the size of the part.
fn measure(plan: &Plan, log: &Reader, first: TransId, last: TransId) -> Result<(TransId, u64), Error> {
    let mut bytes = 0;
    for batch in stretches((plan, log), log.batches(first..=last), last.next()) {
        for record in batch.map_err(|error| trimmed(first, error))?.records() {
            bytes += record.bytes.len() as u64 + RECORD_BYTES;
            if bytes >= PART_BYTES_MAX {
                return Ok((record.id, bytes));
            }
        }
    }
    Ok((last, bytes))
}

/// Returns the run of parts with these sizes that ends last, and is worth merging.
fn run_to_merge(sizes: &[u64]) -> Option<Range<usize>> {
    (MERGED_MIN..=sizes.len()).rev().find_map(|end| {
        let mut all = 0;
        let mut largest = 0;
        let mut found = None;
        for (start, size) in sizes.iter().enumerate().take(end).rev() {
            all += size;
            largest = largest.max(*size);
            if all > PART_BYTES_MAX {
                break;
            }
            if end - start >= MERGED_MIN && 4 * largest <= all {
                found = Some(start..end);
            }
        }
        found
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_parts_stay_few_and_each_byte_is_merged_a_few_times() {
        let (mut sizes, mut merged, mut most) = (Vec::new(), 0, 0);
        let parts = (500 << 20) / OPEN_BYTES_MAX;
        for _ in 0..parts {
            sizes.push(OPEN_BYTES_MAX);
            while let Some(run) = run_to_merge(&sizes) {
                let bytes: u64 = sizes[run.clone()].iter().sum();
                merged += bytes;
                sizes.splice(run, [bytes]);
            }
            most = most.max(sizes.len());
        }
        assert!(most < 160, "{most} parts");
        assert!(merged <= 5 * parts * OPEN_BYTES_MAX, "{merged} bytes were merged");
    }
}
