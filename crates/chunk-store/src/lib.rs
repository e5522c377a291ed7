//! The storage of a dataset's sealed chunks: their files, and the hash chain of manifests that lists them.
//!
//! | Where | What |
//! |---|---|
//! | [`Store`] | the objects of one dataset, in a directory or an object store |
//! | [`Place`] | the storage backend of a store; implement it to bring your own |
//! | [`Insisting`] | a guard that makes requests retry through a short outage |
//! | [`Copies`] | local copies of sealed files, which are read instead of the store |
//! | [`ManifestChain`], [`Manifest`] | the list of chunks, and what each contains |
//! | [`Summary`], [`SharedChunk`] | the statistics of a chunk's rows; a chunk as chains keep it in memory |
//! | [`Epoch`] | a snapshot of the chain, which allows older manifests and dead chunks to be deleted |
//! | [`ChunkId`] | the digest of a chunk's content |
//! | [`Origin`], [`compare_log`] | whether a log is the one that was sealed into the store |
//! | [`Role`], [`register`] | the consumers of that log |
//! | [`inspect`], [`repair`], [`Salvage`] | checking and recovering a damaged chain |
//! | [`spawn_store_work`] | using a store from a tokio task |
//! | [`Error`] | the errors of sealing and reading |
//!
//! ```
//! let dir = tempfile::tempdir()?;
//! let mut chain = chunk_store::ManifestChain::open(&format!("file://{}", dir.path().display()))?;
//! for chunk in chain.next_after(0)? {
//!     println!("{}..={}: {}", chunk.first_block, chunk.last_block, chunk.path);
//! }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod chain;
mod chain_state;
mod checkpoint;
pub mod checksum;
mod connection_settings;
mod copy;
mod disk_place;
mod entry;
mod epoch;
mod error;
mod failure_kind;
mod folder_place;
mod garbage_collection;
mod history;
mod inspection;
mod log_identity;
mod manifest;
mod operation;
mod origin;
mod outage_retry;
mod place;
mod remote_place;
mod roles;
mod salvage;
mod shared_chunk;
mod shared_runtime;
mod store;
mod summary;
mod throttling;
mod timeline_note;
mod timeouts;

pub use chain::ManifestChain;
pub use connection_settings::ConnectionSettings;
pub use epoch::Epoch;
pub use error::{Error, Halt};
pub use inspection::{Inspection, Problem, Problems, UnfinishedRepair, inspect, repair};
pub use log_identity::{compare_log, is_given_up, record_digest};
pub use manifest::{ChunkId, FileEntry, FileKind, Manifest, chunk_folder};
/// The library whose clients [`Store::of_client`] takes.
pub use object_store;
pub use origin::{Join, Origin};
pub use outage_retry::Insisting;
pub use place::{Copies, Created, Dated, Place, ReadBack};
pub use roles::{Role, is_relay, is_sealer, open_consumer, register, slowest_relay};
pub use salvage::Salvage;
pub use shared_chunk::SharedChunk;
pub use shared_runtime::spawn_store_work;
pub use store::{Checked, Store, missing_dir};
pub use summary::{ColumnRange, Summary};
