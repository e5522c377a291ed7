//! The owners of a stream's consumers: the names of the tokens that use them. The server decides what follows from that.

use crate::error::Error;
use crate::stream::NamedStream;

impl NamedStream {
    /// Returns the owner of a consumer, which is empty for a token without a name. Does not block.
    pub fn owner_of(&self, consumer: &str) -> Option<String> {
        self.state.metadata().owners.get(consumer).cloned()
    }

    /// Gives a consumer its first owner, or takes that away.
    pub(crate) fn set_owner(&self, consumer: String, owner: Option<String>) -> Result<(), Error> {
        let is_known = self.owner_of(&consumer).is_some();
        if !is_known && self.reader()?.consumer_status(&consumer)?.is_none() {
            return Err(Error::NoConsumer(consumer));
        }
        self.state.update_metadata(|metadata, _| match owner {
            Some(owner) => _ = metadata.owners.entry(consumer).or_insert(owner),
            None => _ = metadata.owners.remove(&consumer),
        })
    }
}
