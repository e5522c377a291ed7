//! What each file system is known to do right. A call may succeed without its effect, so this cannot be probed. An unknown
//! file system has no capability, which selects the safe paths.

use std::os::fd::AsFd;

use crate::platform::file_calls;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Capability {
    /// Its mount does not go away while it is used, nobody writes to it unseen, and its locks exclude all writers.
    Local,
    /// A closed file keeps its inode number. FUSE and FAT may give it another one when the kernel evicts it.
    StableInodes,
    /// A memory map keeps the `flock` of a closed descriptor. On overlayfs, the map refers to another file.
    LockByMap,
    /// A memory map of a read-only descriptor shows later writes. On overlayfs, it keeps showing a lower layer's file.
    CoherentMap,
    /// `syncfs` reaches the device, and reports its errors. FUSE ignores the call.
    BulkSync,
    /// Two directories can be exchanged atomically.
    Exchange,
    /// Large transfers are faster without the page cache, which stays coherent with them.
    DirectIo,
    /// An overwrite needs a free block, unless the file opts out.
    OptionalCopyOnWrite,
}

pub(super) fn supports(file: impl AsFd, capability: Capability) -> bool {
    use Capability::{
        BulkSync, CoherentMap, DirectIo, Exchange, Local, LockByMap, OptionalCopyOnWrite, StableInodes,
    };
    let known: &[Capability] = match file_calls().file_system(file.as_fd()) {
        Ok("ext4" | "xfs" | "f2fs") => {
            &[Local, StableInodes, Exchange, CoherentMap, LockByMap, BulkSync, DirectIo]
        }
        Ok("btrfs") => {
            &[Local, StableInodes, Exchange, CoherentMap, LockByMap, BulkSync, DirectIo, OptionalCopyOnWrite]
        }
        Ok("tmpfs" | "ramfs") => &[Local, StableInodes, Exchange, CoherentMap, LockByMap, BulkSync],
        Ok("zfs") => &[Local, StableInodes, Exchange, CoherentMap, LockByMap],
        Ok("apfs") => &[Local, StableInodes, Exchange, CoherentMap],
        Ok("overlay") => &[Local, StableInodes, Exchange],
        Ok("nfs") => &[StableInodes, CoherentMap],
        Ok("fuse") => &[CoherentMap],
        _ => &[],
    };
    known.contains(&capability)
}
