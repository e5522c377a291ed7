//! Splits a large write into several system calls.

use std::io;

use crate::error::Error;

/// How many bytes are written at a time, in whole blocks. Larger writes are slower on some machines.
pub(crate) const WRITE_BYTES: usize = 64 << 10;

/// Calls `write` for each piece of at most [`WRITE_BYTES`], with the file offset of that piece.
pub(crate) fn in_pieces(
    bytes: &[u8],
    offset: u64,
    write: impl Fn(&[u8], u64) -> io::Result<()>,
) -> Result<(), Error> {
    let mut piece_offset = offset;
    for piece in bytes.chunks(WRITE_BYTES) {
        write(piece, piece_offset)?;
        piece_offset += piece.len() as u64;
    }
    Ok(())
}
