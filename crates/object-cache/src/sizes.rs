//! The units in which bytes are fetched, kept and read.

/// The unit that is either present or missing, and that has one checksum.
pub(crate) const BLOCK_BYTES: u64 = 32 << 10;

/// How much is read or written at once. Each open reader needs memory for a few of these.
pub(crate) const PIECE_BYTES: u64 = 8 * BLOCK_BYTES;

/// Objects up to this size are fetched whole. So the later requests of a query find their bytes here, even if
/// the object was replaced.
pub(crate) const WHOLE_BYTES: u64 = 4 << 20;
