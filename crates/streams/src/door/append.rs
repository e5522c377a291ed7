//! The change that appends records.

use std::time::Duration;

use host::locked;
use sealer::Envelope;
use tokio::time::timeout;

use crate::door::{Change, Needs, Pass};
use crate::error::{Answer, Error};
use crate::log::append::{Append, Appended, Form};
use crate::log::record_ref::RecordRef;
use crate::stream::Stream;
use crate::stream::named::CHUNK_BYTES;

/// Backpressure from the sealer: above this backlog, each append waits for the next sealed chunk.
const UNSEALED_BYTES_MAX: u64 = 4 * CHUNK_BYTES;

/// The longest delay that backpressure from the sealer adds to one append.
const SLOWED_MAX: Duration = Duration::from_secs(2);

impl Change for Append {
    type Done = Appended;

    fn needs(&self) -> Needs {
        let has_key = self.key.is_some() || self.sequence.is_some();
        Needs { makes_stream: true, room: Some(self.body.len()), has_key, ..Needs::default() }
    }

    fn last_record(appended: &Appended) -> Option<u64> {
        appended.first.map(|first| first.get() + appended.records - 1)
    }

    fn check(&self, stream: Option<&Stream>) -> Result<(), Error> {
        let is_named = stream.is_none_or(|stream| stream.named().is_some());
        if is_named && Envelope::is_type(rtrans::TypeNo(self.type_no)) && self.form != Form::Envelopes {
            return Err(Error::Invalid(format!(
                "the type {} is kept for the records that have an envelope",
                self.type_no
            )));
        }
        if stream.is_some() {
            // An existing log validates the rest atomically with the write.
            return Ok(());
        }
        // Validate up front, so that an invalid append does not create a stream.
        self.count()?;
        let expected = match self.behind {
            Some(RecordRef::Place(place)) => Some(place.id),
            Some(RecordRef::Id(id)) => rtrans::TransId::new(id),
            None => None,
        };
        if expected.is_some() {
            return Err(rtrans::Error::Conflict { expected, found: None }.into());
        }
        Ok(())
    }

    async fn begin(self, permit: Pass) -> Result<Answer<Appended>, Error> {
        let stream = permit.stream()?;
        if let Some(named) = stream.named()
            && locked(stream.log().flow()).unsealed_bytes > UNSEALED_BYTES_MAX
            && named.deaths.pause().is_none()
        {
            let next_chunk = stream.own()?.output.sealed.notified();
            let _sealed_or_timed_out = Box::pin(timeout(SLOWED_MAX, next_chunk)).await;
        }
        match self.partition {
            Some(partition) => Box::pin(stream.begin_in_partition(self, partition)).await,
            None => stream.log().begin(self).await,
        }
    }
}
