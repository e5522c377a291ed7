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
//! **Versions.** A reader that begins with an object gets the version that the store has, or had at most
//! [`FRESH`] ago. It keeps that version while it runs, even if the object is replaced or deleted, or this
//! program restarts. Requests do not name their version, but they begin and end where a column chunk or a
//! page of it does. If bytes of an earlier version are not cached, they are lost: their reader gets an error,
//! and never bytes of another version. A program that writes through the same [`CachedStore`] reads what it
//! wrote.
//!
//! **Bytes.** They are kept in blocks of 32 KiB, each with a checksum that is compared at every read, unless
//! the reader passes them to a socket unread. A damaged block is fetched again.
//! Nothing is synced: after a power cut, a block that did not reach the disk
//! counts as missing.

mod cache;
mod entry;
mod journal;
mod part_bounds;
mod reading;
mod store;
mod verified;
mod versions;

/// The types of other crates that occur in this one's signatures.
pub use {
    buckets::Outage,
    host::{Disk, File},
    object_store,
};

pub use cache::{Cache, CacheOptions, Counters};
pub use reading::{Copies, LocalCopy};
pub use store::CachedStore;
pub use versions::{FRESH, QUIET, VERSION_TIME_MAX};
