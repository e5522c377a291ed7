//! Streams: everything between the append of a record and its row in a table. Protocol servers only translate requests
//! into calls of this crate.
//!
//! | Item | Purpose |
//! |---|---|
//! | [`Streams`] | all streams of a process, and the write path that every [`Change`] takes |
//! | [`Stream`] | one log with its tables: reads, statistics and health [`Condition`]s |
//! | [`NamedStream`] | what only a stream with a name has: its table, partitions, settings and erasures |
//! | [`Topic`], [`Base`] | a stream as Kafka clients see it, and its compacted records |
//! | [`NodeConfig`], [`StreamDefaults`], [`Setting`] | where named streams are stored, and their settings |
//! | [`DefinitionMap`], [`EditDefinitions`] | the schemas and views of the namespace |
//! | [`Output`] | the dataset that a plan derives from a stream: its snapshots and its sealer |
//! | [`Catalog`] | the tables of all streams and sealed stores, by name |
//! | [`JournalSettings`], [`Standby`] | replication of the logs to a bucket, and failover |
//! | [`back_up`] | online backup of a data directory |
//! | [`Error`] | why a call fails |

mod base;
mod catalog;
mod condition;
mod error;
mod file_check;
pub(crate) mod id_set;
mod journal;
mod log;
pub(crate) mod metadata;
mod node;
mod output;
mod panic_guard;
mod registry;
mod stall_tracker;
mod stream;
mod task;
mod threads;
mod workers;
mod write;

pub use crate::id_set::IdSet;
pub use crate::journal::JournalSettings;
pub use crate::journal::check::{JournalGaps, check_journals, journal_gaps};
pub use crate::log::group_name::{consumer_for_group, is_group_consumer};
pub use crate::metadata::claim::{Ack, Endpoints};
pub use crate::metadata::defaults::{StreamDefaults, TableRetentionRule};
pub use crate::metadata::definitions::{DefinitionEdit, DefinitionMap, check_definitions};
pub use crate::metadata::identity::{ClaimedNamespace, Identity};
pub use crate::metadata::name::{SEALER, ensure_stream_name, parse_namespace, table_of};
pub use crate::metadata::own_files::ensure_no_foreign_entries;
pub use crate::metadata::owner::{Challenge, Owner};
pub use crate::metadata::ownership::IfClaimed;
pub use crate::metadata::settings::{
    CleanupPolicy, EffectiveSettings, Setting, SettingSource, SettingView, UnknownSchemas, parse_partitions,
};
pub use crate::metadata::store::folders_of_tables;
pub use crate::node::standby::{OwnerStatus, Standby, StartRole, Unanswered};
pub use crate::stream::deletion::unreadable::UnreadableRecords;
pub use base::Base;
pub use base::segment::{Segment, SegmentRecords, TopicRecord};
pub use base::store::check_base;
pub use catalog::{Catalog, CatalogBucket, Namespace, OpenTable, path_in, without_alias};
pub use condition::{Condition, ConditionKind};
pub use error::{
    AmbiguousId, Completion, Damage, Error, Limit, MessageWithSource, NoStream, NotOwner, Superseded,
    Unconsumed, WrongLog,
};
pub use log::append::{Append, Appended, BodyFormat, RECORDS_MAX, TABLE_ONLY};
pub use log::group_offsets::GroupOffsets;
pub use log::index_entry::{IndexEntry, PARTITIONS_MAX};
pub use log::leader_epochs::LeaderEpochs;
pub use log::location::LogLocation;
pub use log::producers::BatchSequence;
pub use log::read::{ReadSpec, StartPosition};
pub use log::record_ref::RecordRef;
pub use log::retention::LogRetention;
pub use log::sources::{LoadMode, SourcePart};
pub use log::state::{ConsumerState, LogState};
pub use log::trim::{Trim, Trimmed, Truncate, trim, truncate};
pub use node::NodeConfig;
pub use node::backup::{BackupReport, back_up};
pub use node::definitions::VIEW_PREFIX;
pub use node::table_cache::TableCache;
pub use output::{Backlog, Output, OutputEvent, OutputSettings, PlanSource, SealingMode, StoreSpace};
pub use panic_guard::catch_panic;
pub use registry::Streams;
pub use stream::declaring::{DeclaredColumn, FoundColumns, LookUpColumns};
pub use stream::deletion::erasure::{ERASED_MAX, ErasureProgress};
pub use stream::reading::RecordReader;
pub use stream::recovery::loss::Losses;
pub use stream::schema_health::SchemaProblem;
pub use stream::settings::Confirmation;
pub use stream::stats::StreamStats;
pub use stream::table::StreamInfo;
pub use stream::topics::offsets::{GroupCommitted, GroupPosition, OffsetCommit};
pub use stream::topics::readers::ClientKey;
pub use stream::topics::topic::{Topic, Visit};
pub use stream::{NamedStream, SingleLogConfig, Stream};
pub use task::{Task, blocking};
pub use write::consumers::{
    Commit, CommitGroup, Committed, CreateConsumer, RemoveConsumer, RemoveGroup, SetOwner, StoreMembers,
};
pub use write::declare::{DeclareColumns, DeclareSchema, WidenColumn};
pub use write::definitions::EditDefinitions;
pub use write::log::{DeleteRecords, OverrideLogRetention};
pub use write::sources::{FileLabel, LabelSources, LabelUpdate, ListSources, Source, SourceList};
pub use write::streams::{Create, Remove, RemoveById, UpdateSettings};
pub use write::tables::{
    AcceptLoss, CancelPins, EnsureSchema, Erase, IndexChunk, PurgeLog, Resume, ScrubLog,
};
pub use write::{Backoff, Change, Preconditions, Target, WritePermit};

#[cfg(test)]
#[path = "../tests/unit/simulation/mod.rs"]
mod simulation;
