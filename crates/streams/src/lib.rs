//! Streams: everything between the append of a record and its row in a table. Protocol servers only translate requests
//! into calls of this crate.
//!
//! | Item | Purpose |
//! |---|---|
//! | [`Streams`] | all streams of a process, and the write path that every [`Change`] takes |
//! | [`Stream`] | one log with its tables: reads, statistics and health [`Condition`]s |
//! | [`NodeConfig`], [`StreamDefaults`], [`Setting`] | where named streams are stored, and their settings |
//! | [`Output`] | the dataset that a plan derives from a stream: its snapshots and its sealer |
//! | [`Catalog`] | the tables of all streams and sealed stores, by name |
//! | [`JournalSettings`], [`Standby`] | replication of the logs to a bucket, and failover |
//! | [`back_up`] | online backup of a data directory |
//! | [`Error`] | why a call fails |

mod catalog;
mod condition;
mod crash;
mod door;
mod error;
mod file_check;
mod log;
mod output;
mod progress;
mod registry;
mod site;
mod stream;
mod task;
mod threads;

pub use crate::log::group_name::{consumer_of, is_of_group};
pub use crate::site::own_files::ensure_no_foreign_entries;
pub use crate::stream::erased::ErasedRecords;
pub use catalog::{Catalog, CatalogBucket, Namespace, OpenTable, path_in};
pub use condition::{Concern, Condition};
pub use crash::unless_crashed;
pub use door::consumers::{Commit, CommitGroup, Committed, ForgetGroup, Join, Leave, StoreMembers};
pub use door::log::KeepForNow;
pub use door::streams::{Make, Remove, RemoveOnly, Set};
pub use door::tables::{AcceptLoss, CancelPins, Erase, Furnish, Resume};
pub use door::{Change, Needs, Pass, To};
pub use error::{Answer, Error};
pub use log::append::{Append, Appended, Form, RECORDS_MAX};
pub use log::epochs::Epochs;
pub use log::home::Home;
pub use log::keep::Keep;
pub use log::mark::{Mark, PARTITIONS_MAX};
pub use log::producers::Sequence;
pub use log::read::{Read, Start};
pub use log::record_ref::RecordRef;
pub use log::state::{ConsumerState, LogState};
pub use log::trim::{Trim, Trimmed, Truncate, trim, truncate};
pub use output::{Backlog, Event, Output, OutputSettings, PlanSource, Sealing, StoreSpace};
pub use registry::Streams;
pub use site::Site;
pub use site::backup::{BackedUp, back_up};
pub use site::cards::folders_of_tables;
pub use site::claim::{Ack, Door, IfClaimed, Owner};
pub use site::copies::TableCopies;
pub use site::identity::{Claimed, Identity};
pub use site::journal::JournalSettings;
pub use site::journal::standby::{Beginning, Sight, Standby};
pub use site::name::{SEALER, expect_stream_name, parse_namespace, table_of};
pub use site::rules::{Expire, Rules};
pub use site::settings::{Cleanup, InForce, Setting, Shown, Source, parse_partitions};
pub use stream::erasure::{ERASED_MAX, Erasing, PENDING_ERASED_MAX};
pub use stream::figures::Figures;
pub use stream::loss::Losses;
pub use stream::offsets::{GroupCommitted, GroupPosition, Offset, Offsets};
pub use stream::settings::Consent;
pub use stream::table::About;
pub use stream::topic::Topic;
pub use stream::{Stream, StreamSettings};
pub use task::Task;

#[cfg(test)]
#[path = "../tests/unit/simulation/mod.rs"]
mod simulation;
