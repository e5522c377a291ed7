//! The request for the progress of a stream's sources.

use rtrans::{SourceKey, SourceProgress};

use crate::error::{Completion, Error};
use crate::stream::NamedStream;
use crate::write::{Change, WritePermit};

/// Lists how far each source, such as a file, was appended to a stream.
///
/// It changes nothing, but takes the write path: a client that skips records relies on the response as on an
/// acknowledgement. So a fenced server must not give it, and with `--ack bucket` it waits for replication.
#[derive(Clone, Copy, Debug)]
pub struct ListSources;

/// The response to [`ListSources`].
#[derive(Clone, Debug, Default)]
pub struct SourceList {
    /// The sources that the stream remembers.
    pub sources: Vec<(SourceKey, SourceProgress)>,
    /// Whether the stream may have records of sources beyond those that are listed.
    pub is_incomplete: bool,
}

impl Change for ListSources {
    type Response = SourceList;

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        permit.run_on_named(list_sources)
    }
}

fn list_sources(stream: &NamedStream) -> Result<SourceList, Error> {
    let log = stream.log().writer()?;
    let sources = log.reader().sources()?;
    log.sync()?;
    // Damage may have destroyed the progress in a batch whose records were sealed.
    let is_damaged = stream.log().damage_check(log.reader()).is_damaged()?;
    Ok(SourceList { sources: sources.all().collect(), is_incomplete: sources.is_incomplete() || is_damaged })
}
