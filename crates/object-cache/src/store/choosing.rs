//! The I/O for the version selection of [`History`](crate::history::History): loads the Parquet footers that its rules
//! compare, and sleeps when they make a request wait.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::TryStreamExt;
use object_store::path::Path;
use object_store::{Error, Result};
use tokio::task::spawn_blocking;

use crate::history::{Choice, LATE_MAX, QUIET, Want};
use crate::part_bounds::PartBounds;
use crate::reading::{Purpose, is_lost, last_bytes, read, replaced};
use crate::store::CachedStore;
use crate::store::asking::Told;
use crate::version::{Version, is_same};

impl CachedStore {
    /// Selects the version for a request. The response stays in `revalidation` only if it is of that version.
    pub(super) async fn choose(
        &self,
        location: &Path,
        want: &Want<'_>,
        told: &mut Told,
    ) -> Result<Arc<Version>> {
        let mut now = self.now();
        let latest = now + LATE_MAX;
        loop {
            let step = self.known().get(location).map(|object| {
                let history = &mut object.history;
                let older = history.compared(want, now);
                if older.is_empty() {
                    Ok(history.choose(want, now))
                } else {
                    Err((older, history.newest().cloned()))
                }
            });
            let choice = match step {
                Some(Err((older, newest))) => {
                    Box::pin(self.read_footers(&older, newest.as_ref())).await?;
                    now = now.max(self.now());
                    let mut known = self.known();
                    let history = known.get(location).map(|object| &mut object.history);
                    let address =
                        |version: Option<&Arc<Version>>| version.map(|version| Arc::as_ptr(&version.content));
                    match history {
                        // Another version has arrived meanwhile. This can repeat forever if the object changes faster
                        // than
                        // its footer downloads, so there is a deadline.
                        Some(history) if address(history.newest()) != address(newest.as_ref()) => {
                            if now < latest {
                                continue;
                            }
                            Some(Choice::Unclear)
                        }
                        history => history.map(|history| history.choose(want, now)),
                    }
                }
                step => step.and_then(Result::ok),
            };

            match choice {
                Some(Choice::Version(version)) => {
                    told.answer.take_if(|answer| {
                        !is_same(&answer.meta, &version.meta) && answer.meta != version.meta
                    });
                    return Ok(version);
                }
                Some(Choice::Wait(time)) => {
                    told.answer = None;
                    told.turn = None;
                    tokio::time::sleep(time).await;
                    now = self.now().max(now + time);
                }
                Some(Choice::Absent) => {
                    return Err(Error::NotFound {
                        path: location.to_string(),
                        source: "there is no such object".into(),
                    });
                }
                // If the history is missing, access was just denied to another request.
                Some(Choice::Unclear) | None => return Err(replaced(location)),
            }
        }
    }

    /// Returns the version that a listing reports for a changed object. A query may start with it.
    pub(super) async fn choose_for_list(&self, location: &Path) -> Option<Arc<Version>> {
        let version = self.choose(location, &Want::Beginning, &mut Told::default()).await.ok()?;
        let mut known = self.known();
        let history = &mut known.get(location)?.history;
        if history.newest().is_some_and(|newest| !Arc::ptr_eq(newest, &version)) {
            history.note_read(&version, self.now());
        }
        Some(version)
    }

    /// Loads the footers of older versions, as far as they are cached. If any of these is Parquet, the footer of the
    /// newest
    /// version is needed too, and is fetched.
    async fn read_footers(&self, older: &[Arc<Version>], newest: Option<&Arc<Version>>) -> Result<()> {
        for version in older {
            version.content.examine();
            if version.content.bounds.get().is_some() {
                continue;
            }
            let copy = match version.content.copy() {
                Some(copy) => copy,
                None => self.find_copy(&version.meta).await,
            };
            let buffers = &self.cache.shared.buffers;
            let size = version.meta.size;
            let last = |len| {
                let copy = copy.clone();
                let buffers = buffers.clone();
                spawn_blocking(move || last_bytes(&copy, &buffers, size, len))
            };
            self.note_bounds(version, PartBounds::read(size, last).await?);
        }

        let is_needed = older.iter().any(|version| version.parquet().is_some());
        if let Some(newest) = newest.filter(|newest| is_needed && newest.content.bounds.get().is_none()) {
            let bounds = PartBounds::read(newest.meta.size, |len| self.fetch_last(newest, len)).await?;
            self.note_bounds(newest, bounds);
        }
        Ok(())
    }

    /// Stores the offsets from a footer. A footer that is not cached only counts as lost once its version is idle,
    /// because a
    /// download from before the replacement may still deliver it.
    fn note_bounds(&self, version: &Version, bounds: Option<PartBounds>) {
        let is_unread = self.now().saturating_sub(version.content.used()) >= QUIET;
        if let Some(bounds) = bounds.or_else(|| is_unread.then(PartBounds::default)) {
            // Another request may have been faster, with the same result.
            let _known = version.content.bounds.set(bounds);
        }
    }

    /// Returns the last bytes of a version, or `None` if the version has already been replaced.
    async fn fetch_last(&self, version: &Arc<Version>, len: u64) -> Result<Option<Bytes>> {
        let size = version.meta.size;
        let copy = self.copy(version).await;
        let pieces =
            read(&self.cache, &self.source, (version, copy), size - len..size, None, Purpose::default())
                .await;
        match pieces.try_collect::<Vec<Bytes>>().await.inspect_err(|error| self.note_failure(version, error))
        {
            Ok(pieces) => Ok(Some(pieces.concat().into())),
            Err(error) if is_lost(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
