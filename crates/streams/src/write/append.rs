//! The change that appends records.

use std::time::Duration;

use host::locked;
use sealer::Envelope;
use tokio::time::timeout;

use crate::error::{Completion, Error};
use crate::log::append::{Append, Appended, BodyFormat, TABLE_ONLY};
use crate::log::record_ref::RecordRef;
use crate::log::sources::validate_parts;
use crate::stream::Stream;
use crate::stream::named::CHUNK_BYTES;
use crate::write::{Change, Preconditions, WritePermit};

/// Backpressure from the sealer: while more bytes than this are unsealed, each append waits for the next sealed chunk.
const UNSEALED_BYTES_MAX: u64 = 4 * CHUNK_BYTES;

/// The longest delay that backpressure from the sealer adds to one append.
const BACKPRESSURE_DELAY_MAX: Duration = Duration::from_secs(2);

impl Change for Append {
    type Response = Appended;

    fn preconditions(&self) -> Preconditions {
        let has_key = self.key.is_some() || self.sequence.is_some();
        Preconditions {
            creates_stream: true,
            append_bytes: Some(self.body.len()),
            is_deduplicated: has_key,
            ..Preconditions::default()
        }
    }

    fn last_record(appended: &Appended) -> Option<u64> {
        appended.first.map(|first| first.get() + appended.records - 1)
    }

    fn validate(&self, stream: Option<&Stream>) -> Result<(), Error> {
        let is_named = !stream.is_some_and(Stream::is_single_log);
        if is_named && Envelope::is_type(rtrans::TypeNo(self.type_no)) && self.format != BodyFormat::Envelopes
        {
            return Err(Error::Invalid(format!(
                "the type {} is reserved for records that have an envelope",
                self.type_no
            )));
        }
        if is_named && self.type_no == TABLE_ONLY.0 && stream.is_some_and(Stream::is_compacted) {
            return Err(Error::Invalid(
                "a compacted topic takes no records that are only for its table: load them into another stream".to_owned(),
            ));
        }
        validate_parts(self)?;
        if stream.is_some() {
            // An existing log checks the records and `expected_last` itself, atomically with the write.
            return Ok(());
        }
        // Validate up front, so that an invalid append does not create a stream.
        self.record_count()?;
        let expected = match self.expected_last {
            Some(RecordRef::Place(place)) => Some(place.id),
            Some(RecordRef::Id(id)) => rtrans::TransId::new(id),
            None => None,
        };
        if expected.is_some() {
            return Err(rtrans::Error::Conflict { expected, found: None }.into());
        }
        Ok(())
    }

    async fn begin(self, permit: WritePermit) -> Result<Completion<Appended>, Error> {
        let stream = permit.stream()?;
        if stream.is_single_log() && self.partition.is_none() {
            return stream.log().begin_append(self).await;
        }
        let named = stream.to_named()?;
        if locked(stream.log().ingest_rate()).unsealed_bytes > UNSEALED_BYTES_MAX
            && named.state.crash_guard.pause_reason().is_none()
        {
            let next_chunk = named.output.sealed.notified();
            let _sealed_or_timed_out = Box::pin(timeout(BACKPRESSURE_DELAY_MAX, next_chunk)).await;
        }
        let (append, _until_enqueued) = named.without_purged(self).await?;
        match append.partition {
            Some(partition) => Box::pin(named.begin_in_partition(append, partition)).await,
            None => stream.log().begin_append(append).await,
        }
    }
}
