//! Puts a capture into the bucket: long ranges as parts of their own, and then the entry that names them.

use std::collections::HashMap;
use std::sync::Mutex;

use host::locked;

use crate::error::Error;
use crate::site::journal::capture::{Capture, Wanted};
use crate::site::journal::image::{Edit, Extent, Source};
use crate::site::journal::object::{Draft, EXTENT_BYTES_MAX, Name};
use crate::site::journal::pen::Pen;
use crate::site::journal::{Shared, local};
use crate::threads::map_in;

/// A range of so many bytes gets an object of its own, which no checkpoint has to copy.
const ALONE_BYTES_MIN: u64 = 4 << 20;

/// The most bytes of data files in an object that several files share.
const SHARED_BYTES_MAX: u64 = 8 << 20;

/// The long ranges that are in the bucket, and in no entry yet. A large log thus gets there although requests fail.
pub(super) type Uploaded = Mutex<HashMap<(Vec<u8>, u64, u64), Extent>>;

/// Returns how many bytes it has put into objects that several files share.
pub(super) fn upload(
    shared: &Shared,
    pen: &Mutex<Pen>,
    capture: &mut Capture,
    uploaded: &Uploaded,
) -> Result<u64, Error> {
    let (mut alone, mut packs, mut filled) = (Vec::new(), vec![Vec::new()], 0);
    for range in std::mem::take(&mut capture.ranges) {
        let (start, end) = (range.bytes.start, range.bytes.end);
        if end - start >= ALONE_BYTES_MIN {
            // Several short puts at a time end sooner than a long one. A short rest would take a turn of its own.
            let puts = ((end - start) / ALONE_BYTES_MIN).min(shared.shelf.large.max(1) as u64);
            let len = (end - start).div_ceil(puts).min(EXTENT_BYTES_MAX);
            let starts = (start..end).step_by(usize::try_from(len).unwrap_or(usize::MAX));
            alone.extend(starts.map(|at| Wanted { bytes: at..end.min(at + len), ..range.clone() }));
            continue;
        }
        if filled + end - start > SHARED_BYTES_MAX {
            packs.push(Vec::new());
            filled = 0;
        }
        filled += end - start;
        packs.last_mut().into_iter().for_each(|pack| pack.push(range.clone()));
    }
    let shared_bytes = packs.iter().flatten().map(|range| range.bytes.end - range.bytes.start).sum();
    let last = packs.pop().unwrap_or_default();
    let put = |ranges: &[Wanted], is_shared| {
        let source = {
            let mut pen = locked(pen);
            pen.pulse();
            pen.source(shared.next_part())
        };
        let (draft, extents) = read(shared, ranges, (source, is_shared))?;
        shared.shelf.put(Name::Part(source), &draft.finish(&())).map(|()| extents)
    };
    // Each turn of puts waits for the bucket, so as many go at a time as fit into the memory of the longest objects.
    let longest = alone.iter().map(|range| range.bytes.end - range.bytes.start).max().unwrap_or(1);
    let threads = usize::try_from(shared.shelf.large as u64 * EXTENT_BYTES_MAX / longest).unwrap_or(1);
    let of_alone = map_in(threads, &alone, |range| {
        let key = (range.file.head.0.clone(), range.bytes.start, range.bytes.end);
        if let Some(known) = locked(uploaded).get(&key) {
            return Ok(vec![*known]);
        }
        let extents = put(std::slice::from_ref(range), false)?;
        locked(uploaded).extend(extents.first().map(|extent| (key, *extent)));
        Ok(extents)
    })?;
    let of_packs = map_in(shared.shelf.large, &packs, |pack| put(pack, true))?;
    let mut pen = locked(pen);
    pen.settle()?;
    let (draft, of_last) = read(shared, &last, (pen.source(0), true))?;
    let ranges = alone.iter().chain(packs.iter().flatten()).chain(&last);
    for (range, extent) in ranges.zip(of_alone.into_iter().chain(of_packs).flatten().chain(of_last)) {
        if let Some(Edit::Log { grown, .. }) = capture.edits.get_mut(range.edit) {
            grown.get_mut(&range.number).into_iter().for_each(|file| file.extents.push(extent));
        }
    }
    locked(uploaded).clear();
    pen.put(draft, std::mem::take(&mut capture.edits)).map(|()| shared_bytes)
}

fn read(shared: &Shared, ranges: &[Wanted], source: (Source, bool)) -> Result<(Draft, Vec<Extent>), Error> {
    let mut draft = Draft::new(ranges.iter().map(|range| range.bytes.end - range.bytes.start).sum());
    let add = |Wanted { folder, file, bytes, .. }: &Wanted| {
        let opened = local::open(shared.dir.disk(), folder, file)?;
        draft.add(source, bytes.end - bytes.start, |into| Ok(opened.read_exact_at(into, bytes.start)?))
    };
    let extents = ranges.iter().map(add).collect::<Result<_, _>>()?;
    Ok((draft, extents))
}
