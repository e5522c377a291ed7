//! The capabilities that each file system is trusted with. They cannot be probed, because a call may succeed without
//! having its effect. An unknown file system has none, which selects the safe fallbacks.

use std::os::fd::AsFd;

use crate::platform::file_calls;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Capability {
    /// The mount does not disappear while in use, this kernel sees all writes, and locks exclude all writers.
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
