//! Response buffers that keep their memory reservation until they have been sent to the client.

use budget::{MemoryPool, PoolExhaustedError, Reservation};
use bytes::Bytes;

/// Responses up to this size need no reservation: they count as part of their connection's memory.
pub(crate) const UNRESERVED_BYTES_MAX: usize = 16 << 10;

struct ReservedBytes<M> {
    bytes: Bytes,
    _memory: M,
}

impl<M> AsRef<[u8]> for ReservedBytes<M> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Attaches a memory reservation to `bytes`. It is released when the last clone of the result is dropped.
pub(crate) fn with_reservation(bytes: Bytes, memory: impl Send + 'static) -> Bytes {
    Bytes::from_owner(ReservedBytes { bytes, _memory: memory })
}

/// Reserves memory for a response that has already been built. Fails instead of waiting, because the response already
/// occupies the memory.
pub(crate) fn reserve_for(pool: &MemoryPool, bytes: Bytes) -> Result<Bytes, PoolExhaustedError> {
    if bytes.len() <= UNRESERVED_BYTES_MAX {
        return Ok(bytes);
    }
    let mut reservation = Reservation::default();
    pool.grow_or_reject(&mut reservation, bytes.len())?;
    Ok(with_reservation(bytes, reservation))
}
