//! Bytes of an answer that keep their share of the memory until the client has taken them.

use budget::{Busy, Room, Share};
use bytes::Bytes;

/// A shorter answer counts as part of its connection.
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

/// Returns the same bytes, which keep some memory until they are dropped.
pub(super) fn holding(bytes: Bytes, memory: impl Send + 'static) -> Bytes {
    Bytes::from_owner(Held { bytes, _memory: memory })
}

/// Takes the memory for an answer whose size only showed when it was made. It does not wait, because the answer takes its
/// memory already.
pub(super) fn within(room: &Room, bytes: Bytes) -> Result<Bytes, Busy> {
    if bytes.len() <= SHORT_BYTES_MAX {
        return Ok(bytes);
    }
    let mut share = Share::default();
    room.grow_at_once(&mut share, bytes.len()).map(|()| holding(bytes, share))
}
