//! `Watch`: the topics that one connection waits for, and the answers of those that have no records.
//!
//! Some clients name all their topics in each fetch. With this, only a topic that has changed is looked at again. A stream signals
//! each record before it acknowledges it, so an answer from here never hides an acknowledged record.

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

/// A trim and a removal give no signal, so a request begins with nothing that is older than this.
const KEPT_FOR: Duration = Duration::from_secs(1);

/// So many partitions may stay between two requests. A single request that waits can take as much memory.
const PARTITIONS_MAX: usize = 16_384;

#[derive(Debug, Default)]
pub(super) struct Watch {
    topics: HashMap<String, Watched>,
    /// Each topic has one, which yields its name when it has changed.
    waits: FuturesUnordered<Pin<Box<dyn Future<Output = String> + Send + Sync>>>,
    /// When its first topic was looked at, and how many answers of partitions it has got since.
    since: Option<Instant>,
    partitions: usize,
    /// Those of the token when it got these answers.
    rights: Option<Arc<Rights>>,
}

#[derive(Debug)]
struct Watched {
    /// It has seen all changes from before the last look at the topic.
    changes: Receiver<()>,
    quiet: Option<(Question, Arc<FetchedTopic>)>,
}

impl Watch {
    /// Forgets everything if it is too old or too large, or if a reload has changed the rights. No request may be under way.
    pub(super) fn tidy(&mut self, rights: &Arc<Rights>) {
        let is_old = self.since.is_some_and(|since| since.elapsed() > KEPT_FOR);
        if is_old || self.partitions > PARTITIONS_MAX || self.rights.as_ref() != Some(rights) {
            *self = Watch { rights: Some(Arc::clone(rights)), ..Watch::default() };
        }
    }

    /// Returns the answers that the same question has got, unless the topic has changed since.
    pub(super) fn quiet(&self, asked: &Question) -> Option<Arc<FetchedTopic>> {
        let watched = self.topics.get(asked.topic())?;
        let (before, answers) = watched.quiet.as_ref()?;
        (before == asked && matches!(watched.changes.has_changed(), Ok(false))).then(|| Arc::clone(answers))
    }

    /// Notices the changes of a topic from now on. This has to come before each look at it.
    pub(super) fn begin(&mut self, topic: &str, stream: &Stream) {
        let changes = stream.changes();
        if !self.topics.get(topic).is_some_and(|old| old.changes.same_channel(&changes)) {
            let (mut own, name) = (changes.clone(), topic.to_owned());
            self.waits.push(Box::pin(async move { own.changed().map(|_| name).await }));
        }
        self.since.get_or_insert_with(Instant::now);
        self.topics.insert(topic.to_owned(), Watched { changes, quiet: None });
    }

    /// Keeps the answers of a look that has found no records, unless one of them is a refusal.
    pub(super) fn keep(&mut self, asked: &Question, answers: &Arc<FetchedTopic>) {
        let (topic, partitions) = &**answers;
        if let Some(watched) =
            self.topics.get_mut(topic).filter(|_| partitions.iter().all(|(_, one)| one.is_ok()))
        {
            watched.quiet = Some((asked.to_keep(), Arc::clone(answers)));
            self.partitions += partitions.len();
        }
    }

    /// Returns when a topic may have changed.
    pub(super) async fn any_change(&mut self) {
        let mut changed = self.waits.next().await;
        if changed.is_none() {
            std::future::pending::<()>().await;
        }
        while let Some(topic) = changed {
            // The next look at it begins a new wait.
            self.topics.remove(&topic);
            changed = self.waits.next().now_or_never().flatten();
        }
    }
}
