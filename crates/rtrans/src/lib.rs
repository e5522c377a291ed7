//! An embedded write-ahead log (WAL) with group commit, crash recovery and named consumers. It needs no server and no
//! async runtime. A log has one writer, and any number of readers in any process.
//!
//! Each record has a sequential id, its [`TransId`], starting at 1. A [`Consumer`] (a *backend*) stores the id of the
//! last record that it has processed, like a committed offset in Kafka. Delivery is at least once.
//!
//! ```
//! use rtrans::{Log, Options, TypeNo};
//!
//! # let dir = tempfile::tempdir()?;
//! # let dir = dir.path();
//! let log = Log::open(dir, Options::default())?;
//! let id = log.append(TypeNo(7), b"bytes")?; // returns after the fsync
//! let record = log.read(id)?.expect("it was appended just now");
//! assert_eq!(record.bytes, b"bytes");
//!
//! let mut backend = log.consumer("backend")?;
//! for record in backend.next_batch(100)? {
//!     backend.commit(record.id)?; // after a restart, the consumer resumes here
//! }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! A log keeps all records until it is trimmed. [`Log::limit_size`] makes it a bounded queue, which trims what all
//! consumers have committed.
//!
//! | Type | Purpose |
//! |---|---|
//! | [`Log`] | the writer: appends, retention, rollback |
//! | [`Reader`] | reads by id, range, type or timestamp; follows a writer in any process |
//! | [`Consumer`] | a named reader with a durable position |
//! | [`Parameters`], [`Options`] | the seven fixed parameters of a log; the options for opening it |
//! | [`Recovery`], [`Error`] | what crash recovery repaired; why a call failed |
//!
//! # Many logs in one process
//!
//! An idle log has no thread, and a small log uses 256 KiB of disk space. [`Log::rest`] also closes the file
//! descriptors of the log and of its open consumers. The next append or commit reopens them.
//!
//! # Features
//!
//! - `async` adds futures for any runtime. A [`Ticket`] is a future, and a [`Follow`] is a stream. `Log::open_async`,
//!   `Log::enqueue`, `Log::consumer_async`, `Consumer::batch` and `Consumer::save` open, append, read and commit without
//!   blocking.
//! - `serde` serializes ids, records and reports.
//!
//! No future waits for an fsync on the thread that polls it, except with [`Threads::None`]. Records are read on that
//! thread, usually from the page cache. [`Log::first_id`], [`Log::next_id`] and [`Log::last`] only read memory.
//! Dropping the last clone of an open log blocks until its writes are synced, so await `Log::close_async` first.
#![cfg_attr(
    feature = "async",
    doc = concat!("\n# An outbox with two backends\n\n```\n", include_str!("../examples/two_backends.rs"), "```")
)]

mod append;
mod append_key;
mod audit;
#[cfg(feature = "async")]
mod blocking_task;
mod bytes;
mod codec;
mod consumer_name;
mod control;
pub mod doctor;
mod error;
mod findings;
mod format1;
mod format2;
mod frame;
mod group_commit;
mod ids;
mod keys;
mod log;
mod maintenance;
mod metrics;
mod name_locks;
mod names;
mod newer_format;
mod options;
mod ownership;
mod parameters;
mod pieces;
mod positions;
mod read;
mod read_limit;
mod record;
mod recovery;
mod rewrite;
mod size_limit;
mod skips;
mod snapshot;
mod sources;
mod store;
mod sync;
mod tail_file;
mod ticket;
mod timelines;
mod unshare;
mod watched_file;
mod worker;

pub use host::{Clock, Disk, Scheduling, TimeSource};

pub use append::{Ack, Appended, Batch};
pub use append_key::{AppendKey, KeyedAppend};
pub use codec::Codec;
pub use error::{Corruption, Error};
pub use findings::{CheckProgress, Finding, FindingKind, Findings, Severity};
pub use format2::absent::{AbsentFiles, stand_in};
pub use ids::{NoPlace, Place, TransId, TypeNo};
pub use log::Log;
pub use maintenance::backup::BackedUp;
pub use maintenance::check::{Scrub, ScrubStop, check, check_on, check_watched};
pub use maintenance::cut::{Cut, CutFile};
pub use maintenance::import::{Imported, import, import_from, resume_import};
pub use maintenance::repair::{Action, Plan, Repaired, plan_repair, repair, repair_on};
pub use maintenance::retention::{Blocker, Consumers, Retention, Trimmed};
pub use metrics::Metrics;
pub use options::{Create, Level, Options, Threads, WhenFull};
pub use parameters::Parameters;
pub use read::consumer::{Consumer, ConsumerStatus};
pub use read::follow::{Follow, FollowStop};
pub use read::reader::{Moment, Reader};
pub use read::scan::{Batches, Scan, ScanRev};
pub use record::{IntoRecords, Peeked, Record, RecordBatch, RecordRef, Records};
pub use recovery::{Clamped, Recovery, Torn};
pub use size_limit::{AtLimit, Dropped};
pub use sources::{SourceKey, SourceLabel, SourceProgress, SourceSpan, Sources};
pub use ticket::Ticket;
pub use timelines::Likeness;
