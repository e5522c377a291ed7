//! `Room`: how much the disk of the streams can still take.

use std::sync::atomic::{AtomicI64, Ordering};

use host::Space;

use crate::output::StoreSpace;

/// Appends leave a tenth of the disk free within these bounds, but a third of a tiny one. Sealing and trimming need
/// that to make room again, and logs for their next files.
const RESERVE_BYTES: [u64; 2] = [128 << 20, 1 << 30];

#[derive(Debug)]
pub(crate) struct Room {
    /// The free bytes beyond the reserve at the last look, less those appended since.
    left: AtomicI64,
    reserve: AtomicI64,
}

pub(crate) fn store_space(disk: Space, keep_free: u64) -> StoreSpace {
    let reserve = reserve_of(disk);
    let spare = disk.free.saturating_sub(reserve.max(keep_free));
    StoreSpace { spare, usable: disk.free.saturating_sub(reserve / 2), is_short: spare < reserve }
}

fn reserve_of(Space { total, .. }: Space) -> u64 {
    (total / 10).clamp(RESERVE_BYTES[0], RESERVE_BYTES[1]).min(total / 3)
}

impl Default for Room {
    fn default() -> Room {
        Room { left: i64::MAX.into(), reserve: 0.into() }
    }
}

impl Room {
    /// `keep_free` is the room that the user wants to stay free. It counts if it is more than the reserve.
    pub(crate) fn note(&self, space: Space, keep_free: u64) {
        let [free, reserve, keep_free] =
            [space.free, reserve_of(space), keep_free].map(|bytes| i64::try_from(bytes).unwrap_or(i64::MAX));
        self.reserve.store(reserve, Ordering::Relaxed);
        self.left.store(free - reserve.max(keep_free), Ordering::Relaxed);
    }

    /// Takes room for an append, and returns whether there was some.
    pub(crate) fn take(&self, bytes: usize) -> bool {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        let less = |left: i64| (left >= bytes).then(|| left - bytes);
        self.left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, less).is_ok()
    }

    /// Returns whether sealed records should leave the logs early.
    pub(crate) fn is_short(&self) -> bool {
        self.left.load(Ordering::Relaxed) < self.reserve.load(Ordering::Relaxed)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.left.load(Ordering::Relaxed) < self.reserve.load(Ordering::Relaxed) / 16
    }
}
