//! `SpilledPrefix`: keeps a large Parquet file out of memory while it is encoded. A chunk is named after a digest of
//! its content, so nothing can be uploaded until the file is complete. Meanwhile its finished first bytes, the
//! *prefix*, are spilled to temporary files (*pieces*). The *rest* of the file stays in memory.

use std::sync::Arc;
use std::{fmt, io};

use budget::Reservation;
use bytes::Bytes;
use chunk_store::{FileEntry, FileKind};
use ring::digest::{Context, SHA256};

use crate::files::scratch::{Blob, Scratch};

/// The output buffer is spilled when it reaches this size.
const PIECE_BYTES: usize = 2 << 20;

/// The in-memory rest of a file keeps its reservation only above this size.
const RESERVED_REST_BYTES_MIN: usize = 4 << 20;

/// Nothing is spilled to a disk with less free space, which the logs and a local store need.
const FREE_BYTES_MIN: u64 = 1 << 30;

/// The spilled first bytes of a file, with their running digests. The default never spills, so the file stays in
/// memory.
#[derive(Clone)]
pub(crate) struct SpilledPrefix {
    /// Where pieces are written. `None` if spilling is off, or has stopped.
    scratch: Option<Scratch>,
    pieces: Vec<Blob>,
    blake3: Box<blake3::Hasher>,
    sha256: Context,
    pub(super) blocks: block_checksums::Builder,
    /// The reservation for the in-memory rest of the file, if that is large.
    reservation: Option<Arc<Reservation>>,
}

impl Default for SpilledPrefix {
    fn default() -> SpilledPrefix {
        SpilledPrefix::new(None)
    }
}

impl SpilledPrefix {
    pub(crate) fn new(scratch: Option<Scratch>) -> SpilledPrefix {
        SpilledPrefix {
            scratch,
            pieces: Vec::new(),
            blake3: Box::default(),
            sha256: Context::new(&SHA256),
            blocks: block_checksums::Builder::default(),
            reservation: None,
        }
    }

    /// Shrinks the encoding job's memory reservation to the rest of the file, and holds it until this prefix is
    /// dropped. For a small rest it is released instead: an upload may hang, and must not block other jobs for a few
    /// bytes.
    pub(crate) fn keep_reservation(&mut self, mut reservation: Reservation, rest_bytes: usize) {
        if rest_bytes > RESERVED_REST_BYTES_MIN {
            reservation.shrink(rest_bytes);
            self.reservation = Some(Arc::new(reservation));
        }
    }

    /// Returns whether the rest of the file has kept a memory reservation.
    pub(crate) fn holds_memory(&self) -> bool {
        self.reservation.is_some()
    }

    /// Reserves the memory to load the spilled bytes, as an upload to a bucket requires. Blocks until it is available.
    /// Returns `None` if nothing was spilled, if spilling has stopped, or if a reservation is held already, because
    /// waiting for a second one could deadlock.
    pub(crate) fn reserve_for_upload(&self) -> Option<Reservation> {
        let scratch =
            self.scratch.as_ref().filter(|_| self.reservation.is_none() && !self.pieces.is_empty())?;
        Some(scratch.memory().reserve_blocking(usize::try_from(self.len()).unwrap_or(usize::MAX)))
    }

    /// Returns the number of spilled bytes.
    pub(crate) fn len(&self) -> u64 {
        self.blake3.count()
    }

    /// Spills and empties `buffer`, which has the file's next bytes, if it is large enough. If the disk is nearly full
    /// or fails, spilling stops for this file.
    pub(crate) fn take_from(&mut self, buffer: &mut Vec<u8>) {
        let Some(scratch) = self.scratch.as_ref().filter(|_| buffer.len() >= PIECE_BYTES) else { return };
        if scratch.free_bytes() >= FREE_BYTES_MIN
            && let Ok(piece) = scratch.keep_on_disk(buffer)
        {
            self.pieces.push(piece);
            self.blake3.update(buffer);
            self.sha256.update(buffer);
            self.blocks.add(buffer);
            *buffer = Vec::new();
        } else {
            self.scratch = None;
        }
    }

    /// Returns the manifest entry of the file that consists of this prefix and `rest`.
    pub(crate) fn entry(&self, rest: &[u8], kind: FileKind, rows: u64) -> FileEntry {
        let mut blake3 = self.blake3.clone();
        let mut sha256 = self.sha256.clone();
        blake3.update(rest);
        sha256.update(rest);
        let bytes = blake3.count();
        let blake3 = blake3.finalize().to_string();
        let sha256 = hex::encode(sha256.finish());
        FileEntry { blake3, bytes, kind, rows, sha256 }
    }

    /// Reads the pieces back, in order.
    pub(crate) fn pieces(&self) -> impl Iterator<Item = io::Result<Bytes>> {
        self.pieces.iter().map(|piece| piece.read(0..piece.len()))
    }
}

impl fmt::Debug for SpilledPrefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SpilledPrefix").field("pieces", &self.pieces).finish_non_exhaustive()
    }
}
