//! `BufferPool`: reusable buffers for reads from local files, so that a cache hit need not allocate and zero memory.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use host::locked;

/// How many free buffers are kept.
const FREE_BUFFERS_MAX: usize = 64;

/// Cloning is cheap, and the clones share their buffers.
#[derive(Clone, Debug, Default)]
pub(crate) struct BufferPool {
    free_buffers: Arc<Mutex<Vec<Vec<u8>>>>,
}

/// A buffer that returns to the pool when the last `Bytes` that refers to it is dropped.
struct PooledBuffer {
    buffer: Vec<u8>,
    len: usize,
    pool: BufferPool,
}

impl BufferPool {
    /// Returns the bytes that `fill` writes into a buffer of this length. The buffer contains old data, so
    /// `fill` must write all of it, or fail.
    pub(crate) fn fill<E>(
        &self,
        len: usize,
        fill: impl FnOnce(&mut [u8]) -> Result<(), E>,
    ) -> Result<Bytes, E> {
        let mut buffer = locked(&self.free_buffers).pop().unwrap_or_default();
        if buffer.len() < len {
            buffer.resize(len, 0);
        }
        fill(buffer.get_mut(..len).unwrap_or_default())?;
        Ok(Bytes::from_owner(PooledBuffer { buffer, len, pool: self.clone() }))
    }
}

impl AsRef<[u8]> for PooledBuffer {
    fn as_ref(&self) -> &[u8] {
        self.buffer.get(..self.len).unwrap_or_default()
    }
}

impl Drop for PooledBuffer {
    fn drop(&mut self) {
        let mut free_buffers = locked(&self.pool.free_buffers);
        if free_buffers.len() < FREE_BUFFERS_MAX {
            free_buffers.push(std::mem::take(&mut self.buffer));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_comes_back_when_its_last_part_is_gone() {
        let buffers = BufferPool::default();
        let fill = |byte: u8| {
            let filled = buffers.fill(4, |buffer| {
                buffer.fill(byte);
                Ok::<(), ()>(())
            });
            filled.unwrap()
        };
        let part = fill(7).slice(1..3);
        assert_eq!(fill(8), vec![8; 4]);
        assert_eq!((part.as_ref(), locked(&buffers.free_buffers).len()), ([7, 7].as_slice(), 1));
        drop(part);
        assert_eq!(locked(&buffers.free_buffers).len(), 2);
    }
}
