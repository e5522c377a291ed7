//! The directory and the disk space that SQL queries get for their spill files.

use std::path::PathBuf;

use crate::error::Error;
use crate::registry::Streams;

impl Streams {
    /// Creates the private directory for spill files if necessary, and returns its path. Blocks on the disk.
    ///
    /// # Errors
    /// If the server has no data directory; those of the disk.
    pub fn spill_dir(&self) -> Result<PathBuf, Error> {
        self.node()?.dir.ensure_spill_dir()
    }

    /// Reserves disk space for a spill file. Returns false if that would leave too little for appends and sealing.
    /// Blocks on the disk.
    pub fn reserve_spill_space(&self, bytes: usize) -> bool {
        let try_reserve = || self.node().is_ok_and(|node| node.disk_space.try_reserve_spill(bytes));
        if try_reserve() {
            return true;
        }
        // Only a new measurement shows the space of the spill files that were deleted since the last one.
        self.check_disk_space();
        try_reserve()
    }

    /// Returns whether spill files must be deleted, because other writes have filled the disk since they were granted.
    pub fn needs_spill_space_back(&self) -> bool {
        self.node().is_ok_and(|node| node.disk_space.needs_spill_space_back())
    }
}
