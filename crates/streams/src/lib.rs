//! Streams: the way of a record from its append to a table. Servers only translate requests into calls of this
//! crate.
//!
//! | Where | What |
//! |---|---|
//! | [`Streams`] | the streams of a process by name, with one runtime and one budget of memory |
//! | [`Stream`] | one log: [`Change`]s, [`Read`]s and its [`Condition`]s |
//! | [`NamedStreams`] | the streams that producers make by sending to them, each with a table that shapes itself |
//! | [`Output`] | the dataset that a plan makes of a stream: its snapshots, and its sealer |
//! | [`Catalog`] | the tables of all streams and of all sealed stores, by name |
//! | [`Error`] | why a call fails |

mod catalog;
mod change;
mod condition;
mod crash;
mod error;
mod file_check;
mod log;
mod named;
mod output;
mod progress;
mod stream;
mod streams;
mod tasks;

pub use catalog::{Catalog, CatalogBucket, Namespace, path_in};
pub use change::{Change, Changed};
pub use condition::{Concern, Condition};
pub use crash::unless_crashed;
pub use error::Error;
pub use log::append::{Append, Appended, Form, RECORDS_MAX};
pub use log::home::Home;
pub use log::keep::Keep;
pub use log::producers::Sequence;
pub use log::read::{Read, Start};
pub use log::record_ref::RecordRef;
pub use log::state::{ConsumerState, LogState};
pub use log::trim::{Trim, Trimmed, Truncate, trim, truncate};
pub use named::{
    Claimed, ERASED_MAX, Erasing, Expire, Figures, Identity, IfClaimed, NamedStream, NamedStreams, Rules,
    SEALER, Site, TableCopies, expect_stream_name, parse_namespace, table_of,
};
pub use output::{Backlog, Event, Output, OutputSettings, PlanSource, Sealing};
pub use stream::{Stream, StreamSettings};
pub use streams::Streams;
pub use tasks::Task;
