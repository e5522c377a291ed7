//! Checkpoints: give each data file objects of its own, put a list, and remove all that came before it.
//!
//! That bounds the journal and the time of a take-over, and it is the way by which erased records leave the bucket.

use host::locked;

use crate::error::Error;
use crate::site::journal::image::{DataFile, Extent, Image, Source};
use crate::site::journal::object::{Draft, EXTENT_BYTES_MAX, List, Name};
use crate::site::journal::{Shared, local};
use crate::threads::map_in;

/// `list` has the image after its entry. Later entries are put meanwhile.
pub(super) fn make(shared: &Shared, mut list: List) -> Result<(), Error> {
    let loose = list.image.data_files().filter(|(.., file)| file.settled() < file.extents.len());
    let loose: Vec<_> =
        loose.map(|(folder, number, file)| (folder.to_owned(), number, file.clone())).collect();
    let is_small = loose
        .iter()
        .all(|(.., file)| file.placed().skip(file.settled()).map(|(_, one)| one.len).sum::<u64>() < 2 << 20);
    let threads = if is_small { shared.shelf.small } else { shared.shelf.large };
    let joined = map_in(threads, &loose, |(folder, _, file)| join(shared, &list, folder, file))?;
    let replace_in = |image: &mut Image| {
        for ((folder, number, file), extents) in loose.iter().zip(&joined) {
            image.replace_extents((folder, *number), &file.extents, extents);
        }
    };
    replace_in(&mut list.image);
    shared.shelf.put(Name::List(list.claim, list.number), &Draft::new(0).finish(&list))?;
    // A successor that has not seen this list needs the objects before it.
    shared.expect_own()?;
    {
        let mut image = locked(&shared.image);
        // So does one that reads a farewell, which has the image as it was before this step.
        shared.marks.expect_going_on()?;
        replace_in(&mut image);
    }
    shared.shelf.sweep(&list)
}

/// Returns the extents of a file after its last ones were joined.
fn join(shared: &Shared, list: &List, folder: &str, file: &DataFile) -> Result<Vec<Extent>, Error> {
    let (kept, own) = (file.settled(), local::open(shared.dir.disk(), folder, file).ok());
    let (mut extents, mut loose): (Vec<Extent>, _) =
        (file.extents.iter().take(kept).copied().collect(), file.placed().skip(kept).peekable());
    while loose.peek().is_some() {
        let (mut run, mut len) = (Vec::new(), 0);
        while let Some(next) = loose.next_if(|(_, extent)| len == 0 || len + extent.len <= EXTENT_BYTES_MAX) {
            len += next.1.len;
            run.push(next);
        }
        let copy = |mut rest: &mut [u8]| {
            for (at, extent) in run {
                let bytes;
                (bytes, rest) = rest.split_at_mut(usize::try_from(extent.len).unwrap_or(0));
                // The disk may have trimmed the file, or damaged it.
                let is_here = own.as_ref().is_some_and(|own| own.read_exact_at(bytes, at).is_ok());
                if !is_here || crc32fast::hash(bytes) != extent.crc {
                    bytes.copy_from_slice(&shared.shelf.get_extent(extent)?);
                }
            }
            Ok(())
        };
        let (source, mut draft) = (Source(list.claim, list.number, shared.next_part()), Draft::new(len));
        extents.push(draft.add((source, false), len, copy)?);
        shared.shelf.put(Name::Part(source), &draft.finish(&()))?;
    }
    Ok(extents)
}
