//! Manages a worker's local copy of a dataset: downloads immutable chunks, finds them by block number, lists them,
//! and deletes them.
//!
//! A *chunk* is a set of files that covers a range of *blocks*, the numbers that order a dataset's records. The entry
//! point is the data manager, [`DataManagerImpl`], which is also exported as [`Hold`]. Downloads and deletions run in
//! the background. Lookups and listings read memory, and take no lock.
//!
//! # A worker that follows an assignment
//!
//! A worker opens its data directory, applies each [`Assignment`] (the complete set of wanted chunks), and reads the
//! chunks that it finds by block number. Missing chunks are downloaded, and omitted ones are deleted.
//!
//! ```
//! # let home = tempfile::tempdir().unwrap();
//! # std::env::set_current_dir(home.path()).unwrap();
//! # for number in 0..3 { std::fs::write(format!("{number}.txt"), format!("chunk {number}")).unwrap(); }
//! use std::collections::HashMap;
//! use std::time::Duration;
//! use data_manager::assignment::{Dropping, Priority};
//! use data_manager::{Assignment, DataChunk, Hold, dataset_id};
//!
//! let manager = Hold::local("data")?;
//! let dataset = dataset_id("weather");
//! let chunk = |number: u8| DataChunk {
//!     id: [number; 32],
//!     dataset_id: dataset,
//!     block_range: u64::from(number) * 100..u64::from(number + 1) * 100,
//!     // A location is a path, or a URL such as https://… or s3://….
//!     files: HashMap::from([("rows.txt".to_owned(), format!("./{number}.txt"))]),
//! };
//! let assignment = |id: &str, numbers: [u8; 2]| Assignment {
//!     id: id.to_owned(),
//!     chunks: numbers.map(|number| (chunk(number), Priority::default())).into(),
//!     drop: Dropping::Now,
//! };
//!
//! manager.apply(assignment("first", [0, 1]))?;
//! manager.wait_ready(dataset, 0..200, Duration::from_secs(60))?;
//! let pinned = manager.find_chunk(dataset, 42).expect("its download is complete");
//!
//! manager.apply(assignment("second", [1, 2]))?;
//! manager.wait_ready(dataset, 100..300, Duration::from_secs(60))?;
//! assert!(manager.find_chunk(dataset, 42).is_none());
//! assert_eq!(std::fs::read_to_string(pinned.path().join("rows.txt"))?, "chunk 0");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! A [`ChunkRef`] *pins* its chunk: the files stay on disk until the last reference is dropped, even if the chunk is
//! deleted meanwhile. There is no automatic eviction. Complete chunks survive a restart; apply the assignment again to
//! resume the other downloads.
//!
//! | Task | Methods of [`Hold`] |
//! |---|---|
//! | open | [`open`](Hold::open), [`local`](Hold::local) |
//! | set all chunks | [`apply`](Hold::apply) |
//! | add or delete one chunk | [`download_chunk`](Hold::download_chunk), [`delete_chunk`](Hold::delete_chunk) |
//! | wait for blocks | [`wait_ready`](Hold::wait_ready); async: [`ready`](Hold::ready) |
//! | read | [`find_chunk`](Hold::find_chunk), [`find_range`](Hold::find_range), [`list_chunks`](Hold::list_chunks) |
//! | monitor | [`applied`](Hold::applied), [`watch`](Hold::watch), [`why`](Hold::why) |
//! | renew a token | [`set_headers`](Hold::set_headers) |
//! | close | [`close`](Hold::close); async: [`close_in_task`](Hold::close_in_task) |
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
//! A web server that needs authentication gets [`RequestHeaders`].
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
//! | [`headers`] | request headers for HTTP sources |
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

pub use crate::data_manager::{DataManager, DataManagerImpl, DataManagerImpl as Hold, Parts};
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
