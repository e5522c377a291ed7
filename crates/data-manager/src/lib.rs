//! Manages a worker's local copy of a dataset: downloads immutable chunks, finds them by block number, lists them,
//! and deletes them.
//!
//! A *chunk* is a set of files that covers a range of *blocks*, the numbers that order a dataset's records. The entry
//! point is the data manager, [`DataManagerImpl`](data_manager::DataManagerImpl), which is also exported as [`Hold`].
//! Downloads and deletions run in the background. Lookups and listings read memory, and take no lock.
//!
//! ```
//! # let home = tempfile::tempdir().unwrap();
//! # std::env::set_current_dir(home.path()).unwrap();
//! # std::fs::write("blocks.parquet", b"PAR1").unwrap();
//! use std::collections::HashMap;
//! use std::time::Duration;
//! use data_manager::data_chunk::DataChunk;
//! use data_manager::data_manager::DataManagerImpl;
//!
//! let manager = DataManagerImpl::local("data")?;
//! let id = [1; 32];
//! let dataset_id = [7; 32];
//! let files = HashMap::from([("blocks.parquet".to_owned(), "./blocks.parquet".to_owned())]);
//! manager.download_chunk(DataChunk { id, dataset_id, block_range: 0..36, files })?;
//! manager.wait_chunk(id, Duration::from_secs(60))?;
//!
//! let chunk = manager.find_chunk(dataset_id, 35).expect("the download is complete");
//! manager.delete_chunk(id);
//! assert!(manager.list_chunks().is_empty());
//! assert!(chunk.path().join("blocks.parquet").exists(), "the reference pins the files");
//! # Ok::<(), data_manager::Error>(())
//! ```
//!
//! A [`ChunkRef`] *pins* its chunk: the files stay on disk until the last reference is dropped, even if the chunk is
//! deleted meanwhile. There is no automatic eviction. A chunk stays until you delete it, or apply an [`Assignment`]
//! (the complete set of wanted chunks) that omits it.
//!
//! # Sources
//!
//! [`local`](Hold::local) accepts paths, `file://` URLs and private addresses, so use it only with chunk descriptors
//! that you trust. `default()`, [`new`](Hold::new) and [`open`](Hold::open) with default options accept only public
//! web servers and buckets:
//!
//! ```
//! # let home = tempfile::tempdir().unwrap();
//! # std::env::set_current_dir(home.path()).unwrap();
//! # use std::collections::HashMap;
//! # use data_manager::data_chunk::DataChunk;
//! # use data_manager::data_manager::DataManagerImpl;
//! let manager = DataManagerImpl::default();
//! let chunk = |location: &str| DataChunk {
//!     id: [1; 32],
//!     dataset_id: [7; 32],
//!     block_range: 0..36,
//!     files: HashMap::from([("blocks.parquet".to_owned(), location.to_owned())]),
//! };
//! assert!(manager.check_chunk(chunk("https://data.example/blocks.parquet")).is_ok());
//! assert!(manager.check_chunk(chunk("/srv/blocks.parquet")).is_err());
//! ```
//!
//! # Modules
//!
//! | Module | Contents |
//! |---|---|
//! | [`data_manager`] | the data manager and its trait |
//! | [`data_chunk`] | chunks and their ids |
//! | [`assignment`] | the complete set of wanted chunks, applied in one call |
//! | [`descriptor`], [`dataset`] | chunk descriptors in JSON; dataset names |
//! | [`options`] | limits, allowed sources, mirrors |
//! | [`event`], [`status`] | change notifications; the current state |
//! | [`lease`] | named pins that survive a restart |
//! | [`verify`] | checksum verification of the files on disk |
//! | [`data_source`], [`sources`] | the trait for custom sources; HTTP, object stores and local files |
//! | [`suggestion`] | spelling suggestions for error messages |

pub mod assignment;
pub mod data_chunk;
pub mod data_manager;
pub mod data_source;
pub mod dataset;
pub mod descriptor;
pub mod error;
pub mod event;
pub mod headers;
pub mod lease;
pub mod options;
pub mod sources;
pub mod status;
pub mod suggestion;
pub mod verify;

mod backoff;
mod cancel;
mod catalogue;
mod data_dir;
mod data_dirs;
mod digest;
mod download;
mod download_error;
mod file_name;
mod file_spec;
mod io_errors;
mod milliseconds;
mod mounts;
mod on_disk;
mod pool;
mod sorted;
mod sync;
mod tasks;
mod text;

pub use crate::data_manager::{DataManager, DataManagerImpl as Hold, Parts};
pub use assignment::Assignment;
pub use catalogue::chunk_ref::ChunkRef;
pub use catalogue::snapshot::RangeView;
pub use data_chunk::{BlockRange, ChunkId, DataChunk, DataChunkRef, DatasetId, dataset_id};
pub use error::{Error, ErrorKind};
pub use headers::RequestHeaders;
pub use host::{Clock, Disk, TimeSource};
pub use mounts::{AwayDir, away_dirs};
pub use options::Options;
/// The type of [`Parts::runtime`].
pub use tokio::runtime::Handle as RuntimeHandle;
