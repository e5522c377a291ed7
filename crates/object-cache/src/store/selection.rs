//! Selection, the second step of a cached read: picks the version of an object that a request gets, so that a query
//! gets no mix of two versions after an overwrite.
//!
//! The rules are in [`History`](crate::history::History), which does no I/O. This file loads the Parquet footers that
//! they compare with the requested range, and sleeps when they make a request wait.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::TryStreamExt;
use object_store::path::Path;
use object_store::{Error, Result};
use tokio::task::spawn_blocking;

use crate::history::{Choice, QUIET, ReadKind, STALE_MAX};
use crate::part_bounds::PartBounds;
use crate::range_reader::{ReadOptions, is_version_gone, last_bytes, read, replaced};
use crate::store::CachedStore;
use crate::store::revalidation::Revalidation;
use crate::version::{Version, has_same_bytes};

/// How far a selection gets without I/O.
enum Step {
    Chosen(Choice),
    /// The rules have to compare the footers of these versions.
    NeedsFooters {
        older: Vec<Arc<Version>>,
        newest: Option<Arc<Version>>,
    },
}

impl CachedStore {
    /// Selects the version for a request. If the store's response in `revalidation` has another version, or the
    /// request has to wait, that response is dropped.
    pub(super) async fn choose(
        &self,
        location: &Path,
        kind: &ReadKind<'_>,
        revalidation: &mut Revalidation,
    ) -> Result<Arc<Version>> {
        let mut now = self.now();
        let deadline = now + STALE_MAX;
        loop {
            let choice = match self.try_choose(location, kind, now) {
                None => None,
                Some(Step::Chosen(choice)) => Some(choice),
                Some(Step::NeedsFooters { older, newest }) => {
                    Box::pin(self.read_footers(&older, newest.as_ref())).await?;
                    now = now.max(self.now());
                    let mut objects = self.objects();
                    let history = objects.get(location).map(|object| &mut object.history);
                    let content_address =
                        |version: Option<&Arc<Version>>| version.map(|version| Arc::as_ptr(&version.content));
                    match history {
                        // Another version has arrived meanwhile. This can repeat forever if the object changes faster
                        // than its footer downloads, so there is a deadline.
                        Some(history)
                            if content_address(history.newest()) != content_address(newest.as_ref()) =>
                        {
                            if now < deadline {
                                continue;
                            }
                            Some(Choice::Ambiguous)
                        }
                        history => history.map(|history| history.choose(kind, now)),
                    }
                }
            };

            match choice {
                Some(Choice::Version(version)) => {
                    revalidation.response.take_if(|response| {
                        !has_same_bytes(&response.meta, &version.meta) && response.meta != version.meta
                    });
                    return Ok(version);
                }
                Some(Choice::Wait(time)) => {
                    // Other requests must not stay queued behind this one while it sleeps.
                    revalidation.response = None;
                    revalidation.queue_guard = None;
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
                Some(Choice::Ambiguous) | None => return Err(replaced(location)),
            }
        }
    }

    /// Selects a version, unless that needs footers. Returns `None` if the object is not in the table.
    fn try_choose(&self, location: &Path, kind: &ReadKind<'_>, now: Duration) -> Option<Step> {
        let mut objects = self.objects();
        let history = &mut objects.get(location)?.history;
        let older = history.versions_to_compare(kind, now);
        if older.is_empty() {
            Some(Step::Chosen(history.choose(kind, now)))
        } else {
            Some(Step::NeedsFooters { older, newest: history.newest().cloned() })
        }
    }

    /// Returns the version that a listing reports for a changed object. A query may start with it.
    pub(super) async fn choose_for_list(&self, location: &Path) -> Option<Arc<Version>> {
        let version =
            self.choose(location, &ReadKind::QueryStart, &mut Revalidation::default()).await.ok()?;
        let mut objects = self.objects();
        let history = &mut objects.get(location)?.history;
        // The listing reports an older version, which counts as being read so that it stays available.
        if history.newest().is_some_and(|newest| !Arc::ptr_eq(newest, &version)) {
            history.record_read(&version, self.now());
        }
        Some(version)
    }

    /// Loads the footers of older versions, as far as they are cached. If any of these is Parquet, the footer of the
    /// newest version is needed too, and is fetched.
    async fn read_footers(&self, older: &[Arc<Version>], newest: Option<&Arc<Version>>) -> Result<()> {
        for version in older {
            version.content.check_overwritten();
            if version.content.bounds.get().is_some() {
                continue;
            }
            let copy = match version.content.copy() {
                Some(copy) => copy,
                None => self.find_copy(&version.meta).await,
            };
            let buffers = &self.cache.shared.buffers;
            let size = version.meta.size;
            let read_cached_tail = |len| {
                let copy = copy.clone();
                let buffers = buffers.clone();
                spawn_blocking(move || last_bytes(&copy, &buffers, size, len))
            };
            self.store_bounds(version, PartBounds::read(size, read_cached_tail).await?);
        }

        let is_newest_footer_needed = older.iter().any(|version| version.parquet().is_some());
        if let Some(newest) =
            newest.filter(|newest| is_newest_footer_needed && newest.content.bounds.get().is_none())
        {
            let bounds = PartBounds::read(newest.meta.size, |len| self.fetch_last(newest, len)).await?;
            self.store_bounds(newest, bounds);
        }
        Ok(())
    }

    /// Stores the offsets from a footer. `None` means that the footer is unavailable. Such a version is recorded as
    /// not being Parquet, but only once it is idle, because a download from before the replacement may still deliver
    /// the footer.
    fn store_bounds(&self, version: &Version, bounds: Option<PartBounds>) {
        let is_idle = self.now().saturating_sub(version.content.last_used()) >= QUIET;
        if let Some(bounds) = bounds.or_else(|| is_idle.then(PartBounds::default)) {
            // Another request may have been faster, with the same result.
            let _already_set = version.content.bounds.set(bounds);
        }
    }

    /// Returns the last bytes of a version, or `None` if the version has already been replaced.
    async fn fetch_last(&self, version: &Arc<Version>, len: u64) -> Result<Option<Bytes>> {
        let size = version.meta.size;
        let copy = self.open_copy(version).await;
        let pieces =
            read(&self.cache, &self.source, version, copy, size - len..size, None, ReadOptions::default())
                .await;
        let pieces = pieces.try_collect::<Vec<Bytes>>().await;
        match pieces.inspect_err(|error| self.record_failure(version, error)) {
            Ok(pieces) => Ok(Some(pieces.concat().into())),
            Err(error) if is_version_gone(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
