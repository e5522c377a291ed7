//! A bucket and a source of downloads that can ask other workers of the fleet as well as the store.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use buckets::{Outage, Reader, Reason};
use data_manager::data_source::{
    BoxFuture, DataSource, FetchRequest, FetchResponse, Listed, Sent, SourceError, SourceErrorKind, Validator,
};
use futures_util::TryStreamExt;
use host::locked;
use object_store::path::Path;
use object_store::{GetOptions, GetRange, GetResult, ObjectMeta, ObjectStore, ObjectStoreExt, Result};
use url::Url;

use crate::server::peers::layered_store::{AnyStore, Layer};
use crate::server::peers::neighbours::Neighbours;

/// If the store takes longer than this to answer, other workers are asked too.
const STORE_MAX: Duration = Duration::from_millis(800);

/// The same while the store is silent. What the cache knows is answered within this time.
const SILENT_STORE_MAX: Duration = Duration::from_millis(50);

/// How many requests of downloads are remembered.
const REQUESTS_MAX: usize = 100_000;

/// A source of chunks that asks other workers first.
#[derive(Debug)]
pub(crate) struct WorkerSource {
    neighbours: Arc<Neighbours>,
    source: Arc<dyn DataSource>,
    /// Hashes of past requests. A repeated request goes to the store, because the worker's copy may be
    /// damaged.
    requests: Mutex<HashSet<u64>>,
    hasher: RandomState,
}

impl WorkerSource {
    pub(crate) fn new(neighbours: &Arc<Neighbours>, source: Arc<dyn DataSource>) -> WorkerSource {
        let (requests, hasher) = Default::default();
        WorkerSource { neighbours: Arc::clone(neighbours), source, requests, hasher }
    }

    fn is_asked_again(&self, request: &FetchRequest) -> bool {
        let mut requests = locked(&self.requests);
        if requests.len() >= REQUESTS_MAX {
            requests.clear();
        }
        !requests.insert(self.hasher.hash_one((request.url.as_str(), &request.range)))
    }

    /// Returns the answer of another worker, if one has the file.
    async fn of_neighbour(&self, request: &FetchRequest) -> Option<FetchResponse> {
        if self.is_asked_again(request) {
            return None;
        }
        let options =
            GetOptions { range: request.range.clone().map(GetRange::Bounded), ..GetOptions::default() };
        let (answer, address) = self.neighbours.near(request.url.as_str(), &options).await?;
        Some(fetched(answer, address, request.validator.clone()))
    }
}

impl DataSource for WorkerSource {
    fn fetch(&self, request: FetchRequest) -> BoxFuture<'_, std::result::Result<FetchResponse, SourceError>> {
        Box::pin(async move {
            match self.of_neighbour(&request).await {
                Some(response) => Ok(response),
                None => self.source.fetch(request).await,
            }
        })
    }

    fn fetch_as_sent(&self, request: FetchRequest) -> BoxFuture<'_, std::result::Result<Sent, SourceError>> {
        Box::pin(async move {
            match self.of_neighbour(&request).await {
                Some(response) => Ok(Sent::plain(response)),
                None => self.source.fetch_as_sent(request).await,
            }
        })
    }

    fn list(&self, url: Url) -> BoxFuture<'_, std::result::Result<Vec<Listed>, SourceError>> {
        self.source.list(url)
    }
}

/// Converts a worker's answer for a download. The version always matches, because a chunk has only one.
fn fetched(answer: GetResult, address: Arc<str>, validator: Option<Validator>) -> FetchResponse {
    FetchResponse {
        offset: answer.range.start,
        total: Some(answer.meta.size),
        length: Some(answer.range.end.saturating_sub(answer.range.start)),
        validator,
        body: Box::pin(answer.into_stream().map_err(move |error| {
            SourceError::new(SourceErrorKind::Transient, format!("the worker at {address}: {error}"))
        })),
    }
}

/// Asks the other workers of the fleet before the store.
#[derive(Clone, Debug)]
pub(crate) struct WorkersFirst {
    pub(crate) neighbours: Arc<Neighbours>,
    /// The bucket's URL, without a slash at its end.
    pub(crate) address: String,
}

impl Layer for WorkersFirst {
    async fn get(&self, store: &AnyStore, location: &Path, options: GetOptions) -> Result<GetResult> {
        let object = format!("{}/{location}", self.address);
        if options.head || options.version.is_some() || self.neighbours.who_has(&object).is_empty() {
            return store.get_opts(location, options).await;
        }
        // Unless the reader names a version, the store is asked for the current one.
        let told = match &options.if_match {
            Some(_) => None,
            None => Some(store.head(location).await?),
        };
        let near = self.neighbours.near(&object, &options).await;
        let same = near.filter(|(answer, _)| told.as_ref().is_none_or(|told| told.size == answer.meta.size));
        let Some((answer, _)) = same else { return store.get_opts(location, options).await };
        let meta = told.unwrap_or_else(|| ObjectMeta {
            location: location.clone(),
            e_tag: options.if_match,
            ..answer.meta.clone()
        });
        Ok(GetResult { meta, ..answer })
    }
}

/// Asks the store first. If it does not answer, the copies on this worker's own disks are read, and then those
/// of the other workers.
#[derive(Debug)]
pub(crate) struct StoreFirst {
    pub(crate) outage: Arc<Outage>,
    pub(crate) here: AnyStore,
    pub(crate) others: WorkersFirst,
}

impl Layer for StoreFirst {
    async fn get(&self, store: &AnyStore, location: &Path, options: GetOptions) -> Result<GetResult> {
        if options.version.is_some() {
            return store.get_opts(location, options).await;
        }
        let (store, path, asked) = (Arc::clone(store), location.clone(), options.clone());
        // The request continues even if nobody waits for it any more, so that an outage of the store is
        // noticed.
        let mut answer = tokio::spawn(async move { store.get_opts(&path, asked).await });
        let patience = if self.outage.is_silent() { SILENT_STORE_MAX } else { STORE_MAX };
        let told = tokio::time::timeout(patience, &mut answer).await;
        let is_trouble = |error: &object_store::Error| Reason::of(error).is_transient();
        if !matches!(&told, Ok(Ok(told)) if !told.as_ref().is_err_and(is_trouble))
            && let Some(copy) = self.copy(location, &options).await
        {
            return Ok(copy);
        }
        let told = match told {
            Ok(told) => told,
            Err(_) => answer.await,
        };
        told.unwrap_or_else(|source| Err(object_store::Error::JoinError { source }))
    }
}

impl StoreFirst {
    /// Reads a copy of the object, and gives it the version that the reader expects.
    async fn copy(&self, location: &Path, options: &GetOptions) -> Option<GetResult> {
        let wanted = GetOptions { range: options.range.clone(), head: options.head, ..GetOptions::default() };
        let WorkersFirst { neighbours, address } = &self.others;
        let answer = match self.here.get_opts(location, wanted).await {
            Ok(answer) => answer,
            Err(_) => neighbours.near(&format!("{address}/{location}"), options).await?.0,
        };
        // Sealed chunks never change, so the requested version is the only one.
        let reader = options
            .extensions
            .get::<Reader>()
            .and_then(|reader| reader.if_match.clone().or(reader.listed.clone()));
        let e_tag = options.if_match.clone().or(reader).or_else(|| answer.meta.e_tag.clone());
        let meta = ObjectMeta { location: location.clone(), e_tag, ..answer.meta.clone() };
        Some(GetResult { meta, ..answer })
    }
}
