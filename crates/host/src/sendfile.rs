//! Zero-copy `sendfile` through code that handles only byte slices, such as an HTTP library.
//!
//! A [`Sendable`] is a memory-mapped file. [`send_file`] recognises any part of its slice by the address, and has the
//! kernel send that range of the file. Code that writes the slice in the ordinary way sends the same bytes, only more
//! slowly.

use std::collections::BTreeMap;
use std::io::{self, IoSlice, Write};
use std::os::fd::AsFd;
use std::sync::{Arc, PoisonError, RwLock};

use memmap2::{Mmap, MmapOptions};
use rustix::net::{SendAncillaryBuffer, SendFlags, send, sendmsg};

use crate::backend::FileBackend;
use crate::file::File;
use crate::platform::{file_calls, if_supported};

#[cfg(target_os = "linux")]
const NO_SIGNAL: SendFlags = SendFlags::NOSIGNAL;
/// On macOS, this is an option of the socket, which `std` and tokio set.
#[cfg(not(target_os = "linux"))]
const NO_SIGNAL: SendFlags = SendFlags::empty();

/// The limit on mapped files. Linux allows 65,530 maps per process, and the allocator needs some too.
const MAPS_MAX: usize = 4096;

/// Buffers of up to this total size are copied into one, which is faster than a vectored write.
const JOINED_BYTES_MAX: usize = 1024;

/// The mapped files and their lengths, by the addresses of their first bytes.
static MAPS: RwLock<BTreeMap<usize, (usize, File)>> = RwLock::new(BTreeMap::new());

/// A memory-mapped file, from [`File::sendable`].
///
/// Pass its bytes only to system calls. If the file is truncated or its device fails, a system call returns an error,
/// but a read in user space kills the process with SIGBUS.
#[derive(Debug)]
pub struct Sendable(Mmap);

impl File {
    /// Maps the first `len` bytes, which must not change. Returns `None` if the disk is simulated, or if no
    /// more files can be mapped.
    pub fn sendable(&self, len: u64) -> Option<Sendable> {
        let file = self.backend.fd()?;
        let len = usize::try_from(len).ok()?;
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
    /// Unregisters the address before unmapping it, so that `MAPS` never describes other memory.
    fn drop(&mut self) {
        let _closed_later =
            MAPS.write().unwrap_or_else(PoisonError::into_inner).remove(&self.0.as_ptr().addr());
    }
}

/// Returns true if these bytes are a part of a [`Sendable`].
pub fn is_sendable(bytes: &[u8]) -> bool {
    locate(bytes).is_some()
}

/// Sends a prefix of `bytes`, which must be a part of a [`Sendable`]. Returns the number of bytes sent.
pub fn send_file(socket: impl AsFd, bytes: &[u8]) -> io::Result<usize> {
    let (backend, offset) = locate(bytes).ok_or(io::ErrorKind::InvalidInput)?;
    let file = backend.fd().ok_or(io::ErrorKind::InvalidInput)?;
    match if_supported(file_calls().send_file(socket.as_fd(), file, offset, bytes.len()))? {
        Some(sent) => Ok(sent),
        None => Ok(rustix::io::write(socket, bytes)?),
    }
}

/// Sends a prefix of these buffers, none of which may be a part of a [`Sendable`]. Returns the number of bytes sent.
/// This is faster than `writev`, which passes through the kernel's checks for files.
///
/// Bytes that precede a file are sent without `MSG_MORE`, because that flag makes the file take 20% longer.
pub fn send_parts(socket: impl AsFd, parts: &[IoSlice<'_>]) -> io::Result<usize> {
    if parts.iter().map(|part| part.len()).sum::<usize>() > JOINED_BYTES_MAX {
        return Ok(sendmsg(socket, parts, &mut SendAncillaryBuffer::default(), NO_SIGNAL)?);
    }
    let mut joined = [0; JOINED_BYTES_MAX];
    let len = joined.as_mut_slice().write_vectored(parts)?;
    Ok(send(socket, joined.get(..len).unwrap_or_default(), NO_SIGNAL)?)
}

/// Returns the file in which these bytes are, and their offset.
fn locate(bytes: &[u8]) -> Option<(Arc<dyn FileBackend>, u64)> {
    let maps = MAPS.read().unwrap_or_else(PoisonError::into_inner);
    let (first, (len, file)) = maps.range(..=bytes.as_ptr().addr()).next_back()?;
    let offset = bytes.as_ptr().addr() - first;
    (offset < *len).then(|| (Arc::clone(&file.backend), offset as u64))
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn short_and_long_parts_go_out_in_one_call_and_in_their_order() {
        for len in [9, JOINED_BYTES_MAX - 1, JOINED_BYTES_MAX, JOINED_BYTES_MAX + 1, 5_000] {
            let bytes: Vec<u8> = (0..len).map(|at| (at / 251 + at).to_le_bytes()[0]).collect();
            let (sender, mut receiver) = UnixStream::pair().unwrap();
            let parts = [&bytes[..4], &[], &bytes[4..len - 1], &bytes[len - 1..]].map(IoSlice::new);
            assert_eq!(send_parts(sender, &parts).unwrap(), len);
            let mut got = Vec::new();
            receiver.read_to_end(&mut got).unwrap();
            assert_eq!(got, bytes);
        }
    }
}
