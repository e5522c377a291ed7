//! `DiskSpace`: tracks the free space of the data directory's disk, for backpressure on appends.

use std::sync::atomic::{AtomicI64, Ordering};

use host::Space;

use crate::output::StoreSpace;

/// Appends leave a reserve free: a tenth of the disk within these limits, but at most a third of the disk. Sealing and
/// trimming need the reserve to free space again, and logs need it for their next files.
const RESERVE_BYTES_MIN: u64 = 128 << 20;
const RESERVE_BYTES_MAX: u64 = 1 << 30;

#[derive(Debug)]
pub(crate) struct DiskSpace {
    /// The free bytes beyond the reserve at the last check, minus the bytes appended since.
    available: AtomicI64,
    reserve: AtomicI64,
}

pub(crate) fn store_space(disk: Space, keep_free: u64) -> StoreSpace {
    let reserve = reserve_of(disk);
    let spare = disk.free.saturating_sub(reserve.max(keep_free));
    StoreSpace { spare, usable: disk.free.saturating_sub(reserve / 2), is_low: spare < reserve }
}

fn reserve_of(Space { total, .. }: Space) -> u64 {
    (total / 10).clamp(RESERVE_BYTES_MIN, RESERVE_BYTES_MAX).min(total / 3)
}

fn saturating_i64(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

impl Default for DiskSpace {
    fn default() -> DiskSpace {
        DiskSpace { available: i64::MAX.into(), reserve: 0.into() }
    }
}

impl DiskSpace {
    /// Records a new measurement. `keep_free` (`--keep-free`) replaces the reserve if it is larger.
    pub(crate) fn update(&self, space: Space, keep_free: u64) {
        let reserve = saturating_i64(reserve_of(space));
        let available = saturating_i64(space.free) - reserve.max(saturating_i64(keep_free));
        self.reserve.store(reserve, Ordering::Relaxed);
        self.available.store(available, Ordering::Relaxed);
    }

    /// Reserves space for an append. Returns false if there is not enough.
    pub(crate) fn try_reserve(&self, bytes: usize) -> bool {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        let subtract = |available: i64| (available >= bytes).then(|| available - bytes);
        self.available.fetch_update(Ordering::Relaxed, Ordering::Relaxed, subtract).is_ok()
    }

    /// Returns whether space is low enough that sealed records should be trimmed from the logs early.
    pub(crate) fn is_low(&self) -> bool {
        self.available.load(Ordering::Relaxed) < self.reserve.load(Ordering::Relaxed)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.available.load(Ordering::Relaxed) < self.reserve.load(Ordering::Relaxed) / 16
    }
}
