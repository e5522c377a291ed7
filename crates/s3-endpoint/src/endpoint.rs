//! `Endpoint`: serves buckets at an address, and passes each request to the part that answers it.

use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::UNIX_EPOCH;

use buckets::{FromMemory, Outage};
use chrono::DateTime;
use futures_util::future::BoxFuture;
use host::{Clock, Disk};
use http_server::{Server, Times, header, is_this_machine};
use hyper::body::Incoming;
use hyper::header::{HOST, HeaderMap, HeaderValue};
use hyper::{Method, Request, Response};
use object_store::{Error, ObjectStore};
use tokio::net::TcpListener;

use crate::answer::{Answer, Answers, Body, Refusal, whole, xml};
use crate::keys::Keys;
use crate::pages::{Others, Pages};
use crate::request::{self, Call, List};
use crate::{listing, objects};

/// Answers requests whose path begins with a certain word, which is not the name of a bucket.
pub type Route = Arc<dyn Fn(Request<Incoming>) -> BoxFuture<'static, Response<Body>> + Send + Sync>;

/// Where workers find the listings that others remember.
pub const LISTS: &str = ".loghold-lists/";

/// A store that is served.
#[derive(Clone, Debug)]
pub struct Bucket {
    pub(crate) store: Arc<dyn ObjectStore>,
    pub(crate) is_sorted: bool,
    is_remote: bool,
    pub(crate) pages: Arc<Pages>,
    /// For a bucket that only other workers read: the lists that they may ask for.
    shared: Option<Arc<Pages>>,
}

impl Bucket {
    /// Creates a bucket whose store lists objects in the order of their keys. S3 does, except for directory
    /// buckets, and so does Google Cloud Storage. Each page is returned as soon as it is read.
    pub fn sorted(store: Arc<dyn ObjectStore>) -> Bucket {
        Bucket {
            store,
            is_sorted: true,
            is_remote: true,
            pages: Arc::new(Pages::new(Arc::default(), None, None)),
            shared: None,
        }
    }

    /// Creates a bucket whose store lists objects in any order, such as a directory, or Azure with real
    /// folders. The whole listing is read for its first page.
    pub fn unsorted(store: Arc<dyn ObjectStore>) -> Bucket {
        Bucket { is_sorted: false, is_remote: false, ..Bucket::sorted(store) }
    }

    /// Shares the knowledge whether the store answers. Others that use the store add to it. Keeps listings in
    /// a directory of its own, so that they can be served after a restart too, while the store does not
    /// answer. If there are others that serve the same bucket, the listings that readers use are kept recent,
    /// and a recent one is used as soon as the store is silent.
    #[must_use]
    pub fn knowing_on(self, outage: Arc<Outage>, disk: Disk, others: Option<Others>) -> Bucket {
        Bucket { pages: Arc::new(Pages::new(outage, Some(disk), others)), is_remote: true, ..self }
    }

    /// Makes this the bucket that the other workers read. It has the listings that `served` remembers, as
    /// objects below [`LISTS`]. It is left out of the list of buckets, so clients have to know its name.
    #[must_use]
    pub fn for_others(self, served: &Bucket) -> Bucket {
        Bucket { shared: Some(Arc::clone(&served.pages)), ..self }
    }

    async fn answer(&self, name: &str, call: Call, headers: &HeaderMap, server: &Server) -> Answer {
        match call {
            Call::Location => Ok(xml(listing::empty("LocationConstraint"))),
            Call::Versioning => Ok(xml(listing::empty("VersioningConfiguration"))),
            Call::Head => {
                let mut answer = Response::new(whole(bytes::Bytes::new()));
                answer.headers_mut().insert("x-amz-bucket-region", HeaderValue::from_static("us-east-1"));
                Ok(answer)
            }
            Call::List(list) => {
                if self.pages.begins_use(&list) {
                    tokio::spawn(self.clone().keep_recent(name.to_owned(), list.clone()));
                }
                let (page, from_memory) =
                    self.list(name, &list).await.map_err(|error| Refusal::of(&error))?;
                let mut answer = xml(page);
                objects::mark(answer.headers_mut(), from_memory);
                Ok(answer)
            }
            Call::Object(call) => {
                if let Some((pages, name)) = self.shared.as_ref().zip(call.key.strip_prefix(LISTS)) {
                    return pages.shared(name).map(xml).ok_or(Refusal::NO_KEY);
                }
                let reader = objects::reader(headers, self.pages.version(&call.key), server);
                objects::object(&*self.store, &call, headers, reader).await
            }
        }
    }

    async fn list(&self, name: &str, list: &List) -> Result<(String, Option<FromMemory>), Error> {
        let page = listing::page(name, self, list);
        // A directory is never away, and checking that would cost as much as listing it.
        if self.is_remote {
            self.pages.ask(&self.store, list, page).await
        } else {
            page.await.map(|page| (page, None))
        }
    }

    /// Reads a list again and again while readers ask for it now and then. So it is recent when the store
    /// fails, and the failure is usually noticed before a reader has to wait.
    async fn keep_recent(self, name: String, list: List) {
        while self.pages.is_still_in_use(&list).await {
            // The next reader sees an error too.
            drop(self.list(&name, &list).await);
        }
    }
}

/// Serves buckets at an address. Cloning is cheap.
#[derive(Clone)]
pub struct Endpoint {
    buckets: Arc<BTreeMap<String, Bucket>>,
    keys: Option<Keys>,
    server: Server,
    clock: Clock,
    requests: Arc<AtomicU64>,
    route: Option<(String, Route)>,
    answers: Answers,
}

impl Endpoint {
    /// Creates an endpoint for these buckets, given with their names.
    pub fn new(buckets: impl IntoIterator<Item = (String, Bucket)>) -> Endpoint {
        let buckets: BTreeMap<String, Bucket> = buckets.into_iter().collect();
        let (answers, buckets) = (Answers::of(buckets.keys()), Arc::new(buckets));
        let (server, clock, requests) = (Server::default(), Clock::system(), Arc::default());
        Endpoint { buckets, keys: None, server, clock, requests, route: None, answers }
    }

    /// Only answers requests that are signed with one of these keys, under any host name that leads here.
    /// Needed if other machines can reach the address.
    #[must_use]
    pub fn with_keys(self, keys: Keys) -> Endpoint {
        Endpoint { keys: Some(keys), ..self }
    }

    /// Leaves requests for `/first/...` to `route`, which has to check [`Keys`] itself.
    #[must_use]
    pub fn with_route(self, first: &str, route: Route) -> Endpoint {
        Endpoint { route: Some((format!("/{first}/"), route)), ..self }
    }

    /// Uses this server, such as one with TLS.
    #[must_use]
    pub fn with_server(self, server: Server) -> Endpoint {
        Endpoint { server, ..self }
    }

    /// Goes on with the counters of an endpoint that this one replaces.
    #[must_use]
    pub fn counting_on(self, before: &Endpoint) -> Endpoint {
        Endpoint {
            answers: self.answers.after(&before.answers),
            requests: Arc::clone(&before.requests),
            ..self
        }
    }

    /// Returns how long responses take to begin.
    pub fn times(&self) -> Times {
        self.server.times()
    }

    /// Returns the counters of responses.
    pub fn answers(&self) -> Answers {
        self.answers.clone()
    }

    /// Serves requests until `stop` completes, and then finishes the responses that have begun.
    pub async fn serve(&self, listener: TcpListener, stop: impl Future<Output = ()>) {
        let endpoint = self.clone();
        self.server.serve(listener, move |request| endpoint.clone().answer(request), stop).await;
    }

    /// Answers one request, for a caller that accepts the connections itself.
    pub async fn answer(self, request: Request<Incoming>) -> Response<Body> {
        let is_head = request.method() == Method::HEAD;
        let id = self.request_id();
        let route = self.route.as_ref().filter(|(path, _)| request.uri().path().starts_with(path.as_str()));
        if let Some((_, route)) = route {
            // As for buckets, no web page may read here.
            if self.keys.is_none() && !header(request.headers(), HOST).is_some_and(is_this_machine) {
                return Refusal::OTHER_HOST.answer(is_head, request.uri().path(), &id);
            }
            return route(request).await;
        }
        let answer = self.answered(&request).await;
        let mut answer = answer.unwrap_or_else(|refusal| refusal.answer(is_head, request.uri().path(), &id));
        if let Ok(id) = HeaderValue::from_str(&id) {
            answer.headers_mut().insert("x-amz-request-id", id);
        }
        answer
    }

    /// Returns a different id for each request, also after a restart.
    fn request_id(&self) -> String {
        let since = self.clock.wall().duration_since(UNIX_EPOCH).unwrap_or_default();
        format!("{:X}{:04X}", since.as_micros(), self.requests.fetch_add(1, Ordering::Relaxed) & 0xffff)
    }

    async fn answered(&self, request: &Request<Incoming>) -> Answer {
        // This is checked before the signature, so that a client that tries to write does not look for a
        // mistake in its key.
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            return Err(Refusal::READ_ONLY);
        }
        if let Some(keys) = &self.keys {
            keys.check(request, DateTime::from(self.clock.wall()))?;
        }
        let host = (header(request.headers(), HOST), self.keys.is_some());
        let is_bucket = |name: &str| self.buckets.contains_key(name);
        let Some((name, call)) = request::read(request.method(), request.uri(), host, is_bucket)? else {
            let prefix = request::bucket_prefix(request.uri())?;
            let listed = self
                .buckets
                .iter()
                .filter(|(name, bucket)| bucket.shared.is_none() && name.starts_with(&prefix));
            return Ok(xml(listing::buckets(listed.map(|(name, _)| name.as_str()))));
        };
        let bucket = self.buckets.get(&name).ok_or(Refusal::NO_BUCKET)?;
        let answer = bucket.answer(&name, call, request.headers(), &self.server).await;
        let status = answer.as_ref().map_or_else(|refusal| refusal.status, |answer| answer.status().as_u16());
        self.answers.note(&name, status);
        answer
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Endpoint")
            .field("buckets", &self.buckets)
            .field("keys", &self.keys)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::time::Duration;

    use object_store::ObjectStoreExt;
    use object_store::memory::InMemory;
    use object_store::path::Path;

    use super::*;
    use crate::pages::{READ_EVERY, READS_MAX, file_name};

    #[tokio::test(start_paused = true)]
    async fn a_list_stays_recent_while_readers_use_it() {
        let (store, dir) = (Arc::new(InMemory::new()), tempfile::tempdir().unwrap());
        let others: Others = Arc::new(|_| Box::pin(ready(Vec::new())));
        let bucket = Bucket::sorted(Arc::clone(&store) as Arc<dyn ObjectStore>).knowing_on(
            Arc::default(),
            Disk::open(dir.path()).unwrap(),
            Some(others),
        );
        let list = List { keys_max: 10, ..List::default() };
        let name = file_name(&list);
        assert!(bucket.pages.shared(&name).is_none());
        bucket.answer("data", Call::List(list), &HeaderMap::new(), &Server::default()).await.unwrap();
        for (key, wait, is_listed) in [
            ("first", READ_EVERY, true),
            ("second", READ_EVERY * READS_MAX, true),
            ("third", READ_EVERY * 3, false),
        ] {
            store.put(&Path::from(key), "content".into()).await.unwrap();
            tokio::time::sleep(wait + Duration::from_secs(1)).await;
            let page = bucket.pages.shared(&name).unwrap();
            assert_eq!(page.contains(key), is_listed, "{key}: {page}");
        }
    }
}
