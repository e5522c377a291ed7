//! Streams: the way of a record from its append to a table. Servers only translate requests into calls of this
//! crate.
//!
//! | Where | What |
//! |---|---|
//! | [`Streams`] | all streams of a process, and the one door by which a [`Change`] reaches them |
//! | [`Stream`] | one log with its tables: [`Read`]s, [`Figures`] and its [`Condition`]s |
//! | [`Site`], [`Rules`], [`Setting`] | where the streams with a name are, and what holds for all and for one |
//! | [`Output`] | the dataset that a plan makes of a stream: its snapshots, and its sealer |
//! | [`Catalog`] | the tables of all streams and of all sealed stores, by name |
//! | [`JournalSettings`], [`Standby`] | the copy of the logs in a bucket, and a daemon that waits to go on from it |
//! | [`back_up`] | a copy of a directory whose daemon runs |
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
