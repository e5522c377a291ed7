//! Changes that delete records from a log: trims, rollbacks and log retention.

use crate::error::{Completion, Error};
use crate::log::group_name::ensure_not_used_by_kafka;
use crate::log::retention::LogRetention;
use crate::log::trim::{Trim, Trimmed, Truncate, trim, truncate};
use crate::stream::{NamedStream, Stream};
use crate::write::{Change, Preconditions, WritePermit};

/// Overrides a log's retention, and applies it. The override lasts until the process ends or the settings change.
#[derive(Clone, Debug)]
pub struct OverrideLogRetention(pub Vec<LogRetention>);

/// Deletes the records of partitions before an offset, or all of them, for Kafka's clients. Their rows stay. The response has
/// the new start offset of each partition.
#[derive(Clone, Debug)]
pub struct DeleteRecords(pub Vec<(u32, Option<u64>)>);

impl Change for DeleteRecords {
    type Response = Vec<Result<u64, Error>>;

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        permit.run_on_named(move |stream| stream.delete_records(&self.0))
    }
}

impl Change for Trim {
    type Response = Trimmed;

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        permit.run_blocking(move |stream| {
            // The records after a base could not be merged into it.
            if !self.force || stream.is_trimmed_by_compaction() {
                stream.ensure_not_compacted()?;
            }
            match stream.as_named() {
                Some(named) => named.trim_with_base(&self),
                None => trim(&stream.writer_for_trim()?, &self),
            }
        })
    }
}

impl Change for Truncate {
    type Response = Trimmed;

    fn preconditions(&self) -> Preconditions {
        Preconditions { rolls_back: true, ..Preconditions::default() }
    }

    async fn begin(self, permit: WritePermit) -> Result<Completion<Self::Response>, Error> {
        let Some(named) = permit.stream()?.as_named() else {
            return permit.run_blocking(move |stream| roll_back(stream, &stream.log().writer()?, self)).await;
        };
        let offset_assignment_lock = named.lock_offset_assigner().await;
        let paused_loads = named.log().source_appender.pause().await;
        let roll_back_topic = move |stream: &NamedStream| {
            let writer = stream.log().writer()?;
            let _offset_assignment_lock = offset_assignment_lock;
            let _paused_loads = paused_loads;
            // The log may not have finalized the records that another server has merged.
            if let Some(last) = stream.load_base()?.and_then(|base| base.end().previous())
                && self.after < last.get()
            {
                return Err(Error::Sealed(format!(
                    "the records up to {last} are final, after log compaction or an erasure"
                )));
            }
            let _commits = stream.prepare_groups_for_rollback()?;
            if !self.force {
                ensure_not_used_by_kafka(writer.reader())?;
            }
            stream.with_index_locked(|| roll_back(stream, &writer, self))
        };
        permit.run_on_named(roll_back_topic).await
    }
}

impl Change for OverrideLogRetention {
    type Response = ();

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        permit.run_blocking(|stream| stream.override_log_retention(self.0))
    }
}

fn roll_back(stream: &Stream, writer: &rtrans::Log, params: Truncate) -> Result<Trimmed, Error> {
    let _rollback_lock = host::locked(&stream.log().rollback_lock);
    let before = writer.reader().moment();
    let trimmed = truncate(writer, params)?;
    stream.log().handle_rollback(writer, before)?;
    Ok(trimmed)
}
