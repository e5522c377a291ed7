//! `SharedStore`: the namespaces in the store of the named streams. One is this daemon's own, and has the unsealed
//! records too. Of the others it serves what their daemons have sealed.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::locked;
use tokio::sync::Mutex as Turn;
use tokio::time::timeout;

use crate::catalog::namespace::{Contents, Namespace};
use crate::catalog::sealed::Sealed;
use crate::error::{Error, blocking};
use crate::named::{NamedStreams, Site, namespaces, table_of};
use crate::streams::Streams;

/// How old a list of namespaces or tables may be, and how long a request waits for a newer one.
const LIST_AGAIN: Duration = Duration::from_secs(1);
const LIST_MAX: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(super) struct SharedStore {
    named: NamedStreams,
    streams: Streams,
    /// The name of the store's bucket, as engines know it.
    bucket: String,
    stale_max: Duration,
    /// The lists of the tables by namespace, and that of the namespaces under `None`.
    lists: Mutex<HashMap<Option<String>, Arc<List>>>,
    /// The tables that were asked for, by `namespace.table`.
    opened: Mutex<HashMap<String, Arc<Namespace>>>,
}

#[derive(Debug, Default)]
struct List {
    /// With the time at which the store was asked.
    known: Mutex<Option<(Vec<String>, Duration)>>,
    /// Held while the store is asked.
    asking: Arc<Turn<()>>,
}

impl SharedStore {
    pub(super) fn new(
        named: NamedStreams,
        streams: &Streams,
        bucket: &str,
        stale_max: Duration,
    ) -> SharedStore {
        let (lists, opened) = Default::default();
        SharedStore { named, streams: streams.clone(), bucket: bucket.to_owned(), stale_max, lists, opened }
    }

    /// The daemon's own namespace is there whatever the store does.
    pub(super) async fn namespaces(&self) -> Vec<String> {
        let mut all = self.list(None).await.unwrap_or_default();
        all.push(self.named.site().namespace.clone());
        all
    }

    pub(super) async fn has(&self, namespace: &str) -> bool {
        namespace == self.named.site().namespace
            || self.namespaces().await.iter().any(|known| known == namespace)
    }

    fn is_live(&self, namespace: &str) -> bool {
        namespace == self.named.site().namespace && !self.named.is_lost()
    }

    pub(super) async fn tables(&self, namespace: &str) -> Result<Vec<String>, Error> {
        if self.is_live(namespace) {
            return Ok(self.named.tables());
        }
        self.list(Some(namespace)).await
    }

    /// Returns the dataset of a table. The name of its stream finds it too.
    pub(super) async fn dataset(&self, namespace: &str, name: &str) -> Result<Option<Arc<Namespace>>, Error> {
        let (table, site) = (table_of(name), self.named.site());
        let live = self.named.of_table(&table).filter(|_| self.is_live(namespace));
        if live.is_none() && self.is_live(namespace) {
            return self.named.expect_readable(&table).map(|()| None);
        }
        if live.is_none() && !self.tables(namespace).await?.contains(&table) {
            return Ok(None);
        }
        let (key, mut opened) = (format!("{namespace}.{table}"), locked(&self.opened));
        let is_same = |known: &&Arc<Namespace>| match (&known.contents, &live) {
            (Contents::Live(known), Some(named)) => Arc::ptr_eq(known, &named.output),
            (contents, live) => matches!(contents, Contents::Sealed(_)) && live.is_none(),
        };
        if let Some(known) = opened.get(&key).filter(is_same) {
            return Ok(Some(Arc::clone(known)));
        }
        let store = site.store_of(namespace, &table);
        let contents = match live {
            Some(named) => Contents::Live(Arc::clone(&named.output)),
            None => {
                Contents::Sealed(Sealed::new(&store, store.url().starts_with("file:"), self.streams.clock()))
            }
        };
        let location = format!("s3://{}/{namespace}/{table}", self.bucket);
        let dataset =
            Arc::new(Namespace::new((location, store), contents, self.streams.objects(), self.stale_max));
        opened.insert(key, Arc::clone(&dataset));
        Ok(Some(dataset))
    }

    /// Returns the tables of other daemons that were asked for and cannot be loaded, each with the reason.
    pub(super) fn failures(&self) -> Vec<(String, sealer::Error)> {
        let opened = locked(&self.opened);
        opened
            .iter()
            .filter_map(|(name, dataset)| Some((name.clone(), dataset.sealed()?.failure()?)))
            .collect()
    }

    /// Forgets the tables of streams that were removed, and checks those of other daemons that have failed.
    pub(super) fn look_again(&self) {
        let mut opened = locked(&self.opened);
        opened.retain(|key, dataset| match (&dataset.contents, key.split_once('.')) {
            (Contents::Live(_), Some((_, table))) => self.named.of_table(table).is_some(),
            _ => true,
        });
        let sealed = opened.values().filter_map(|dataset| dataset.sealed());
        sealed.filter(|sealed| sealed.failure().is_some()).for_each(Sealed::check_aside);
    }

    /// Returns a recent list, or the last one while the store does not answer.
    async fn list(&self, namespace: Option<&str>) -> Result<Vec<String>, Error> {
        let (namespace, clock) = (namespace.map(str::to_owned), self.streams.clock().clone());
        let list = Arc::clone(locked(&self.lists).entry(namespace.clone()).or_default());
        let (own, site, began) = (Arc::clone(&list), self.named.site().clone(), clock.monotonic());
        let asked = timeout(LIST_MAX, async move {
            let turn = Arc::clone(&own.asking).lock_owned().await;
            if locked(&own.known).as_ref().is_some_and(|(_, at)| began.saturating_sub(*at) < LIST_AGAIN) {
                return Ok(());
            }
            blocking(move || {
                let (at, _turn) = (clock.monotonic(), turn);
                let names = names_in(&site, namespace.as_deref())?;
                *locked(&own.known) = Some((names, at));
                Ok(())
            })
            .await
        });
        let silent = |_| Err(Error::Later("the store does not answer".to_owned()));
        let asked = asked.await.unwrap_or_else(silent);
        let known = locked(&list.known).as_ref().map(|(names, _)| names.clone());
        known.map_or_else(|| asked.map(|()| Vec::new()), Ok)
    }
}

fn names_in(site: &Site, namespace: Option<&str>) -> Result<Vec<String>, Error> {
    namespace.map_or_else(|| namespaces(&site.store), |namespace| Ok(site.store.place().folders(namespace)?))
}
