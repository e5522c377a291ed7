//! Response buffers that keep their memory reservation until they have been sent to the client.

use budget::{Busy, Room, Share};
use bytes::Bytes;

/// Responses up to this size need no reservation: they count as part of their connection's memory.
pub(super) const SHORT_BYTES_MAX: usize = 16 << 10;

struct Held<M> {
    bytes: Bytes,
    _memory: M,
}

impl<M> AsRef<[u8]> for Held<M> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Attaches a memory reservation to `bytes`. It is released when the last clone of the result is dropped.
pub(super) fn holding(bytes: Bytes, memory: impl Send + 'static) -> Bytes {
    Bytes::from_owner(Held { bytes, _memory: memory })
}

/// Reserves memory for a response that has already been built. Fails instead of waiting, because the response already
/// occupies the memory.
pub(super) fn within(pool: &Room, bytes: Bytes) -> Result<Bytes, Busy> {
    if bytes.len() <= SHORT_BYTES_MAX {
        return Ok(bytes);
    }
    let mut reservation = Share::default();
    pool.grow_at_once(&mut reservation, bytes.len())?;
    Ok(holding(bytes, reservation))
}
