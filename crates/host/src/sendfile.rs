//! Sends parts of files to sockets without a copy, through code that knows only slices of bytes.
//!
//! A [`Sendable`] is a file as a slice. [`send_file`] recognises any part of that slice by its address, and has
//! the system send the file instead. Code that does not use it gets the same bytes, only more slowly.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::os::fd::AsFd;
use std::sync::{Arc, PoisonError, RwLock};

use memmap2::{Mmap, MmapOptions};
use rustix::io::Errno;
use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg};

use crate::file::File;
use crate::media::Content;

/// The system allows 65,530 maps, and the allocator needs them too.
const MAPS_MAX: usize = 4096;

/// The mapped files and their lengths, by the addresses of their first bytes.
static MAPS: RwLock<BTreeMap<usize, (usize, File)>> = RwLock::new(BTreeMap::new());

/// The bytes of a file, from [`File::sendable`].
///
/// Pass them to the system only. If the file was cut or its device fails, a system call returns an error, but a
/// process that reads the bytes itself is ended.
#[derive(Debug)]
pub struct Sendable(Mmap);

impl File {
    /// Maps the first `len` bytes, which must not change. Returns `None` if the disk is simulated, or if no
    /// more files can be mapped.
    pub fn sendable(&self, len: u64) -> Option<Sendable> {
        let (file, len) = (self.content.fd()?, usize::try_from(len).ok()?);
        // SAFETY: the caller does not change the bytes. Another program may, but only the system reads them.
        #[expect(unsafe_code, reason = "mapping a file is unsafe in every crate")]
        let map = unsafe { MmapOptions::new().len(len).map(&file) }.ok()?;
        let mut maps = MAPS.write().unwrap_or_else(PoisonError::into_inner);
        if maps.len() >= MAPS_MAX {
            return None;
        }
        maps.insert(map.as_ptr().addr(), (len, self.clone()));
        Some(Sendable(map))
    }
}

impl AsRef<[u8]> for Sendable {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Sendable {
    /// The entry goes before the map, so that its address never stands for other memory.
    fn drop(&mut self) {
        let _closed_later =
            MAPS.write().unwrap_or_else(PoisonError::into_inner).remove(&self.0.as_ptr().addr());
    }
}

/// Returns true if these bytes are a part of a [`Sendable`].
pub fn is_sendable(bytes: &[u8]) -> bool {
    place_of(bytes).is_some()
}

/// Sends the first of these bytes, which are a part of a [`Sendable`]. Returns how many were sent.
pub fn send_file(socket: impl AsFd, bytes: &[u8]) -> io::Result<usize> {
    let (content, mut offset) = place_of(bytes).ok_or(io::ErrorKind::InvalidInput)?;
    let file = content.fd().ok_or(io::ErrorKind::InvalidInput)?;
    match rustix::fs::sendfile(&socket, file, Some(&mut offset), bytes.len()) {
        // The file system cannot do it.
        Err(Errno::INVAL | Errno::NOSYS) => Ok(rustix::io::write(socket, bytes)?),
        sent => Ok(sent?),
    }
}

/// Sends the first of these bytes, which are in memory. Returns how many were sent. This takes less time than a
/// `writev`, which passes through the kernel's checks for files.
///
/// Bytes before a file do not wait for it with `MSG_MORE`, because the file then takes a fifth longer.
pub fn send_parts(socket: impl AsFd, parts: &[IoSlice<'_>]) -> io::Result<usize> {
    Ok(sendmsg(socket, parts, &mut SendAncillaryBuffer::default(), SendFlags::NOSIGNAL)?)
}

/// Returns the file in which these bytes are, and their offset.
fn place_of(bytes: &[u8]) -> Option<(Arc<dyn Content>, u64)> {
    let maps = MAPS.read().unwrap_or_else(PoisonError::into_inner);
    let (first, (len, file)) = maps.range(..=bytes.as_ptr().addr()).next_back()?;
    let offset = bytes.as_ptr().addr() - first;
    (offset < *len).then(|| (Arc::clone(&file.content), offset as u64))
}
