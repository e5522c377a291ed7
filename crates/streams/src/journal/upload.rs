//! Uploads the changes of one replication round (a `Capture`): first the *parts* (objects with bytes of data files),
//! and then the journal entry that refers to them.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Mutex;

use host::locked;

use crate::error::Error;
use crate::journal::capture::{Capture, PendingRange};
use crate::journal::entry_writer::EntryWriter;
use crate::journal::image::{Edit, Extent, ObjectId};
use crate::journal::object::{EXTENT_BYTES_MAX, ObjectBuilder, ObjectName, Sharing};
use crate::journal::{JournalContext, local};
use crate::threads::parallel_map;

/// From this size on, the new bytes of a log data file are uploaded as objects of their own. A checkpoint need not
/// rewrite such objects, unlike those that hold bytes of several files.
const DEDICATED_BYTES_MIN: u64 = 4 << 20;

/// The size limit for the log bytes in a journal object that holds ranges of several data files.
const SHARED_BYTES_MAX: u64 = 8 << 20;

/// Parts (objects) with bytes of a single data file that are in the bucket, but in no entry yet. The retry of a failed
/// round reuses them, so that the upload of a large log makes progress although requests fail.
pub(super) type UploadedParts = Mutex<HashMap<RangeKey, Extent>>;

/// Identifies a byte range of a data file across rounds.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct RangeKey {
    file_head: Vec<u8>,
    bytes: Range<u64>,
}

/// The assignment of a round's new byte ranges to journal objects. The ranges of each data file stay in order.
#[derive(Debug, Default)]
struct UploadPlan {
    /// Large byte ranges of log data files, each of which is uploaded as an object of its own.
    dedicated: Vec<PendingRange>,
    /// Batches of small byte ranges of log data files. Each batch is uploaded as one object.
    batches: Vec<Vec<PendingRange>>,
    /// The log data that is left over after the round has uploaded its other objects. It is stored inside the journal
    /// entry, which saves a request.
    inline: Vec<PendingRange>,
}

impl UploadPlan {
    fn new(ranges: Vec<PendingRange>, concurrency: usize) -> UploadPlan {
        let mut plan = UploadPlan::default();
        let mut inline_bytes = 0;
        for range in ranges {
            if range.size() >= DEDICATED_BYTES_MIN {
                plan.dedicated.extend(split_evenly(&range, concurrency));
                continue;
            }
            if inline_bytes + range.size() > SHARED_BYTES_MAX {
                plan.batches.push(std::mem::take(&mut plan.inline));
                inline_bytes = 0;
            }
            inline_bytes += range.size();
            plan.inline.push(range);
        }
        plan
    }

    fn small_ranges(&self) -> impl Iterator<Item = &PendingRange> {
        self.batches.iter().flatten().chain(&self.inline)
    }
}

/// Splits a large range, because parallel uploads finish sooner than a single long one. The pieces are equal, so that
/// no short remainder costs another round trip.
fn split_evenly(range: &PendingRange, concurrency: usize) -> Vec<PendingRange> {
    let Range { start, end } = range.bytes;
    let pieces = (range.size() / DEDICATED_BYTES_MIN).min(concurrency.max(1) as u64);
    let piece_len = range.size().div_ceil(pieces).min(EXTENT_BYTES_MAX);
    (start..end)
        .step_by(usize::try_from(piece_len).unwrap_or(usize::MAX))
        .map(|offset| PendingRange { bytes: offset..end.min(offset + piece_len), ..range.clone() })
        .collect()
}

/// Uploads `capture`, the changes of one replication round, as the next journal entry. Returns the number of bytes that
/// went into objects that several data files share.
pub(super) fn upload(
    shared: &JournalContext,
    writer: &Mutex<EntryWriter>,
    capture: &mut Capture,
    uploaded: &UploadedParts,
) -> Result<u64, Error> {
    let concurrency = shared.store.large_concurrency;
    let plan = UploadPlan::new(std::mem::take(&mut capture.ranges), concurrency);
    let shared_bytes = plan.small_ranges().map(PendingRange::size).sum();

    // The memory budget allows `concurrency` uploads of the maximum size, so smaller uploads can use more threads.
    let longest = plan.dedicated.iter().map(PendingRange::size).max().unwrap_or(1);
    let threads = usize::try_from(concurrency as u64 * EXTENT_BYTES_MAX / longest).unwrap_or(1);
    let dedicated_extents =
        parallel_map(threads, &plan.dedicated, |range| upload_dedicated(shared, writer, range, uploaded))?;
    let batch_extents = parallel_map(concurrency, &plan.batches, |batch| {
        upload_part(shared, writer, batch, Sharing::Shared)
    })?;

    // The `EntryWriter` stays locked until the journal entry is written. Byte ranges stored inside the entry are
    // addressed by the entry's number, so a heartbeat must not take that number meanwhile.
    let mut writer = locked(writer);
    writer.flush_pending()?;
    let (builder, inline_extents) =
        read_ranges(shared, &plan.inline, writer.object_id(ObjectId::ENTRY_PART), Sharing::Shared)?;

    // `ranges` and `extents` (their locations in the bucket) pair up, because both follow the order of `UploadPlan`:
    // `dedicated`, `batches`, `inline`.
    let ranges = plan.dedicated.iter().chain(plan.small_ranges());
    let extents = dedicated_extents.into_iter().chain(batch_extents).flatten().chain(inline_extents);
    for (range, extent) in ranges.zip(extents) {
        if let Some(Edit::Log { grown, .. }) = capture.edits.get_mut(range.edit_index)
            && let Some(file) = grown.get_mut(&range.file_number)
        {
            file.extents.push(extent);
        }
    }
    locked(uploaded).clear();
    writer.write(builder, std::mem::take(&mut capture.edits))?;
    Ok(shared_bytes)
}

/// Uploads a large byte range of a data file as an object of its own, unless a failed replication round has done so
/// already.
fn upload_dedicated(
    shared: &JournalContext,
    writer: &Mutex<EntryWriter>,
    range: &PendingRange,
    uploaded: &UploadedParts,
) -> Result<Vec<Extent>, Error> {
    let key = RangeKey { file_head: range.file.head.0.clone(), bytes: range.bytes.clone() };
    if let Some(extent) = locked(uploaded).get(&key) {
        return Ok(vec![*extent]);
    }
    let extents = upload_part(shared, writer, std::slice::from_ref(range), Sharing::Dedicated)?;
    if let Some(extent) = extents.first() {
        locked(uploaded).insert(key, *extent);
    }
    Ok(extents)
}

/// Uploads byte ranges of data files as one object, after a heartbeat if one is due. Returns each range's location in
/// the bucket.
fn upload_part(
    shared: &JournalContext,
    writer: &Mutex<EntryWriter>,
    ranges: &[PendingRange],
    sharing: Sharing,
) -> Result<Vec<Extent>, Error> {
    let id = {
        let mut writer = locked(writer);
        writer.heartbeat();
        writer.object_id(shared.next_part())
    };
    let (builder, extents) = read_ranges(shared, ranges, id, sharing)?;
    shared.store.put(ObjectName::Part(id), &builder.finish(&()))?;
    Ok(extents)
}

/// Reads byte ranges of data files into a new journal object in memory. Also returns each range's location in that
/// object.
fn read_ranges(
    shared: &JournalContext,
    ranges: &[PendingRange],
    id: ObjectId,
    sharing: Sharing,
) -> Result<(ObjectBuilder, Vec<Extent>), Error> {
    let mut builder = ObjectBuilder::new(ranges.iter().map(PendingRange::size).sum());
    let mut extents = Vec::new();
    for range in ranges {
        let file = local::open_data_file(shared.dir.disk(), &range.folder, &range.file)?;
        let read_into = |buffer: &mut [u8]| Ok(file.read_exact_at(buffer, range.bytes.start)?);
        extents.push(builder.add_extent(id, sharing, range.size(), read_into)?);
    }
    Ok((builder, extents))
}
