//! `Disks`: the catalogue's disk space accounting, which chooses the data directory for each download. Does no I/O.
//!
//! A download *reserves* its bytes here before it starts, and later *allocates* them on the disk. Its files are
//! *staged* until they are published. A directory is *paused* while it lacks space, and *poisoned* after a failed
//! fsync, until a restart. `dir` is a position in the list of data directories, and `task` identifies a download.

use std::collections::HashMap;
use std::path::PathBuf;

use crate::catalogue::effects::Effects;
use crate::event::Event;
use crate::options::FREE_BYTES_MIN;
use crate::status::DataDirStatus;

/// With the default setting, at most this fraction (1/n) of a disk is kept free.
const SMALL_DISK_DIVISOR: u64 = 10;

/// The space in all data directories.
#[derive(Debug, Default)]
pub(crate) struct Disks {
    spaces: Vec<DirSpace>,
    /// Space reserved for running downloads, by task.
    reserved: HashMap<u64, Reservation>,
}

/// The space reserved for one download.
#[derive(Debug, Clone, Copy)]
struct Reservation {
    dir: u16,
    bytes: u64,
    /// Whether the download's files are preallocated, so that the file system's free space already reflects them.
    is_allocated: bool,
}

/// The space in one data directory.
#[derive(Debug, Clone, Default)]
pub(crate) struct DirSpace {
    path: PathBuf,
    /// The quota: the configured limit on the bytes of chunks.
    bytes_max: Option<u64>,
    /// Bytes of published chunks.
    ready_bytes: u64,
    /// Bytes of staged parts.
    staged_bytes: u64,
    /// Free bytes that the file system last reported, minus later allocations. `u64::MAX` if it does not report them.
    free_bytes: u64,
    /// A wrapping count of all bytes that downloads have allocated.
    allocated_total: u64,
    /// The size of the file system.
    total_bytes: u64,
    /// Bytes that must stay free.
    kept_free_bytes: u64,
    /// Bytes reserved for running downloads and not allocated on the disk yet.
    reserved_bytes: u64,
    /// Bytes reserved for running downloads, allocated or not. They count against `bytes_max` until the
    /// downloads end.
    quota_reserved_bytes: u64,
    /// The reason why an fsync failed. The directory then accepts no writes until a restart.
    poison: Option<String>,
    /// Set while downloads into the directory are paused for lack of disk space.
    paused: Option<Pause>,
}

/// Why downloads into a data directory are paused.
#[derive(Debug, Clone)]
struct Pause {
    reason: String,
    /// The pause ends when this many bytes are available.
    needed_bytes: u64,
}

impl DirSpace {
    pub(crate) fn new(path: PathBuf, bytes_max: Option<u64>, free_bytes: u64, total_bytes: u64) -> DirSpace {
        DirSpace { path, bytes_max, free_bytes, total_bytes, ..DirSpace::default() }
    }

    /// Returns the bytes that a new download may use.
    fn available(&self) -> u64 {
        let unreserved_bytes = self.free_bytes.saturating_sub(self.reserved_bytes);
        let quota_left = self.bytes_max.map_or(u64::MAX, |max| {
            max.saturating_sub(self.ready_bytes)
                .saturating_sub(self.staged_bytes)
                .saturating_sub(self.quota_reserved_bytes)
        });
        u64::min(unreserved_bytes.saturating_sub(self.kept_free_bytes), quota_left)
    }

    /// Returns whether a new download may write this many bytes.
    fn can_fit(&self, bytes: u64) -> bool {
        self.poison.is_none() && self.available() >= bytes
    }

    /// Ends the pause of downloads, if there is one.
    fn resume(&mut self, effects: &mut Effects) {
        if self.paused.take().is_some() {
            effects.events.push(Event::Resumed(self.path.clone()));
        }
    }
}

impl Disks {
    pub(crate) fn new(spaces: Vec<DirSpace>, free_bytes_min: u64) -> Disks {
        let mut disks = Disks { spaces, ..Disks::default() };
        disks.set_free_bytes_min(free_bytes_min);
        disks
    }

    /// Sets the bytes that must stay free. On a small disk the default would leave no space for chunks, so
    /// only a part of the disk is kept free.
    pub(crate) fn set_free_bytes_min(&mut self, bytes: u64) {
        for space in &mut self.spaces {
            let kept_free_max =
                if bytes == FREE_BYTES_MIN { space.total_bytes / SMALL_DISK_DIVISOR } else { u64::MAX };
            space.kept_free_bytes = bytes.min(kept_free_max);
        }
    }

    fn space(&mut self, dir: u16) -> Option<&mut DirSpace> {
        self.spaces.get_mut(usize::from(dir))
    }

    /// Updates the free space as the file system reports it, without reservations. If a paused directory has enough
    /// space again, emits `Resumed`, even if no download needs the space any more.
    pub(crate) fn set_free(&mut self, dir: u16, free_bytes: u64, effects: &mut Effects) {
        let Some(space) = self.space(dir) else { return };
        space.free_bytes = free_bytes;
        if space.paused.as_ref().is_some_and(|pause| space.available() >= pause.needed_bytes) {
            space.resume(effects);
        }
    }

    /// Returns the running total of allocated bytes. Read it before measuring the free space, and pass it to
    /// [`Disks::corrected_free`].
    pub(crate) fn allocated_total(&self, dir: u16) -> u64 {
        self.spaces.get(usize::from(dir)).map_or(0, |space| space.allocated_total)
    }

    /// Returns the measured `free_bytes` minus the bytes allocated since `allocated_before` was read, which the
    /// measurement may have missed.
    pub(crate) fn corrected_free(&self, dir: u16, free_bytes: u64, allocated_before: u64) -> u64 {
        subtract_if_known(free_bytes, self.allocated_total(dir).wrapping_sub(allocated_before))
    }

    /// Returns whether downloads wait for space in any directory.
    pub(crate) fn are_paused(&self) -> bool {
        self.spaces.iter().any(|space| space.paused.is_some())
    }

    /// Marks a directory as unusable until the next startup, because an fsync failed.
    pub(crate) fn poison(&mut self, dir: u16, reason: &str, effects: &mut Effects) {
        if let Some(space) = self.space(dir).filter(|space| space.poison.is_none()) {
            space.poison = Some(reason.to_string());
            let data_dir = space.path.clone();
            let reason = reason.to_string();
            effects.events.push(Event::Paused { data_dir, reason, until_restart: true });
        }
    }

    /// Returns whether a directory accepts no more writes until the next startup.
    pub(crate) fn is_poisoned(&self, dir: u16) -> bool {
        self.spaces.get(usize::from(dir)).is_some_and(|space| space.poison.is_some())
    }

    /// Returns the directories that accept writes.
    pub(crate) fn writable(&self) -> impl Iterator<Item = u16> {
        let dirs = self.spaces.iter().zip(0..=u16::MAX);
        dirs.filter(|(space, _)| space.poison.is_none()).map(|(_, dir)| dir)
    }

    /// Returns the state of each directory.
    pub(crate) fn statuses(&self) -> Vec<DataDirStatus> {
        let status = |space: &DirSpace| DataDirStatus {
            path: space.path.clone(),
            ready_bytes: space.ready_bytes,
            staged_bytes: space.staged_bytes,
            free_bytes: space.free_bytes,
            kept_free_bytes: space.kept_free_bytes,
            paused: space.poison.clone().or_else(|| space.paused.as_ref().map(|pause| pause.reason.clone())),
            until_restart: space.poison.is_some(),
        };
        self.spaces.iter().map(status).collect()
    }

    /// Returns the directory for a download that needs `bytes` more, or the reason why there is none.
    ///
    /// Staged parts are continued where they are. Other chunks go to the directory with the most space.
    pub(crate) fn choose(
        &mut self,
        staged_dir: Option<u16>,
        bytes: u64,
        effects: &mut Effects,
    ) -> Result<u16, String> {
        let mut usable = (0..=u16::MAX).zip(&self.spaces).filter(|(_, space)| space.can_fit(bytes));
        let chosen = match staged_dir {
            Some(staged) => usable.find(|(dir, _)| *dir == staged),
            // If a file system does not report its free space, the directory comes last, and is used until it
            // is full.
            None => usable.max_by_key(|(_, space)| (space.free_bytes != u64::MAX, space.available())),
        };
        let chosen = chosen.map(|(dir, _)| dir);
        let Some(dir) = chosen else { return Err(self.pause_downloads(staged_dir, bytes, effects)) };
        if let Some(space) = self.space(dir) {
            space.resume(effects);
        }
        Ok(dir)
    }

    /// Returns whether a partial download should restart elsewhere: its directory lacks space for the `rest_bytes`, and
    /// another directory has space for all `chunk_bytes`.
    pub(crate) fn is_better_elsewhere(&self, staged_dir: u16, rest_bytes: u64, chunk_bytes: u64) -> bool {
        let mut spaces = (0..=u16::MAX).zip(&self.spaces);
        self.spaces.get(usize::from(staged_dir)).is_some_and(|space| !space.can_fit(rest_bytes))
            && spaces.any(|(dir, space)| dir != staged_dir && space.can_fit(chunk_bytes))
    }

    /// Pauses downloads into `staged_dir`, or into all directories if it is `None`. Returns the error message.
    fn pause_downloads(&mut self, staged_dir: Option<u16>, bytes: u64, effects: &mut Effects) -> String {
        let mut reasons = Vec::new();
        let spaces = (0..=u16::MAX).zip(&mut self.spaces);
        for (_, space) in spaces.filter(|(dir, _)| staged_dir.is_none_or(|staged| staged == *dir)) {
            let reason = match &space.poison {
                Some(reason) => {
                    format!("{} accepts no more writes until restarted: {reason}", space.path.display())
                }
                None => format!(
                    "{} has {} free, of which {} are reserved for running downloads and {} are kept free{}",
                    space.path.display(),
                    format_bytes(space.free_bytes),
                    format_bytes(space.reserved_bytes),
                    format_bytes(space.kept_free_bytes),
                    space.bytes_max.map_or(String::new(), |max| format!(
                        ", and has a limit of {} for chunks",
                        format_bytes(max)
                    )),
                ),
            };

            if space.paused.replace(Pause { reason: reason.clone(), needed_bytes: bytes }).is_none() {
                let data_dir = space.path.clone();
                let reason = reason.clone();
                effects.events.push(Event::Paused { data_dir, reason, until_restart: false });
            }
            reasons.push(reason);
        }
        format!("not enough disk space for {}: {}", format_bytes(bytes), reasons.join("; "))
    }

    /// Reserves space for a download until it is released.
    pub(crate) fn reserve(&mut self, dir: u16, task: u64, bytes: u64) {
        if let Some(space) = self.space(dir) {
            space.reserved_bytes = space.reserved_bytes.saturating_add(bytes);
            space.quota_reserved_bytes = space.quota_reserved_bytes.saturating_add(bytes);
            self.reserved.insert(task, Reservation { dir, bytes, is_allocated: false });
        }
    }

    /// Raises the reservation of a download to `bytes` in total, or returns the reason why there is no space.
    pub(crate) fn grow(&mut self, task: u64, bytes: u64, effects: &mut Effects) -> Result<(), String> {
        let Some(Reservation { dir, bytes: reserved, .. }) = self.reserved.get(&task).copied() else {
            return Ok(());
        };
        let extra_bytes = bytes.saturating_sub(reserved);
        if extra_bytes > 0 {
            self.ensure_available(dir, extra_bytes, effects)?;
            self.release(task);
            self.reserve(dir, task, bytes);
        }
        Ok(())
    }

    /// Checks whether a download may use `bytes` more than it has reserved, given the free bytes on its disk.
    pub(crate) fn ensure_space(
        &mut self,
        task: u64,
        free_bytes: u64,
        bytes: u64,
        effects: &mut Effects,
    ) -> Result<(), String> {
        let Some(Reservation { dir, .. }) = self.reserved.get(&task).copied() else { return Ok(()) };
        self.set_free(dir, free_bytes, effects);
        self.ensure_available(dir, bytes, effects)
    }

    fn ensure_available(&mut self, dir: u16, bytes: u64, effects: &mut Effects) -> Result<(), String> {
        if self.space(dir).is_some_and(|space| space.available() >= bytes) {
            return Ok(());
        }
        Err(self.pause_downloads(Some(dir), bytes, effects))
    }

    /// Records that a download's files are allocated, so that the file system counts them from now on.
    pub(crate) fn allocated(&mut self, task: u64) {
        if let Some(reservation) = self.reserved.get_mut(&task)
            && !std::mem::replace(&mut reservation.is_allocated, true)
            && let Some(space) = self.spaces.get_mut(usize::from(reservation.dir))
        {
            space.reserved_bytes = space.reserved_bytes.saturating_sub(reservation.bytes);
            // The last measurement may predate the allocation, and another download must not get the same bytes.
            space.free_bytes = subtract_if_known(space.free_bytes, reservation.bytes);
            space.allocated_total = space.allocated_total.wrapping_add(reservation.bytes);
        }
    }

    /// Ends a download's reservation.
    pub(crate) fn release(&mut self, task: u64) {
        if let Some(reservation) = self.reserved.remove(&task)
            && let Some(space) = self.spaces.get_mut(usize::from(reservation.dir))
        {
            space.quota_reserved_bytes = space.quota_reserved_bytes.saturating_sub(reservation.bytes);
            if !reservation.is_allocated {
                space.reserved_bytes = space.reserved_bytes.saturating_sub(reservation.bytes);
            }
        }
    }

    /// Adds and subtracts bytes of published chunks.
    pub(crate) fn adjust(&mut self, dir: u16, added_bytes: u64, removed_bytes: u64) {
        if let Some(space) = self.space(dir) {
            space.ready_bytes = space.ready_bytes.saturating_add(added_bytes).saturating_sub(removed_bytes);
        }
    }

    /// Changes the staged bytes of a chunk from `old_bytes` to `new_bytes`.
    pub(crate) fn adjust_staged(&mut self, dir: u16, old_bytes: u64, new_bytes: u64) {
        if let Some(space) = self.space(dir) {
            space.staged_bytes = space.staged_bytes.saturating_add(new_bytes).saturating_sub(old_bytes);
        }
    }
}

/// Subtracts from free bytes, unless they are unknown.
fn subtract_if_known(free_bytes: u64, bytes: u64) -> u64 {
    if free_bytes == u64::MAX { free_bytes } else { free_bytes.saturating_sub(bytes) }
}

/// Formats bytes for people, such as `1.5 GiB`.
fn format_bytes(bytes: u64) -> String {
    const UNITS: [(&str, u32); 4] = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)];
    if bytes == u64::MAX {
        return "an unknown number of bytes".to_string();
    }
    for (unit, shift) in UNITS {
        let whole = bytes >> shift;
        if whole > 0 {
            let tenths = ((bytes >> (shift - 10)) & 1_023) * 10 / 1_024;
            return format!("{whole}.{tenths} {unit}");
        }
    }
    format!("{bytes} bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(free_and_total_bytes: &[(u64, u64)], free_bytes_min: u64) -> Option<u16> {
        let space = |&(free, total): &(u64, u64)| DirSpace::new("/data".into(), None, free, total);
        let mut disks = Disks::new(free_and_total_bytes.iter().map(space).collect(), free_bytes_min);
        disks.choose(None, 1 << 20, &mut Effects::default()).ok()
    }

    #[test]
    fn a_disk_that_does_not_say_what_is_free_is_used_behind_those_that_do() {
        assert_eq!(chosen(&[(u64::MAX, 0)], FREE_BYTES_MIN), Some(0));
        assert_eq!(chosen(&[(u64::MAX, 0), (9 << 30, 9 << 30)], FREE_BYTES_MIN), Some(1));
        assert_eq!(chosen(&[(u64::MAX, 0), (0, 9 << 30)], FREE_BYTES_MIN), Some(0));
    }

    #[test]
    fn a_small_disk_keeps_a_tenth_free_unless_somebody_says_more() {
        let small = [(200 << 20, 1 << 30)];
        assert_eq!(chosen(&small, FREE_BYTES_MIN), Some(0));
        assert_eq!(chosen(&[(100 << 20, 1 << 30)], FREE_BYTES_MIN), None);
        assert_eq!(chosen(&small, 500 << 20), None);
        assert_eq!(chosen(&small, 1 << 30), None, "this is somebody's choice, and not the default");
    }

    #[test]
    fn allocated_space_is_not_given_to_another_download_before_it_is_measured() {
        let effects = &mut Effects::default();
        let mut disks = Disks::new(vec![DirSpace::new("/data".into(), None, 300, 1000)], 0);
        let allocated_before = disks.allocated_total(0);
        disks.reserve(0, 1, 200);
        disks.allocated(1);
        assert!(disks.choose(None, 200, effects).is_err());
        // A measurement from before the allocation arrives late.
        disks.set_free(0, disks.corrected_free(0, 300, allocated_before), effects);
        assert!(disks.choose(None, 200, effects).is_err());
        assert_eq!(disks.choose(None, 100, effects), Ok(0));
    }

    #[test]
    fn bytes_are_shown_in_the_unit_that_people_read() {
        let texts = [0, 1_023, 1_024, 62_771_200, 3 << 29, u64::MAX - 1].map(format_bytes);
        assert_eq!(
            texts,
            ["0 bytes", "1023 bytes", "1.0 KiB", "59.8 MiB", "1.5 GiB", "16777215.9 TiB"].map(String::from)
        );
    }
}
