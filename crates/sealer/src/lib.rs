//! Seals a log into Parquet chunks in an object store, and reads the chunks and the log as one sequence of
//! records.
//!
//! | Where | What |
//! |---|---|
//! | [`Plan`] | what to seal, where chunks end, and where to store them |
//! | [`Proposal`] | a plan for a log, made from its records |
//! | [`Sealer`] | the loop that seals, one [`Step`] at a time |
//! | [`AsyncSealer`] | the same for async programs |
//! | [`why`] | how far a log is sealed, and what prevents the next chunk |
//! | [`Reading`] | the records of the chunks, then those of the log, as [`Line`]s |
//! | [`LiveStore`] | the same as objects, for engines that read files |
//! | [`Dataset`], [`SealedTables`] | the same as Iceberg tables |
//! | [`compact`] | merges small chunks |
//! | [`audit`] | verifies a store, and names what is missing |
//! | [`continue_store`] | lets a new or restored log continue a store |
//! | [`Store`] | where chunks are stored |
//! | [`ManifestChain`], [`Manifest`] | the list of chunks, and one chunk of it |
//! | [`Error`], [`Halt`] | what can go wrong, and why sealing stopped |
//!
//! ```
//! use rtrans::{Log, Options, Reader, TypeNo};
//! use sealer::{Plan, Sealer, Source, Step};
//!
//! # let home = tempfile::tempdir()?;
//! # let dir = home.path().join("log");
//! # let store = format!("file://{}", home.path().join("store").display());
//! let log = Log::open(&dir, Options::default())?;
//! for number in 0..10 {
//!     log.append(TypeNo(1), format!("block {number}").as_bytes())?;
//! }
//! let plan = Plan::parse(&format!(
//!     r#"
//!     dataset = "trial"
//!     store = "{store}"               # or s3://bucket/prefix, gs://, az://
//!     numbering = "one-per-block"
//!     finality = {{ lag = 0 }}
//!     [cut]
//!     records = 5
//!     [[table]]
//!     file = "records.parquet"
//!     columns = "raw"
//!     "#
//! ))?;
//! // A reader is enough as long as the plan does not trim the log.
//! let mut sealer = Sealer::open(plan, Source::Reader(Reader::open(&dir)?))?;
//! let mut blocks = Vec::new();
//! while let Step::Sealed(chunk) = sealer.step()? {
//!     blocks.push(chunk.first_block..=chunk.last_block);
//! }
//! assert_eq!(blocks, [0..=4, 5..=9]);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod async_sealer;
mod audit;
mod avro;
mod cells;
mod column;
mod column_ranges;
mod compact;
mod continuation;
mod dataset;
mod field_ids;
mod iceberg;
mod json;
mod json_path;
mod kept_heads;
mod live_store;
mod parquet_file;
mod plan;
mod propose;
mod reading;
mod resume_point;
mod rows;
mod scout;
mod sealer;
mod sealing;
mod tables;
mod time_text;
mod trial;
mod value;
mod walk;
mod why;

/// The types of other crates that occur in this one's signatures.
pub use {
    arrow_schema::TimeUnit,
    bytes,
    chunk_store::{Copies, Dated, Reach},
    host::{Clock, Disk},
    rtrans, serde_json,
};

pub use async_sealer::AsyncSealer;
pub use audit::{Audit, Depth, audit};
pub use chunk_store::{
    Checked, ChunkId, Created, Error, FileEntry, FileKind, Halt, Manifest, ManifestChain, Place, Problem,
    Store, compare_log, is_sealer, object_store,
};
pub use column::{Column, ColumnKind, Decimal};
pub use column_ranges::{Footers, ReadFooters};
pub use compact::{Compacted, Compaction, compact, compact_each};
pub use continuation::{Continuation, Continued, continue_store};
pub use dataset::{Dataset, SealedTables};
pub use iceberg::{IcebergFiles, IcebergManifests, IcebergTable, write_iceberg};
pub use json_path::JsonPath;
pub use live_store::LiveStore;
pub use plan::{
    Columns, Cut, Filter, Finality, Late, Layout, Numbering, Parent, Pending, Plan, Retain, Table,
};
pub use propose::Proposal;
pub use reading::{Covered, Line, Reading};
pub use sealer::{Sealer, Source, Step};
pub use time_text::{time_of_text, time_text};
pub use trial::{FIRST_CHUNK, MisfitKind, Misfits, Trial};
pub use why::{SealState, Why, trial, unplaced, why};
