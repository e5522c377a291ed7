//! Long writes, cut into pieces.

use std::io;

use crate::error::Error;

/// How many bytes are written at a time, in whole blocks. Larger writes are slower on some machines.
pub(crate) const WRITE_BYTES: usize = 64 << 10;

/// Calls `write` for pieces of some bytes, with the offset of each.
pub(crate) fn in_pieces(
    bytes: &[u8],
    offset: u64,
    write: impl Fn(&[u8], u64) -> io::Result<()>,
) -> Result<(), Error> {
    let mut at = offset;
    for piece in bytes.chunks(WRITE_BYTES) {
        write(piece, at)?;
        at += piece.len() as u64;
    }
    Ok(())
}
