//! A download source and two object store layers that read from fleet peers as well as from the store.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use buckets::{ClassifiedError, Outage, ReadHints};
use data_manager::data_source::{
    BoxFuture, DataSource, FetchRequest, FetchResponse, Listed, Sent, SourceError, SourceErrorKind, Validator,
};
use futures_util::TryStreamExt;
use host::locked;
use object_store::path::Path;
use object_store::{GetOptions, GetRange, GetResult, ObjectMeta, ObjectStore, ObjectStoreExt, Result};
use url::Url;

use crate::chunks::peers::fleet_peers::FleetPeers;
use crate::chunks::peers::layered_store::{AnyStore, Layer};

/// The timeout after which a read from the store falls back to local copies and peers.
const STORE_TIMEOUT: Duration = Duration::from_millis(800);

/// Replaces `STORE_TIMEOUT` while the store is unresponsive. It is still long enough for a hit in the local bucket
/// cache.
const UNRESPONSIVE_STORE_TIMEOUT: Duration = Duration::from_millis(50);

/// How many download requests are remembered in order to detect retries.
const REQUESTS_MAX: usize = 100_000;

/// A source for chunk downloads that tries the peers before the store.
#[derive(Debug)]
pub(crate) struct PeerSource {
    peers: Arc<FleetPeers>,
    source: Arc<dyn DataSource>,
    /// Hashes of past download requests, to recognize retries. A retry goes to the store, because the first attempt may
    /// have got a corrupt copy from a peer.
    requests: Mutex<HashSet<u64>>,
    hasher: RandomState,
}

impl PeerSource {
    pub(crate) fn new(peers: &Arc<FleetPeers>, source: Arc<dyn DataSource>) -> PeerSource {
        PeerSource {
            peers: Arc::clone(peers),
            source,
            requests: Mutex::default(),
            hasher: RandomState::new(),
        }
    }

    fn is_retry(&self, request: &FetchRequest) -> bool {
        let mut requests = locked(&self.requests);
        if requests.len() >= REQUESTS_MAX {
            requests.clear();
        }
        !requests.insert(self.hasher.hash_one((request.url.as_str(), &request.range)))
    }

    /// Fetches the file from a peer. Returns `None` for a retry, or if no peer has the file.
    async fn fetch_from_peer(&self, request: &FetchRequest) -> Option<FetchResponse> {
        if self.is_retry(request) {
            return None;
        }
        let options =
            GetOptions { range: request.range.clone().map(GetRange::Bounded), ..GetOptions::default() };
        let (response, address) = self.peers.get(request.url.as_str(), &options).await?;
        Some(to_fetch_response(response, address, request.validator.clone()))
    }
}

impl DataSource for PeerSource {
    fn fetch(&self, request: FetchRequest) -> BoxFuture<'_, std::result::Result<FetchResponse, SourceError>> {
        Box::pin(async move {
            match self.fetch_from_peer(&request).await {
                Some(response) => Ok(response),
                None => self.source.fetch(request).await,
            }
        })
    }

    fn fetch_as_sent(&self, request: FetchRequest) -> BoxFuture<'_, std::result::Result<Sent, SourceError>> {
        Box::pin(async move {
            match self.fetch_from_peer(&request).await {
                Some(response) => Ok(Sent::plain(response)),
                None => self.source.fetch_as_sent(request).await,
            }
        })
    }

    fn list(&self, url: Url) -> BoxFuture<'_, std::result::Result<Vec<Listed>, SourceError>> {
        self.source.list(url)
    }
}

/// Converts a peer's response into a download response. The request's `validator` (the version that the downloader
/// expects) is echoed, because a chunk has only one version.
fn to_fetch_response(response: GetResult, address: Arc<str>, validator: Option<Validator>) -> FetchResponse {
    FetchResponse {
        offset: response.range.start,
        total: Some(response.meta.size),
        length: Some(response.range.end.saturating_sub(response.range.start)),
        validator,
        body: Box::pin(response.into_stream().map_err(move |error| {
            SourceError::new(SourceErrorKind::Transient, format!("the worker at {address}: {error}"))
        })),
    }
}

/// An object store layer that reads an object from other workers of the fleet if they have it, and otherwise from the
/// store.
#[derive(Clone, Debug)]
pub(crate) struct PeersFirst {
    pub(crate) peers: Arc<FleetPeers>,
    /// The bucket's URL, without a trailing slash.
    pub(crate) address: String,
}

impl Layer for PeersFirst {
    async fn get(&self, store: &AnyStore, location: &Path, options: GetOptions) -> Result<GetResult> {
        let object = format!("{}/{location}", self.address);
        if options.head || options.version.is_some() || self.peers.peers_with(&object).is_empty() {
            return store.get_opts(location, options).await;
        }
        // A response from a peer must carry the `ETag` of the store's object. Take it from `If-Match`, or else from a
        // HEAD request to the store.
        let current = match &options.if_match {
            Some(_) => None,
            None => Some(store.head(location).await?),
        };
        let from_peer = self.peers.get(&object, &options).await;
        let matching = from_peer.filter(|(response, _)| {
            current.as_ref().is_none_or(|current| current.size == response.meta.size)
        });
        let Some((response, _)) = matching else { return store.get_opts(location, options).await };
        let meta = current.unwrap_or_else(|| ObjectMeta {
            location: location.clone(),
            e_tag: options.if_match,
            ..response.meta.clone()
        });
        Ok(GetResult { meta, ..response })
    }
}

/// An object store layer that reads from the store first. If the store fails or times out, it falls back to local
/// copies of chunks, and then to other workers of the fleet.
#[derive(Debug)]
pub(crate) struct StoreFirst {
    pub(crate) outage: Arc<Outage>,
    pub(crate) local: AnyStore,
    pub(crate) peers: PeersFirst,
}

impl Layer for StoreFirst {
    async fn get(&self, store: &AnyStore, location: &Path, options: GetOptions) -> Result<GetResult> {
        if options.version.is_some() {
            return store.get_opts(location, options).await;
        }
        let store = Arc::clone(store);
        let path = location.clone();
        let store_options = options.clone();
        // Spawn the store request, so that it keeps running after a fallback to a copy. Its result is still needed to
        // detect a store outage.
        let mut request = tokio::spawn(async move { store.get_opts(&path, store_options).await });
        let timeout = if self.outage.is_silent() { UNRESPONSIVE_STORE_TIMEOUT } else { STORE_TIMEOUT };
        let timed = tokio::time::timeout(timeout, &mut request).await;
        let needs_fallback = match &timed {
            Ok(Ok(Ok(_))) => false,
            Ok(Ok(Err(error))) => ClassifiedError::classify(error).is_transient(),
            Ok(Err(_)) | Err(_) => true,
        };
        if needs_fallback && let Some(copy) = self.get_copy(location, &options).await {
            return Ok(copy);
        }
        let joined = match timed {
            Ok(joined) => joined,
            Err(_) => request.await,
        };
        joined.unwrap_or_else(|source| Err(object_store::Error::JoinError { source }))
    }
}

impl StoreFirst {
    /// Reads a local or peer copy of the object, and labels it with the `ETag` that the client expects.
    async fn get_copy(&self, location: &Path, options: &GetOptions) -> Option<GetResult> {
        let local_options =
            GetOptions { range: options.range.clone(), head: options.head, ..GetOptions::default() };
        let PeersFirst { peers, address } = &self.peers;
        let response = match self.local.get_opts(location, local_options).await {
            Ok(response) => response,
            Err(_) => peers.get(&format!("{address}/{location}"), options).await?.0,
        };
        // Sealed chunks are immutable, so any copy is the version that the client requested, and may carry that
        // version's `ETag`.
        let reader = options
            .extensions
            .get::<ReadHints>()
            .and_then(|reader| reader.if_match.clone().or(reader.listed_etag.clone()));
        let e_tag = options.if_match.clone().or(reader).or_else(|| response.meta.e_tag.clone());
        let meta = ObjectMeta { location: location.clone(), e_tag, ..response.meta.clone() };
        Some(GetResult { meta, ..response })
    }
}
