//! `Mapped`: the read-only memory map behind [`Map`](crate::Map).

use std::io;
use std::os::fd::AsRawFd;

use memmap2::{Mmap, MmapOptions, UncheckedAdvice};

/// A shared, read-only memory map of a file.
#[derive(Debug)]
pub(crate) struct Mapped(Mmap);

impl Mapped {
    pub(crate) fn new(file: &impl AsRawFd, len: u64) -> io::Result<Mapped> {
        let len = usize::try_from(len).map_err(|_| io::Error::from(io::ErrorKind::FileTooLarge))?;
        // SAFETY: the bytes may change under the map when the log's writer reuses a file, so they are never
        // lent. `copy_at` is the only access. It copies plain bytes, of which every pattern is valid, and
        // callers trust them only after they have verified a checksum. `Map` tells its users not to cut the
        // file.
        #[expect(
            unsafe_code,
            reason = "mapping a file is unsafe in every crate; reads by system calls cost six times as much"
        )]
        let map = unsafe { MmapOptions::new().len(len).map(file)? };
        Ok(Mapped(map))
    }

    /// Removes the pages from the process's resident set. They stay in the page cache, where the next read finds them.
    pub(crate) fn release(&self) {
        // SAFETY: the map is shared and only read, so every page that is mapped again has the file's bytes.
        #[expect(unsafe_code, reason = "the same call would discard the changes of a private map")]
        let _stay_mapped = unsafe { self.0.unchecked_advise(UncheckedAdvice::DontNeed) };
    }

    /// Copies the current bytes at `offset`. Returns `None` beyond the mapped length.
    #[inline]
    pub(crate) fn copy_at(&self, buffer: &mut [u8], offset: u64) -> Option<()> {
        let start = usize::try_from(offset).ok()?;
        let end = start.checked_add(buffer.len())?;
        buffer.copy_from_slice(self.0.get(start..end)?);
        Some(())
    }
}
