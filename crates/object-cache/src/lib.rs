//! An [`ObjectStore`](object_store::ObjectStore) that caches another one: what is read stays on a local disk,
//! and comes from there the next time.
//!
//! ```
//! use std::sync::Arc;
//!
//! use object_cache::{Cache, CacheOptions, CachedStore};
//! use object_store::memory::InMemory;
//! use object_store::{ObjectStoreExt, path::Path};
//!
//! # let home = tempfile::tempdir()?;
//! # let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
//! # runtime.block_on(async {
//! let bucket = Arc::new(InMemory::new());
//! bucket.put(&Path::from("a.parquet"), "rows".into()).await?;
//!
//! let cache = Cache::open(home.path(), CacheOptions::default())?;
//! let store = CachedStore::new(&cache, "memory://bucket", bucket);
//! for _ in 0..2 {
//!     assert_eq!(store.get(&Path::from("a.parquet")).await?.bytes().await?, "rows");
//! }
//! assert_eq!(cache.counters().source_bytes, 4);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! # })?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! | Where | What |
//! |---|---|
//! | [`Cache`] | one directory with a size limit, for any number of stores |
//! | [`CachedStore`] | a store that is read through the cache |
//! | [`Copies`], [`LocalCopy`] | objects that are on this machine already, as files that the cache does not
//! manage |
//!
//! **Versions.** A request gets the version that the store has, or had at most [`FRESH`] ago. For up to ten
//! minutes it gets an earlier one, but only if it can mean nothing else: it names that version in `if_match`, or
//! it is a range of an object that is gone, or the range fits only the earlier Parquet footer. If the ranges of
//! a version that is being read also fit the new one, new queries wait for up to three seconds. Bytes of an
//! earlier version that are not cached are lost, and their reader gets `Error::Precondition`. A program that
//! writes through the same [`CachedStore`] reads what it wrote. A request that is marked as [`Immutable`] gets
//! the known version without a question to the store.
//!
//! **Bytes.** They are kept in blocks of 32 KiB, each with a checksum that is compared at every read, unless
//! the reader passes them to a socket unread. A damaged block is fetched again.
//! Nothing is synced: after a power cut, a block that did not reach the disk
//! counts as missing.

mod buffers;
mod cache;
mod copy;
mod entry;
mod fetches;
mod history;
mod hot_blocks;
mod immutable;
mod journal;
mod known;
mod part_bounds;
mod reading;
mod room;
mod sizes;
mod source;
mod store;
mod turns;
mod verified;
mod version;

/// The types of other crates that occur in this one's signatures.
pub use {
    buckets::Outage,
    host::{Disk, File},
    object_store,
};

pub use cache::{Cache, CacheOptions, Counters};
pub use copy::{Copies, LocalCopy};
pub use history::{FRESH, QUIET};
pub use immutable::Immutable;
pub use journal::VERSION_TIME_MAX;
pub use store::CachedStore;
