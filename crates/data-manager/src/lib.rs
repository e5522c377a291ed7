//! Keeps immutable chunks of a large history on local disks.
//!
//! Chunks are downloaded, verified, and published as a whole. A lookup by block number takes no lock, and the
//! chunk that it returns is pinned. A chunk's files are removed once it is no longer wanted and no reader has
//! it pinned.
//!
//! ```
//! # let home = tempfile::tempdir().unwrap();
//! # std::env::set_current_dir(home.path()).unwrap();
//! use std::collections::HashMap;
//! use data_manager::data_manager::DataManagerImpl;
//! use data_manager::data_chunk::DataChunk;
//!
//! // instantiate data manager
//! let data_manager = DataManagerImpl::default();
//! // download a chunk
//! let chunk = DataChunk {
//!     id: [1u8; 32],
//!     dataset_id: [1u8; 32],
//!     block_range: 0..35,
//!     files: HashMap::from([
//!         ("file.parquet".to_string(), "https://data.example/file.parquet".to_string())
//!     ]),
//! };
//! data_manager.download_chunk(chunk)?;
//! // find a specific chunk
//! let the_chunk = data_manager.find_chunk([1u8; 32], 0);
//! // delete available chunks
//! data_manager.delete_chunk([1u8; 32]);
//! // list available chunks
//! let chunks = data_manager.list_chunks();
//! # assert!(chunks.is_empty());
//! # Ok::<(), data_manager::error::Error>(())
//! ```
//!
//! A call records what is wanted and returns; the work happens in the background. This example waits for
//! blocks, and pins a chunk:
//!
//! ```
//! # let home = tempfile::tempdir().unwrap();
//! # let source = home.path().join("blocks.parquet");
//! # std::fs::write(&source, b"PAR1").unwrap();
//! # let url = format!("file://{}#size=4", source.display());
//! # let data_dir = home.path().join("data");
//! use std::collections::HashMap;
//! use std::sync::Arc;
//! use std::time::Duration;
//! use data_manager::data_chunk::DataChunk;
//! use data_manager::data_source::DataSource;
//! use data_manager::data_manager::{DataManagerImpl, Parts};
//! use data_manager::options::Options;
//! use data_manager::sources::FileSource;
//!
//! // Our own descriptors may name files of this machine; nobody else's may.
//! let files: Arc<dyn DataSource> = Arc::new(FileSource);
//! let parts = Parts { sources: vec![("file".to_string(), files)], ..Parts::default() };
//! let hold = DataManagerImpl::open_with(Options::new(data_dir), parts)?;
//! let files = HashMap::from([("blocks.parquet".to_string(), url)]);
//! hold.download_chunk(DataChunk { id: [1; 32], dataset_id: [7; 32], block_range: 0..36, files })?;
//!
//! let view = hold.wait_ready([7; 32], 0..36, Duration::from_secs(60))?;
//! assert!(view.gaps.is_empty());
//! let chunk = hold.find_chunk([7; 32], 35).expect("the wait ended well");
//! hold.delete_chunk([1; 32]);
//! assert!(hold.find_chunk([7; 32], 35).is_none(), "hidden at once");
//! assert_eq!(std::fs::read(chunk.path().join("blocks.parquet")).unwrap(), b"PAR1", "and still there for its readers");
//! # Ok::<(), data_manager::error::Error>(())
//! ```
//!
//! | Where | What |
//! |---|---|
//! | [`data_manager`] | the hold, [`DataManagerImpl`](data_manager::DataManagerImpl), and its trait |
//! | [`data_chunk`] | chunks, and pinned chunks |
//! | [`assignment`] | the whole set of wanted chunks in one call |
//! | [`descriptor`], [`dataset`] | chunks as JSON, and datasets by name |
//! | [`options`] | limits, addresses, mirrors |
//! | [`event`], [`status`] | changes as they happen, and the current state |
//! | [`lease`] | named pins that survive a restart |
//! | [`verify`] | checks of the files on disk |
//! | [`data_source`], [`sources`] | where files come from, and the trait for sources of your own |
//! | [`suggestion`] | the word that a misspelt one was meant to be |
//!
//! The hold evicts nothing by itself: a chunk stays until it is deleted or an assignment leaves it out.

pub mod assignment;
pub mod data_chunk;
pub mod data_manager;
pub mod data_source;
pub mod dataset;
pub mod descriptor;
pub mod error;
pub mod event;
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
mod faults;
mod file_name;
mod file_spec;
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
pub use host::{Clock, Disk, TimeSource};
pub use mounts::{AwayDir, away_dirs};
pub use options::Options;
/// The type of [`Parts::runtime`].
pub use tokio::runtime::Handle as RuntimeHandle;
