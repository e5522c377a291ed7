//! A per-connection cache of empty Fetch responses, with the change notifications that invalidate them and wake long
//! polls.
//!
//! Some clients list all their topics in every fetch. With the cache, only topics that have changed are read again. A
//! stream signals a change before it acknowledges an append, so a cached response never hides an acknowledged record.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use kafka_wire::{FetchTopic, FetchedTopic};
use streams::Stream;
use tokio::sync::watch::Receiver;
use tokio::time::Instant;

use crate::auth::permissions::Permissions;

/// The cache is cleared before a request once it is this old, because trims and stream deletions send no change
/// notification that would invalidate it.
const CACHE_TTL: Duration = Duration::from_secs(1);

/// The maximum number of partitions that stay cached between requests. The cache then takes no more memory than a
/// single long-polling fetch can.
const PARTITIONS_MAX: usize = 16_384;

#[derive(Debug, Default)]
pub(super) struct FetchCache {
    topics: HashMap<String, WatchedTopic>,
    /// One future per topic, which yields the topic's name when the topic changes.
    notifications: FuturesUnordered<Pin<Box<dyn Future<Output = String> + Send + Sync>>>,
    /// When the first topic was added to the cache.
    since: Option<Instant>,
    /// The number of partition results that have been cached since the cache was last cleared.
    cached_partitions: usize,
    /// The client's permissions when the responses were cached.
    permissions: Option<Arc<Permissions>>,
}

#[derive(Debug)]
struct WatchedTopic {
    /// Reports the changes since just before the topic was last read.
    changes: Receiver<()>,
    /// The last request for this topic and its response, if that had no records.
    cached: Option<(FetchTopic, Arc<FetchedTopic>)>,
}

impl FetchCache {
    /// Clears the cache if it is too old or too large, or if a reload has changed the permissions. Must not be called
    /// while a fetch is reading or waiting.
    pub(super) fn clear_if_stale(&mut self, permissions: &Arc<Permissions>) {
        let is_old = self.since.is_some_and(|since| since.elapsed() > CACHE_TTL);
        if is_old || self.cached_partitions > PARTITIONS_MAX || self.permissions.as_ref() != Some(permissions)
        {
            *self = FetchCache { permissions: Some(Arc::clone(permissions)), ..FetchCache::default() };
        }
    }

    /// Returns the cached response to an identical request, unless the topic has changed since.
    pub(super) fn get(&self, request: &FetchTopic) -> Option<Arc<FetchedTopic>> {
        let watched = self.topics.get(request.topic())?;
        let (cached_request, response) = watched.cached.as_ref()?;
        (cached_request == request && matches!(watched.changes.has_changed(), Ok(false)))
            .then(|| Arc::clone(response))
    }

    /// Subscribes to a topic's changes. Must be called before each read of the topic, so that no change is missed.
    pub(super) fn subscribe(&mut self, topic: &str, stream: &Stream) {
        let changes = stream.changes();
        if !self.topics.get(topic).is_some_and(|old| old.changes.same_channel(&changes)) {
            let mut receiver = changes.clone();
            let name = topic.to_owned();
            self.notifications.push(Box::pin(async move { receiver.changed().map(|_| name).await }));
        }
        self.since.get_or_insert_with(Instant::now);
        self.topics.insert(topic.to_owned(), WatchedTopic { changes, cached: None });
    }

    /// Caches a response without records, unless one of its partitions has an error.
    pub(super) fn insert(&mut self, request: &FetchTopic, response: &Arc<FetchedTopic>) {
        let (topic, partitions) = &**response;
        if let Some(watched) = self.topics.get_mut(topic)
            && partitions.iter().all(|(_, result)| result.is_ok())
        {
            watched.cached = Some((request.deep_copy(), Arc::clone(response)));
            self.cached_partitions += partitions.len();
        }
    }

    /// Waits until a subscribed topic may have changed, and evicts the changed topics.
    pub(super) async fn wait_for_change(&mut self) {
        let mut changed = self.notifications.next().await;
        if changed.is_none() {
            std::future::pending::<()>().await;
        }
        while let Some(topic) = changed {
            // Removing the topic also ends its subscription to changes. The next read of the topic subscribes again.
            self.topics.remove(&topic);
            changed = self.notifications.next().now_or_never().flatten();
        }
    }
}
