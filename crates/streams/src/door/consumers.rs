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

/// Sets the position of a group in a stream. The answer says whether the group has got its first one there, or has lost one.
#[derive(Clone, Debug)]
pub struct CommitGroup {
    /// The name of the group.
    pub group: String,
    /// The new position.
    pub position: GroupPosition,
}

/// Where a group is in a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupPosition {
    /// It has read this record. 0 stands for the place before the first record that there has ever been.
    After(u64),
    /// It is before the first record that the log has now.
    First,
    /// It has no position.
    Nowhere,
}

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
        pass.in_thread(move |stream| leave(stream, &self.0))
    }
}

impl Change for CommitGroup {
    type Done = bool;

    fn begin(self, pass: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        let (streams, consumer) = (pass.streams.clone(), consumer_of(&self.group));
        pass.in_thread(move |stream| {
            let position = match self.position {
                GroupPosition::After(id) => id,
                GroupPosition::First => stream.reader()?.first_id().get() - 1,
                GroupPosition::Nowhere => {
                    return match leave(stream, &consumer) {
                        Err(Error::NoConsumer(_)) => Ok(false),
                        left => left.map(|()| true),
                    };
                }
            };
            streams.note_group(&self.group)?;
            commit(stream, &consumer, RecordRef::Id(position))
        })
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
    opened.readings.commit((&opened.reader, opened.is_foreign), consumer, position, &stream.log().clock)
}

fn leave(stream: &Stream, consumer: &str) -> Result<(), Error> {
    let opened = stream.log().opened()?;
    opened.readings.leave(&opened.reader, consumer)
}
