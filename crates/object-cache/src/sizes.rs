//! The units in which bytes are fetched, cached and read.

/// The unit of caching. A block is either present or missing, and has one checksum.
pub(crate) const BLOCK_BYTES: u64 = 32 << 10;

/// How much is read or written at once. Each open reader needs memory for a few of these.
pub(crate) const PIECE_BYTES: u64 = 8 * BLOCK_BYTES;

/// Objects up to this size are fetched whole, so that the later requests of a query hit the cache even if the object
/// has been replaced.
pub(crate) const SMALL_OBJECT_BYTES_MAX: u64 = 4 << 20;
