//! `SharedStore`: the namespaces in the store of the named streams. One is this daemon's own, and has the unsealed
//! records too. Of the others it knows the owners, and serves what these have sealed.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::locked;
use tokio::sync::Mutex as Turn;
use tokio::time::timeout;

use crate::catalog::namespace::{Contents, Namespace};
use crate::catalog::sealed::Sealed;
use crate::error::{Error, blocking};
use crate::registry::Streams;
use crate::site::OpenSite;
use crate::site::claim::{Owner, namespaces};
use crate::site::name::table_of;

/// How old a list of namespaces or tables may be, and how long a request waits for a newer one.
const LIST_AGAIN: Duration = Duration::from_secs(1);
const LIST_MAX: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(super) struct SharedStore {
    site: Arc<OpenSite>,
    streams: Streams,
    /// The name of the store's bucket, as engines know it.
    bucket: String,
    stale_max: Duration,
    /// The lists of the tables by namespace, and that of the namespaces under `None`.
    lists: Mutex<HashMap<Option<String>, Arc<List>>>,
    /// The owners of the other namespaces, each with the time at which the store was asked.
    owners: Mutex<HashMap<String, (Option<Owner>, Duration)>>,
    /// The tables that were asked for, by `namespace.table`.
    opened: Mutex<HashMap<String, Arc<Namespace>>>,
}

/// Names, each with its folder.
type Names = Arc<BTreeMap<String, String>>;

#[derive(Debug, Default)]
struct List {
    /// With the time at which the store was asked.
    known: Mutex<Option<(Names, Duration)>>,
    /// Held while the store is asked.
    asking: Arc<Turn<()>>,
}

impl SharedStore {
    /// `None` for a daemon without named streams.
    pub(super) fn new(streams: &Streams, bucket: &str, stale_max: Duration) -> Option<SharedStore> {
        let (site, (lists, owners, opened)) = (Arc::clone(streams.open_site().ok()?), Default::default());
        Some(SharedStore {
            site,
            streams: streams.clone(),
            bucket: bucket.to_owned(),
            stale_max,
            lists,
            owners,
            opened,
        })
    }

    /// The daemon's own namespace is there whatever the store does.
    pub(super) async fn namespaces(&self) -> Vec<String> {
        self.list(None).await.unwrap_or_default().keys().chain([&self.site.site.namespace]).cloned().collect()
    }

    pub(super) async fn has(&self, namespace: &str) -> bool {
        namespace == self.site.site.namespace
            || self.namespaces().await.iter().any(|known| known == namespace)
    }

    /// Returns the daemon of another namespace, or the last one that is known while the store does not answer.
    pub(super) async fn owner_of(&self, namespace: &str) -> Result<Option<Owner>, Error> {
        if namespace == self.site.site.namespace || !self.has(namespace).await {
            return Ok(None);
        }
        let (now, known) = (self.streams.clock().monotonic(), locked(&self.owners).get(namespace).cloned());
        if let Some((owner, _)) = known.as_ref().filter(|(_, at)| now.saturating_sub(*at) < LIST_AGAIN) {
            return Ok(owner.clone());
        }
        let (store, name, before) =
            (self.site.site.store.clone(), namespace.to_owned(), known.and_then(|known| known.0));
        let own = before.clone();
        let asked = blocking(move || match own {
            Some(own) => Ok(own.successor(&store, &name)?.or(Some(own))),
            None => Owner::of(&store, &name),
        });
        let asked = timeout(LIST_MAX, asked)
            .await
            .unwrap_or_else(|_| Err(Error::Later("the store does not answer".to_owned())));
        let owner = asked.or_else(|error| before.map(Some).ok_or(error))?;
        locked(&self.owners).insert(namespace.to_owned(), (owner.clone(), self.streams.clock().monotonic()));
        Ok(owner)
    }

    fn is_live(&self, namespace: &str) -> bool {
        namespace == self.site.site.namespace && self.site.tenure.expect_not_lost().is_ok()
    }

    pub(super) async fn tables(&self, namespace: &str) -> Result<Vec<String>, Error> {
        if self.is_live(namespace) {
            return Ok(self.streams.tables());
        }
        Ok(self.list(Some(namespace)).await?.keys().cloned().collect())
    }

    /// The name of its stream finds a table too.
    pub(super) async fn has_table(&self, namespace: &str, name: &str) -> Result<bool, Error> {
        if self.is_live(namespace) {
            return Ok(self.streams.of_table(&table_of(name))?.is_some());
        }
        Ok(self.list(Some(namespace)).await?.contains_key(&table_of(name)))
    }

    /// Returns the dataset of a table.
    pub(super) async fn dataset(&self, namespace: &str, name: &str) -> Result<Option<Arc<Namespace>>, Error> {
        let table = table_of(name);
        if namespace == self.site.site.namespace {
            self.site.expect_current().await?;
        }
        let (folder, live) = if self.is_live(namespace) {
            let Some(stream) = self.streams.of_table(&table)? else { return Ok(None) };
            (stream.folder().await?, Some(Arc::clone(&stream.own()?.output)))
        } else {
            let Some(folder) = self.list(Some(namespace)).await?.get(&table).cloned() else {
                return Ok(None);
            };
            (folder, None)
        };
        let (key, location) =
            (format!("{namespace}.{table}"), format!("s3://{}/{namespace}/{folder}", self.bucket));
        let is_same = |known: &&Arc<Namespace>| match (&known.contents, &live) {
            _ if known.location() != location => false,
            (Contents::Live(known), Some(output)) => Arc::ptr_eq(known, output),
            (contents, live) => matches!(contents, Contents::Sealed(_)) && live.is_none(),
        };
        let mut opened = locked(&self.opened);
        if let Some(known) = opened.get(&key).filter(is_same) {
            return Ok(Some(Arc::clone(known)));
        }
        let store = self.site.site.cards_of(namespace).store_in(&folder);
        let sealed =
            || Contents::Sealed(Sealed::new(&store, store.url().starts_with("file:"), self.streams.clock()));
        let contents = live.map_or_else(sealed, Contents::Live);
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
            (Contents::Live(_), Some((_, table))) => matches!(self.streams.of_table(table), Ok(Some(_))),
            _ => true,
        });
        let sealed = opened.values().filter_map(|dataset| dataset.sealed());
        sealed.filter(|sealed| sealed.failure().is_some()).for_each(Sealed::check_aside);
    }

    /// Returns a recent list, or the last one while the store does not answer.
    async fn list(&self, namespace: Option<&str>) -> Result<Names, Error> {
        let (namespace, clock) = (namespace.map(str::to_owned), self.streams.clock().clone());
        let list = Arc::clone(locked(&self.lists).entry(namespace.clone()).or_default());
        let (own, site, began) = (Arc::clone(&list), Arc::clone(&self.site), clock.monotonic());
        let asked = timeout(LIST_MAX, async move {
            let turn = Arc::clone(&own.asking).lock_owned().await;
            if locked(&own.known).as_ref().is_some_and(|(_, at)| began.saturating_sub(*at) < LIST_AGAIN) {
                return Ok(());
            }
            blocking(move || {
                let (at, _turn) = (clock.monotonic(), turn);
                let names = names_in(&site, namespace.as_deref())?;
                *locked(&own.known) = Some((Arc::new(names), at));
                Ok(())
            })
            .await
        });
        let silent = |_| Err(Error::Later("the store does not answer".to_owned()));
        let asked = asked.await.unwrap_or_else(silent);
        let known = locked(&list.known).as_ref().map(|(names, _)| Arc::clone(names));
        known.map_or_else(|| asked.map(|()| Names::default()), Ok)
    }
}

fn names_in(
    OpenSite { site, .. }: &OpenSite,
    namespace: Option<&str>,
) -> Result<BTreeMap<String, String>, Error> {
    match namespace {
        Some(namespace) => site.cards_of(namespace).folders(),
        None => Ok(namespaces(&site.store)?.into_iter().map(|name| (name.clone(), name)).collect()),
    }
}
