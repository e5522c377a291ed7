//! The change that adds records.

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

/// With more unsealed bytes than this, each append waits for the next chunk, but not longer than the time.
const UNSEALED_BYTES_MAX: u64 = 4 * CHUNK_BYTES;
const SLOWED_MAX: Duration = Duration::from_secs(2);

impl Change for Append {
    type Done = Appended;

    fn needs(&self) -> Needs {
        let has_key = self.key.is_some() || self.sequence.is_some();
        Needs { makes_stream: true, room: Some(self.body.len()), has_key, ..Needs::default() }
    }

    fn last_record(done: &Appended) -> Option<u64> {
        done.first.map(|first| first.get() + done.records - 1)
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
            // Its log makes these checks in the same step as the write.
            return Ok(());
        }
        self.count()?;
        let expected = match self.behind {
            Some(RecordRef::Place(place)) => Some(place.id),
            Some(RecordRef::Id(id)) => rtrans::TransId::new(id),
            None => None,
        };
        expected.map_or(Ok(()), |_| Err(rtrans::Error::Conflict { expected, found: None }.into()))
    }

    async fn begin(self, pass: Pass) -> Result<Answer<Appended>, Error> {
        let stream = pass.stream()?;
        if let Some(named) = stream.named()
            && locked(stream.log().flow()).unsealed_bytes > UNSEALED_BYTES_MAX
            && named.deaths.pause().is_none()
        {
            drop(Box::pin(timeout(SLOWED_MAX, stream.own()?.output.sealed.notified())).await);
        }
        match self.partition {
            Some(partition) => Box::pin(stream.begin_in_partition(self, partition)).await,
            None => stream.log().begin(self).await,
        }
    }
}
