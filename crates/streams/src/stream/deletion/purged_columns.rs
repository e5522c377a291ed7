//! Keeps the values of purged columns out of the log.

use rtrans::TypeNo;
use sealer::{Pin, Purge};
use tokio::sync::RwLockReadGuard;

use crate::error::Error;
use crate::log::append::Append;
use crate::stream::NamedStream;
use crate::task::blocking;

impl NamedStream {
    /// Removes the values of a dropped column from all later appends. On return, each earlier one has been enqueued.
    pub(crate) fn purge_column(&self, path: String) -> Result<(), Error> {
        self.ensure_not_compacted()?;
        self.state.update_metadata(|metadata, now_ms| metadata.purge(path, now_ms))?;
        drop(self.state.appending.blocking_write());
        Ok(())
    }

    /// Removes the purged values from an append. The guard must be held until the append is enqueued.
    pub(crate) async fn without_purged(
        &self,
        append: Append,
    ) -> Result<(Append, RwLockReadGuard<'_, ()>), Error> {
        let guard = self.state.appending.read().await;
        let settings = self.settings();
        if settings.purging_pins.is_empty() {
            return Ok((append, guard));
        }
        let name = self.name().to_owned();
        Ok((blocking(move || strip(append, &settings.purging_pins, &name)).await?, guard))
    }
}

fn strip(append: Append, pins: &[Pin], stream: &str) -> Result<Append, Error> {
    let purge = Purge::new(pins);
    let type_no = TypeNo(append.type_no);
    append.edited(|index, record| {
        purge.strip(type_no, record).map_err(|reason| {
            let paths: Vec<String> = pins.iter().filter(|pin| pin.is_dropped()).map(Pin::path).collect();
            Error::Invalid(format!(
                "nothing was appended: {stream} keeps {} out of its log, and cannot remove that from record {} of \
                 this batch, because {reason}. Fix the producer, or accept the column again by pinning it as auto",
                paths.join(" and "),
                index + 1
            ))
        })
    })
}
