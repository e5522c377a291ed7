//! `DiskSpace`: tracks the free space of the data directory's disk, for backpressure on appends.

use std::sync::atomic::{AtomicI64, Ordering};

use host::Space;

use crate::output::StoreSpace;

/// The limits of the reserve: the disk space that appends must leave free. It is a tenth of the disk within these
/// limits, but at most a third of the disk. Sealing and trimming need it to free space again, and logs need it for
/// their next files.
const RESERVE_BYTES_MIN: u64 = 128 << 20;
const RESERVE_BYTES_MAX: u64 = 1 << 30;

#[derive(Debug)]
pub(crate) struct DiskSpace {
    /// The bytes that appends may still use: the free space at the last measurement, minus the space that must stay
    /// free and the bytes appended since.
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
    /// Records a new measurement of the disk's free space. `keep_free` (`--keep-free`) raises the space that appends
    /// must leave free, if it exceeds the default. `unsealed_bytes` is the size of the records that have yet to be
    /// sealed onto this disk.
    pub(crate) fn update(&self, space: Space, keep_free: u64, unsealed_bytes: u64) {
        let reserve = saturating_i64(reserve_of(space));
        let free = saturating_i64(space.free);
        let mut available = free - reserve.max(saturating_i64(keep_free));
        if reserve_of(space) < RESERVE_BYTES_MIN {
            // On a small disk, the space that appends leave free may be smaller than one chunk. So keep room for a
            // second copy of every unsealed byte, or the sealer could never write the chunk that lets the log be
            // trimmed.
            available = available.min((free - saturating_i64(unsealed_bytes) - reserve / 8) / 2);
        }
        self.reserve.store(reserve, Ordering::Relaxed);
        self.available.store(available, Ordering::Relaxed);
    }

    /// Reserves space for an append. Returns false if there is not enough.
    pub(crate) fn try_reserve(&self, bytes: usize) -> bool {
        // A batch that does not fit leaves the rest of a log file unused, which only the next measurement shows. On a small
        // disk, `available` allows for two copies, and this allows for a third.
        let is_small = self.reserve.load(Ordering::Relaxed) < saturating_i64(RESERVE_BYTES_MIN);
        self.try_reserve_leaving(if is_small { bytes.saturating_add(bytes / 2) } else { bytes }, 0)
    }

    /// Returns how many bytes can still be reserved.
    pub(crate) fn available(&self) -> i64 {
        self.available.load(Ordering::Relaxed)
    }

    /// Reserves space for a query's spill file. It leaves twice what `is_low` requires, so that a query causes neither
    /// backpressure nor early trimming.
    pub(crate) fn try_reserve_spill(&self, bytes: usize) -> bool {
        self.try_reserve_leaving(bytes, 2 * self.reserve.load(Ordering::Relaxed))
    }

    /// Returns whether spill files must be deleted now, so that space does not get low because of them.
    pub(crate) fn needs_spill_space_back(&self) -> bool {
        self.available.load(Ordering::Relaxed) < self.reserve.load(Ordering::Relaxed) / 2 * 3
    }

    fn try_reserve_leaving(&self, bytes: usize, left: i64) -> bool {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        let subtract = |available: i64| available.checked_sub(bytes).filter(|rest| *rest >= left);
        self.available.try_update(Ordering::Relaxed, Ordering::Relaxed, subtract).is_ok()
    }

    /// Returns whether space is low enough that sealed records should be trimmed from the logs early.
    pub(crate) fn is_low(&self) -> bool {
        self.available.load(Ordering::Relaxed) < self.reserve.load(Ordering::Relaxed)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.available.load(Ordering::Relaxed) < self.reserve.load(Ordering::Relaxed) / 16
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Appends in steps of 1 MiB without sealing until one is rejected. Returns the unsealed and the free MiB.
    fn fill(total_mib: u64) -> (u64, u64) {
        let disk = DiskSpace::default();
        let mut unsealed = 0;
        loop {
            let space = Space { total: total_mib << 20, free: (total_mib - unsealed) << 20 };
            disk.update(space, 0, unsealed << 20);
            if !disk.try_reserve(1 << 20) {
                return (unsealed, total_mib - unsealed);
            }
            unsealed += 1;
        }
    }

    #[test]
    fn a_tiny_disk_keeps_space_to_seal_all_records() {
        let (unsealed, free) = fill(96);
        assert!((40..free).contains(&unsealed), "{unsealed} MiB are unsealed, and {free} MiB are free");
    }

    #[test]
    fn a_burst_between_two_measurements_leaves_space_for_half_empty_log_files() {
        let disk = DiskSpace::default();
        disk.update(Space { total: 48 << 20, free: 48 << 20 }, 0, 0);
        assert_eq!((0..48).take_while(|_| disk.try_reserve(1 << 20)).count(), 15);
    }

    #[test]
    fn spill_files_yield_to_appends_before_space_is_low() {
        let disk = DiskSpace::default();
        disk.update(Space { total: 1000 << 20, free: 1000 << 20 }, 200 << 20, 0);
        let spilled_mib = (0..1000).take_while(|_| disk.try_reserve_spill(1 << 20)).count();
        assert_eq!(spilled_mib, 1000 - 200 - 2 * 128);
        assert!(!disk.needs_spill_space_back());
        assert!(disk.try_reserve(65 << 20));
        assert!(disk.needs_spill_space_back() && !disk.is_low());
    }

    #[test]
    fn a_larger_disk_is_filled_up_to_its_reserve() {
        assert_eq!(fill(1000), (872, 128));
    }
}
