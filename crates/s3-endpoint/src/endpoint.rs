//! `Endpoint`: serves buckets at an address, and passes each request to the part that answers it.

use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::UNIX_EPOCH;

use buckets::OWN_VIA;
use chrono::DateTime;
use futures_util::future::BoxFuture;
use host::Clock;
use http_server::{Server, Times, header, is_this_machine};
use hyper::body::Incoming;
use hyper::header::{HOST, HeaderName, HeaderValue, VIA};
use hyper::{Method, Request, Response};
use tokio::net::TcpListener;

use crate::answer::{Answer, Answers, Body, Refusal, xml};
use crate::bucket::Bucket;
use crate::keys::{Keys, Proxy};
use crate::request::Call;
use crate::{listing, other_service, request};

/// A request with this header wants an object that is encrypted with the client's own key.
const CUSTOMER_KEY: HeaderName = HeaderName::from_static("x-amz-server-side-encryption-customer-key");

/// Answers requests whose path begins with a certain word, which is not the name of a bucket.
pub type Route = Arc<dyn Fn(Request<Incoming>) -> BoxFuture<'static, Response<Body>> + Send + Sync>;

/// Takes an access key, a bucket, and the key of an object or the prefix of a list, and returns whether the first may read
/// that. Without the last one, it is asked whether the bucket may be seen at all.
pub type Gate = Arc<dyn Fn(&str, &str, Option<&str>) -> bool + Send + Sync>;

/// Serves buckets at an address. Cloning is cheap.
#[derive(Clone)]
pub struct Endpoint {
    buckets: Arc<BTreeMap<String, Bucket>>,
    keys: Option<Keys>,
    gate: Option<Gate>,
    proxy: Option<Proxy>,
    server: Server,
    clock: Clock,
    requests: Arc<AtomicU64>,
    route: Option<(String, Route)>,
    answers: Answers,
    refuses_own: bool,
}

impl Endpoint {
    /// Creates an endpoint for these buckets, given with their names.
    pub fn new(buckets: impl IntoIterator<Item = (String, Bucket)>) -> Endpoint {
        let buckets: BTreeMap<String, Bucket> = buckets.into_iter().collect();
        let (answers, buckets) = (Answers::of(buckets.keys()), Arc::new(buckets));
        let (server, clock, requests) = (Server::default(), Clock::system(), Arc::default());
        Endpoint {
            buckets,
            keys: None,
            gate: None,
            proxy: None,
            server,
            clock,
            requests,
            route: None,
            answers,
            refuses_own: false,
        }
    }

    /// Only answers requests that are signed with one of these keys, under any host name that leads here.
    /// Needed if other machines can reach the address.
    #[must_use]
    pub fn with_keys(self, keys: Keys) -> Endpoint {
        Endpoint { keys: Some(keys), ..self }
    }

    /// Asks a gate what each key may read.
    #[must_use]
    pub fn with_gate(self, gate: Gate) -> Endpoint {
        Endpoint { gate: Some(gate), ..self }
    }

    /// Also takes requests that were signed for the address of a proxy.
    #[must_use]
    pub fn behind(self, proxy: Proxy) -> Endpoint {
        Endpoint { proxy: Some(proxy), ..self }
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

    /// Refuses the requests that this process sends to its own stores. One of them comes here if a store's
    /// address leads to this endpoint, and its answer would send the next.
    #[must_use]
    pub fn refusing_own_requests(self) -> Endpoint {
        Endpoint { refuses_own: true, ..self }
    }

    /// Continues the counters of an endpoint that this one replaces.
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
        let endpoint = Arc::new(self.clone());
        self.server.serve(listener, move |request| Arc::clone(&endpoint).answer(request), stop).await;
    }

    /// Answers one request, for a caller that accepts the connections itself.
    pub async fn answer(self: Arc<Self>, request: Request<Incoming>) -> Response<Body> {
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
        if let Some(refusal) = other_service::refusal(request.headers()) {
            return refusal;
        }
        let answer = self.answered(&request).await;
        let mut answer = answer.unwrap_or_else(|refusal| refusal.answer(is_head, request.uri().path(), &id));
        if let Ok(id) = HeaderValue::try_from(id) {
            answer.headers_mut().insert(const { HeaderName::from_static("x-amz-request-id") }, id);
        }
        answer
    }

    /// Returns a different id for each request, also after a restart.
    fn request_id(&self) -> String {
        let since = self.clock.wall().duration_since(UNIX_EPOCH).unwrap_or_default();
        format!("{:X}{:04X}", since.as_micros(), self.requests.fetch_add(1, Ordering::Relaxed) & 0xffff)
    }

    async fn answered(&self, request: &Request<Incoming>) -> Answer {
        let is_own = |via: &HeaderValue| via.to_str().is_ok_and(|via| via.contains(&*OWN_VIA));
        if self.refuses_own && request.headers().get_all(VIA).iter().any(is_own) {
            return Err(Refusal::ITSELF);
        }
        // This is checked before the signature, so that a client that tries to write does not look for a
        // mistake in its key.
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            return Err(Refusal::READ_ONLY);
        }
        let check =
            |keys: &Keys| keys.signer(request, self.proxy.as_ref(), DateTime::from(self.clock.wall()));
        let signer = self.keys.as_ref().map(check).transpose()?;
        let may_read = |bucket: &str, path: Option<&str>| {
            self.gate.as_ref().zip(signer.as_ref()).is_none_or(|(gate, key)| gate(key, bucket, path))
        };
        if request.headers().contains_key(CUSTOMER_KEY) {
            return Err(Refusal::CUSTOMER_KEY);
        }
        let host = (header(request.headers(), HOST), self.keys.is_some());
        let is_bucket = |name: &str| self.buckets.contains_key(name);
        let Some((name, call)) = request::read(request.method(), request.uri(), host, is_bucket)? else {
            let prefix = request::bucket_prefix(request.uri())?;
            let listed = self.buckets.iter().filter(|(name, bucket)| {
                !bucket.is_for_others() && name.starts_with(&prefix) && may_read(name, None)
            });
            return Ok(xml(listing::buckets(listed.map(|(name, _)| name.as_str()))));
        };
        let bucket = self.buckets.get(&name).ok_or(Refusal::NOT_SERVED)?;
        let path = match &call {
            Call::List(list) => Some(list.prefix.as_str()),
            Call::Object(object) => Some(object.key.as_str()),
            Call::Head | Call::Location | Call::Versioning => None,
        };
        if !may_read(&name, path) {
            self.answers.note(&name, Refusal::NOT_FOR_KEY.status);
            return Err(Refusal::NOT_FOR_KEY);
        }
        let answer = bucket.answer(&name, call, request.headers(), self.server.has_tls()).await;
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
