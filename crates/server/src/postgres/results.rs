//! `Results`: the open results of one connection, which are that of its running statement and those of its suspended
//! portals.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quantity::show_duration;
use query_wire::{QueryError, QueryErrorKind};
use tokio::sync::mpsc::Receiver;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::auth::permissions::Permissions;
use crate::query::ResultPiece;

/// A suspended result is discarded if its client does not go on reading it within this time.
const SUSPENSION_TIMEOUT: Duration = Duration::from_mins(10);

/// The size limit of a piece, and so of what the state machine keeps for a suspended portal.
const PIECE_BYTES_MAX: usize = 64 << 10;

pub(super) struct Results<Id> {
    open: BTreeMap<Id, OpenResult>,
    /// The result that the client is waiting for.
    active: Option<Id>,
    /// When its `statement_timeout` ends.
    deadline: Option<Instant>,
}

struct OpenResult {
    source: Result<Source, QueryError>,
    /// The token's permissions when the query started.
    permissions: Arc<Permissions>,
    /// Set while the result is suspended, and has not failed.
    expires_at: Option<Instant>,
}

struct Source {
    /// The rest of a piece that exceeds [`PIECE_BYTES_MAX`].
    unread: Bytes,
    pieces: Receiver<ResultPiece>,
    /// Tells the spool whether the client is fetching. `None` until the first suspension.
    is_fetching: Option<watch::Sender<bool>>,
}

impl<Id: Copy + Ord> Results<Id> {
    pub(super) fn new() -> Results<Id> {
        Results { open: BTreeMap::new(), active: None, deadline: None }
    }

    pub(super) fn insert(&mut self, id: Id, pieces: Receiver<ResultPiece>, permissions: Arc<Permissions>) {
        let source = Ok(Source { unread: Bytes::new(), pieces, is_fetching: None });
        self.open.insert(id, OpenResult { source, permissions, expires_at: None });
    }

    pub(super) fn activate(&mut self, id: Id, timeout: Option<Duration>) {
        self.active = Some(id);
        self.deadline = timeout.map(|timeout| Instant::now() + timeout);
        if let Some(result) = self.open.get_mut(&id) {
            result.expires_at = None;
            if let Ok(Source { is_fetching: Some(is_fetching), .. }) = &result.source {
                is_fetching.send_replace(true);
            }
        }
    }

    fn deactivate(&mut self, id: Id) {
        if self.active == Some(id) {
            self.active = None;
            self.deadline = None;
        }
    }

    /// Starts a result's timeout. On its first suspension, `spool` gets the unread bytes, the query's receiver, and
    /// whether the client is fetching. It returns the receiver to use from then on.
    pub(super) fn suspend(
        &mut self,
        id: Id,
        spool: impl FnOnce(Bytes, Receiver<ResultPiece>, watch::Receiver<bool>) -> Receiver<ResultPiece>,
    ) {
        self.deactivate(id);
        let Some(mut result) = self.open.remove(&id) else { return };
        result.source = result.source.map(|source| {
            if let Some(is_fetching) = &source.is_fetching {
                is_fetching.send_replace(false);
                return source;
            }
            let (is_fetching, watched) = watch::channel(false);
            let pieces = spool(source.unread, source.pieces, watched);
            Source { unread: Bytes::new(), pieces, is_fetching: Some(is_fetching) }
        });
        result.expires_at = Some(Instant::now() + SUSPENSION_TIMEOUT);
        self.open.insert(id, result);
    }

    pub(super) fn remove(&mut self, id: Id) {
        self.deactivate(id);
        self.open.remove(&id);
    }

    /// Cancels the active result's query. Its next piece is `error`.
    pub(super) fn fail_active(&mut self, error: QueryError) {
        self.deadline = None;
        if let Some(result) = self.active.and_then(|id| self.open.get_mut(&id)) {
            result.source = Err(error);
        }
    }

    pub(super) fn has_active(&self) -> bool {
        self.active.is_some()
    }

    /// Returns the permissions under which the open results were computed.
    pub(super) fn permissions(&self) -> impl Iterator<Item = &Permissions> {
        self.open.values().map(|result| &*result.permissions)
    }

    /// Returns a result's next piece, or `None` if the server is stopping. Cancel-safe.
    pub(super) async fn next_piece(&mut self, id: Id) -> Option<ResultPiece> {
        let source = match &mut self.open.get_mut(&id)?.source {
            Ok(source) => source,
            Err(error) => return Some(Err(error.clone())),
        };
        if source.unread.is_empty() {
            match source.pieces.recv().await? {
                Ok(Some(piece)) => source.unread = piece,
                last => return Some(last),
            }
        }
        if source.unread.len() > PIECE_BYTES_MAX {
            return Some(Ok(Some(source.unread.split_to(PIECE_BYTES_MAX))));
        }
        Some(Ok(Some(std::mem::take(&mut source.unread))))
    }

    /// Waits until [`Results::enforce_timeouts`] has something to do.
    pub(super) fn next_timeout(&self) -> impl Future<Output = ()> + use<Id> {
        let earliest = self.open.values().filter_map(|result| result.expires_at).chain(self.deadline).min();
        async move {
            match earliest {
                Some(deadline) => sleep_until(deadline).await,
                None => pending().await,
            }
        }
    }

    pub(super) fn enforce_timeouts(&mut self) {
        let now = Instant::now();
        if self.deadline.is_some_and(|deadline| deadline <= now) {
            self.fail_active(postgres_wire::timed_out());
        }
        for result in self.open.values_mut() {
            if result.expires_at.take_if(|deadline| *deadline <= now).is_some() {
                let unread_for = show_duration(SUSPENSION_TIMEOUT);
                let message = format!(
                    "the rest of this result was discarded, because it was not read for {unread_for}"
                );
                result.source =
                    Err(QueryError::new(QueryErrorKind::Time, message).hint("run the query again"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc::channel;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_suspended_result_is_discarded_ten_minutes_after_its_last_fetch() {
        let (query, pieces) = channel(1);
        let mut results = Results::new();
        results.insert(1, pieces, Permissions::all());
        let started_at = Instant::now();
        for _ in 0..3 {
            results.activate(1, Some(Duration::from_secs(1)));
            results.suspend(1, |_, pieces, _| pieces);
            timeout(Duration::from_mins(9), results.next_timeout()).await.unwrap_err();
            results.enforce_timeouts();
            assert!(!query.is_closed());
        }
        results.next_timeout().await;
        results.enforce_timeouts();
        assert_eq!((started_at.elapsed(), query.is_closed()), (Duration::from_mins(28), true));
        assert_eq!(results.next_piece(1).await.unwrap().unwrap_err().cause, QueryErrorKind::Time);
        timeout(Duration::from_hours(1), results.next_timeout()).await.unwrap_err();
    }
}
