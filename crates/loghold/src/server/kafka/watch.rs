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
use kafka_wire::{FetchedTopic, Question};
use streams::Stream;
use tokio::sync::watch::Receiver;
use tokio::time::Instant;

use crate::server::rights::Rights;

/// Trims and stream deletions send no change notification, so a request never starts with cache entries older than
/// this.
const KEPT_FOR: Duration = Duration::from_secs(1);

/// The maximum number of partitions that stay cached between requests. A single waiting request can use as much memory.
const PARTITIONS_MAX: usize = 16_384;

#[derive(Debug, Default)]
pub(super) struct Watch {
    topics: HashMap<String, Watched>,
    /// One future per topic, which yields the topic's name when the topic changes.
    waits: FuturesUnordered<Pin<Box<dyn Future<Output = String> + Send + Sync>>>,
    /// When the first topic was added to the cache.
    since: Option<Instant>,
    /// The number of partition results that have been cached since then.
    partitions: usize,
    /// The client's permissions when the responses were cached.
    rights: Option<Arc<Rights>>,
}

#[derive(Debug)]
struct Watched {
    /// Reports the changes since just before the topic was last read.
    changes: Receiver<()>,
    /// The last request for this topic and its response, if that had no records.
    quiet: Option<(Question, Arc<FetchedTopic>)>,
}

impl Watch {
    /// Clears the cache if it is too old or too large, or if a reload has changed the permissions. Must not be called
    /// while a fetch is reading or waiting.
    pub(super) fn tidy(&mut self, permissions: &Arc<Rights>) {
        let is_old = self.since.is_some_and(|since| since.elapsed() > KEPT_FOR);
        if is_old || self.partitions > PARTITIONS_MAX || self.rights.as_ref() != Some(permissions) {
            *self = Watch { rights: Some(Arc::clone(permissions)), ..Watch::default() };
        }
    }

    /// Returns the cached response to an identical request, unless the topic has changed since.
    pub(super) fn quiet(&self, request: &Question) -> Option<Arc<FetchedTopic>> {
        let watched = self.topics.get(request.topic())?;
        let (cached_request, response) = watched.quiet.as_ref()?;
        (cached_request == request && matches!(watched.changes.has_changed(), Ok(false)))
            .then(|| Arc::clone(response))
    }

    /// Subscribes to a topic's changes. Must be called before each read of the topic, so that no change is missed.
    pub(super) fn begin(&mut self, topic: &str, stream: &Stream) {
        let changes = stream.changes();
        if !self.topics.get(topic).is_some_and(|old| old.changes.same_channel(&changes)) {
            let mut receiver = changes.clone();
            let name = topic.to_owned();
            self.waits.push(Box::pin(async move { receiver.changed().map(|_| name).await }));
        }
        self.since.get_or_insert_with(Instant::now);
        self.topics.insert(topic.to_owned(), Watched { changes, quiet: None });
    }

    /// Caches a response without records, unless one of its partitions has an error.
    pub(super) fn keep(&mut self, request: &Question, response: &Arc<FetchedTopic>) {
        let (topic, partitions) = &**response;
        if let Some(watched) = self.topics.get_mut(topic)
            && partitions.iter().all(|(_, result)| result.is_ok())
        {
            watched.quiet = Some((request.to_keep(), Arc::clone(response)));
            self.partitions += partitions.len();
        }
    }

    /// Waits until a subscribed topic may have changed, and evicts the changed topics.
    pub(super) async fn any_change(&mut self) {
        let mut changed = self.waits.next().await;
        if changed.is_none() {
            std::future::pending::<()>().await;
        }
        while let Some(topic) = changed {
            // The next read of the topic subscribes again.
            self.topics.remove(&topic);
            changed = self.waits.next().now_or_never().flatten();
        }
    }
}
