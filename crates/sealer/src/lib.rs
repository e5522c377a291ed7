//! *Seals* (flushes) a write-ahead log into immutable Parquet chunks in an object store, and reads the chunks and the
//! log as one sequence of records.
//!
//! A chunk consists of whole *blocks*. A block is a single record, or consecutive records with the same block number,
//! such as those of one block of a blockchain.
//!
//! # Erase rows
//!
//! This is the only supported use: [`Keeper`], with [`Plan::parse`], [`Store::open`], [`Upkeep`] and [`Clock`].
//!
//! ```
//! use sealer::{Clock, Keeper, Plan, Store};
//!
//! # let home = tempfile::tempdir()?;
//! # let text = format!(
//! #     "dataset = 'events'\nstore = 'file://{}'\n[[table]]\nfile = 'events.parquet'\ncolumns = 'auto'",
//! #     home.path().join("store").display()
//! # );
//! # let log = rtrans::Log::open(home.path().join("log"), rtrans::Options::default())?;
//! # for _ in 0..3 {
//! #     log.append(rtrans::TypeNo(0), b"{}")?;
//! # }
//! # sealer::Sealer::open(Plan::parse(&text)?, sealer::Source::Writer(log))?.to_end().seal_all()?;
//! let plan = Plan::parse(&text)?;
//! let store = Store::open(&plan.store)?;
//! let upkeep = plan.upkeep.clone().unwrap_or_default();
//! let mut keeper = Keeper::new(plan, upkeep, &store, &Clock::system());
//! assert_eq!(keeper.erase(&[1, 3])?.rows, 2);
//! // Otherwise `Keeper::step` deletes the files with these rows after the grace period.
//! keeper.delete_dead_files()?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Internals
//!
//! All other items serve Loghold's own crates, and may change in any release.
//!
//! | Item | Purpose |
//! |---|---|
//! | [`Plan`] | the configuration: tables, chunk boundaries, and the store |
//! | [`Proposal`] | a starter plan |
//! | [`Shape`], [`Pin`] | a table's inferred schema; a type override for a column |
//! | [`Envelope`] | a record's value with its key, headers and timestamp |
//! | [`Sealer`] | the sealing loop, one [`Step`] at a time |
//! | [`why`] | sealing progress, and what blocks the next chunk |
//! | [`Misfits`], [`UnmappedValues`] | records that match no table; values that match no column |
//! | [`Reading`] | sealed and then unsealed records, as [`Line`]s |
//! | [`LiveTables`], [`SealedTables`], [`Dataset`] | the records as Iceberg tables |
//! | [`LiveStore`] | the records as objects, for engines that list files |
//! | [`NewestRows`] | a table's latest rows, formatted for display |
//! | [`Objects`], [`Scratch`] | files that exist only in this process, and their storage |
//! | [`Keeper`], [`Upkeep`] | the compactor and its settings: compaction, retention, erasure, garbage collection |
//! | [`compact`] | one compaction pass |
//! | [`SharedChain`] | manifests shared by the sealer, the compactor and the live tables of one process |
//! | [`Loss`], [`TableRepair`], [`accept_loss`] | repair of lost files from the log, or acceptance of their loss |
//! | [`PinGuard`], [`abandon_pin`] | cancellation and cleanup of a type override in progress |
//! | [`copy_table`] | an online copy of a store |
//! | [`audit`] | verification of a store |
//! | [`continue_store`] | continuation of a store by a new or restored log |
//! | [`first_in_step`], [`skip_lost_numbers`] | alignment of a table's record numbers with the log's ids |
//! | [`Store`] | the directory or bucket that contains the chunks |
//! | [`ManifestChain`], [`Manifest`] | the list of chunks; one entry of it |
//! | [`Error`], [`Halt`] | errors; reasons why sealing stopped |

mod files;
mod iceberg;
mod inference;
mod maintain;
mod plan;
mod proposal;
mod read;
mod rows;
mod seal;
mod sharing;
mod values;

/// The types of other crates that occur in this one's signatures.
pub use {
    arrow_schema::TimeUnit,
    budget, bytes,
    chunk_store::{ConnectionSettings, Copies, Dated},
    host::{Clock, Disk},
    rtrans, serde_json,
};

pub use chunk_store::{
    Checked, ChunkId, Created, Error, FileEntry, FileKind, Halt, Manifest, ManifestChain, Place, Problem,
    SharedChunk, Store, compare_log, is_sealer, object_store,
};
pub use files::scratch::Scratch;
pub use files::work::WorkGuard;
pub use iceberg::dataset::{Dataset, SealedTables};
pub use iceberg::footers::{Footers, ReadFooters};
pub use iceberg::listing::TableFile;
pub use iceberg::published::{
    IcebergFiles, has_foreign_iceberg, has_iceberg, latest_iceberg_metadata, write_iceberg,
};
pub use iceberg::table::{IcebergManifests, IcebergTable};
pub use inference::{
    Declared, DropEffect, Drops, DryRun, Kind, PastDrop, Pin, Purge, RecordCells, Shape, ShapedColumn,
    WholeRecord,
};
pub use maintain::audit::{Audit, Depth, audit};
pub use maintain::compact::{Compacted, compact};
pub use maintain::copy::copy_table;
pub use maintain::keeper::{Erased, Keeper, Kept};
pub use maintain::limits::last_bounds;
pub use maintain::loss::{Loss, accept_loss};
pub use maintain::numbers::{first_in_step, skip_lost_numbers};
pub use maintain::repair::TableRepair;
pub use maintain::repair_marker::RepairMarker;
pub use maintain::retention_clock::accept_clock;
pub use plan::upkeep::{Expiry, Upkeep};
pub use plan::{
    Columns, Cut, Filter, Finality, Late, Layout, Numbering, Parent, Pending, Plan, Retain, Table,
};
pub use proposal::Proposal;
pub use read::keys::KeyedRow;
pub use read::live_store::{LiveStore, Snapshots};
pub use read::live_tables::{LiveTables, TableStatus};
pub use read::newest::NewestRows;
pub use read::objects::Objects;
pub use read::reading::{Covered, Line, Reading};
pub use rows::unmapped_values::{UnmappedCount, UnmappedValues};
pub use rows::validation::{MisfitKind, Misfits, Validation};
pub use seal::continuation::{Continuation, Continued, continue_store};
pub use seal::pinning::{PinGuard, abandon_pin};
pub use seal::sealer::{Sealer, Source, Step};
pub use seal::why::{SealState, Why, dry_run, unplaced, why};
pub use sharing::SharedChain;
pub use values::column::Column;
pub use values::envelope::{Envelope, Stamp};
pub use values::json_path::JsonPath;
pub use values::time_text::time_text;
