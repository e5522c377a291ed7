//! Loghold's operating system layer: a disk with durable atomic writes, and a clock, each with a simulated version
//! for tests. It knows nothing of storage formats, chunks or network protocols.
//!
//! | Where | What |
//! |---|---|
//! | [`Disk`], [`File`] | file system access; paths are relative to one root, and no symbolic link is followed |
//! | [`Blocks`] | an aligned buffer for direct I/O |
//! | [`DirLock`] | an exclusive lock on a directory, which the kernel releases if its owner dies |
//! | [`locked`] | locks a mutex, ignoring poisoning |
//! | [`Map`], [`Watch`] | memory-mapped reads; notification when another process writes a file |
//! | [`Sendable`], [`send_file`], [`send_parts`] | zero-copy writes from a file to a socket |
//! | [`Scheduling`], [`request_long_slice`] | thread priorities and time slices |
//! | [`allow_handles`], [`spare_handles`], [`ensure_handles`], [`ensure_threads`] | descriptor and thread limits |
//! | [`memory_limits`], [`tune_allocator`] | the memory limit of the machine and the cgroup; `malloc` settings |
//! | [`OwnNames`] | tells a program's files from foreign ones |
//! | [`make_private`] | keeps other users out of a directory |
//! | [`mount_point`] | where the file system of a path is mounted |
//! | [`process_calls`] | what differs between Linux and macOS, apart from files |
//! | [`Clock`] | monotonic time, a cheap coarse time for statistics, and wall time |
//! | [`sim::SimDisk`], [`sim::ManualClock`] | simulated power cuts, torn writes, failing calls and time |
//!
//! ```
//! use std::path::Path;
//!
//! let sim = host::sim::SimDisk::new(7);
//! let disk = sim.disk();
//! disk.publish_file(Path::new("position"), b"42")?;
//! sim.crash();
//!
//! let position = sim.disk().open_file(Path::new("position"))?;
//! let mut bytes = [0; 2];
//! position.read_exact_at(&mut bytes, 0)?;
//! assert_eq!(&bytes, b"42");
//! # Ok::<(), std::io::Error>(())
//! ```

pub use allocator::{release_free_memory, tune_allocator};
pub use blocks::Blocks;
pub use clock::{Clock, TimeSource, unix_ms, unix_time};
pub use disk::{Disk, Entry, Kind, Space, Stat};
pub use errors::{if_exists, is_name_collision, is_unreachable, lacks_handles};
pub use file::{File, Identity, Map};
pub use limits::{
    RUNTIME_HANDLES, RUNTIME_THREADS, allow_handles, ensure_handles, ensure_threads, mount_point,
    spare_handles,
};
pub use lock::{DirLock, LockError, Lost, name_of_owner};
pub use memory::{MemoryLimits, memory_limits};
pub use mutex::locked;
pub use own_names::OwnNames;
pub use paths::may_collide;
pub use platform::{PORTABLE_VARIABLE, ProcessCalls, is_portable, process_calls};
pub use private::{make_private, restrict_like};
pub use publish::is_unpublished;
pub use real::is_foreign_owner;
pub use scheduling::{Scheduling, request_long_slice};
pub use sendfile::{Sendable, is_sendable, send_file, send_parts};
pub use size_limit::{file_bytes_max, survive_size_limit};
pub use unnamed::create_unnamed_file;
pub use watch::Watch;

#[cfg(not(any(target_os = "linux", target_os = "macos")))]
compile_error!("Loghold supports only Linux and macOS");

mod allocator;
mod backend;
mod blocks;
mod clock;
mod disk;
mod errors;
mod file;
mod limits;
mod lock;
mod mapped;
mod memory;
mod mutex;
mod own_names;
mod paths;
mod platform;
mod private;
mod publish;
mod real;
mod scheduling;
mod sendfile;
#[cfg(feature = "sim")]
pub mod sim;
mod size_limit;
mod tree;
mod unnamed;
mod watch;
