//! The changes of consumers, and of groups of readers.

use std::future::ready;

use futures_util::FutureExt;

use crate::door::{Change, Pass};
use crate::error::{Answer, Error, blocking};
use crate::log::group_name::consumer_of;
use crate::log::read::Start;
use crate::log::record_ref::RecordRef;
use crate::log::state::LogState;
use crate::stream::Stream;
use crate::stream::offsets::{GroupCommitted, GroupPosition, Offset};

/// Makes a consumer that begins here, unless there is one of this name. The answer says whether it is new.
#[derive(Clone, Debug)]
pub struct Join(pub String, pub Start);

/// Sets the position of a consumer, forward or back.
#[derive(Clone, Debug)]
pub struct Commit {
    /// The name of the consumer.
    pub consumer: String,
    /// If this record was rolled back since it was read, the position becomes the last record that was kept.
    pub position: RecordRef,
    /// Whether the caller may move a sealer or a relay. A trim would remove what these skip.
    pub may_administer: bool,
}

/// The answer to a [`Commit`].
#[derive(Clone, Debug)]
pub struct Committed {
    /// Whether the commit has made the consumer.
    pub is_new: bool,
    /// The log, with this consumer.
    pub state: LogState,
}

/// Removes a consumer.
#[derive(Clone, Debug)]
pub struct Leave(pub String);

/// Sets the offsets of a group in some partitions of a stream.
#[derive(Clone, Debug)]
pub struct CommitGroup {
    /// The name of the group.
    pub group: String,
    /// The new offsets.
    pub offsets: Vec<Offset>,
}

/// Stores what the members of a group have agreed on, or forgets it. Only the caller reads these bytes.
#[derive(Clone, Debug)]
pub struct StoreMembers(pub String, pub Option<Vec<u8>>);

/// Removes a group with its positions in all streams. The answer says whether there was one.
#[derive(Clone, Debug)]
pub struct ForgetGroup(pub String);

impl Change for Join {
    type Done = bool;

    fn begin(self, pass: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        pass.in_thread(move |stream| {
            let opened = stream.log().opened()?;
            opened.readings.join(&opened.reader, &self.0, self.1)
        })
    }
}

impl Change for Commit {
    type Done = Committed;

    fn begin(self, pass: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        // All in one thread, because each change of threads adds to the time of a commit.
        pass.in_thread(move |stream| {
            if !self.may_administer && stream.is_own_consumer(&self.consumer) {
                return Err(Error::OwnConsumer(self.consumer));
            }
            let is_new = commit(stream, &self.consumer, self.position)?;
            Ok(Committed { is_new, state: stream.state_of(&self.consumer)? })
        })
    }
}

impl Change for Leave {
    type Done = ();

    fn begin(self, pass: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        pass.in_thread(move |stream| stream.remove_consumer(&self.0))
    }
}

impl Change for CommitGroup {
    type Done = GroupCommitted;

    fn begin(self, pass: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        let streams = pass.streams.clone();
        pass.in_thread(move |stream| {
            if self.offsets.iter().any(|offset| offset.position != GroupPosition::Nowhere) {
                streams.note_group(&self.group)?;
            }
            stream.commit_offsets(&self.group, self.offsets)
        })
    }
}

impl Change for StoreMembers {
    type Done = ();

    fn begin(self, pass: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        let store =
            move || pass.streams.open_site()?.dir.save_members(&consumer_of(&self.0), self.1.as_deref());
        ready(Ok(blocking(store).boxed()))
    }
}

impl Change for ForgetGroup {
    type Done = bool;

    fn begin(self, pass: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        ready(Ok(blocking(move || pass.streams.remove_group(&self.0)).boxed()))
    }
}

fn commit(stream: &Stream, consumer: &str, position: RecordRef) -> Result<bool, Error> {
    let opened = stream.log().opened()?;
    let is_new = opened.readings.commit(
        (&opened.reader, opened.is_foreign),
        consumer,
        position,
        &stream.log().clock,
    )?;
    stream.forget_offsets(consumer).map(|()| is_new)
}
