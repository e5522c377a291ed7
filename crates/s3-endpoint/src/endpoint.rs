//! `Endpoint`: the S3 server. Performs authentication and authorization, and routes each request to its bucket.

use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use buckets::VIA_HEADER;
use chrono::DateTime;
use futures_util::future::BoxFuture;
use host::Clock;
use http_server::{LatencyHistogram, Server, header, is_loopback_host};
use hyper::body::Incoming;
use hyper::header::{HOST, HeaderName, HeaderValue, VIA};
use hyper::{Method, Request, Response};
use tokio::net::TcpListener;

use crate::bucket::Bucket;
use crate::keys::{Keys, Proxy};
use crate::request::Operation;
use crate::response::{Body, ResponseCounters, S3Error, S3Result, xml_response};
use crate::{listing, other_service, request};

/// The header of a request for an object that is encrypted with a customer-provided key (SSE-C).
const CUSTOMER_KEY: HeaderName = HeaderName::from_static("x-amz-server-side-encryption-customer-key");

/// A handler for requests whose first path segment is a reserved word instead of a bucket name.
pub type Route = Arc<dyn Fn(Request<Incoming>) -> BoxFuture<'static, Response<Body>> + Send + Sync>;

/// The authorization check. Takes an access key, a bucket name, and an object key or listing prefix, and returns
/// whether the access key may read that. Without the last argument, it decides whether the bucket is visible.
pub type Authorizer = Arc<dyn Fn(&str, &str, Option<&str>) -> bool + Send + Sync>;

/// A read-only S3 server for a set of buckets. Cloning is cheap.
#[derive(Clone)]
pub struct Endpoint {
    buckets: Arc<BTreeMap<String, Bucket>>,
    keys: Option<Keys>,
    authorizer: Option<Authorizer>,
    proxy: Option<Proxy>,
    server: Server,
    clock: Clock,
    requests: Arc<AtomicU64>,
    route: Option<(String, Route)>,
    responses: ResponseCounters,
    rejects_own_requests: bool,
}

impl Endpoint {
    /// Creates an endpoint for these buckets, given with their names.
    pub fn new(buckets: impl IntoIterator<Item = (String, Bucket)>) -> Endpoint {
        let buckets: BTreeMap<String, Bucket> = buckets.into_iter().collect();
        let counters = ResponseCounters::new(buckets.keys());
        Endpoint {
            buckets: Arc::new(buckets),
            keys: None,
            authorizer: None,
            proxy: None,
            server: Server::default(),
            clock: Clock::system(),
            requests: Arc::default(),
            route: None,
            responses: counters,
            rejects_own_requests: false,
        }
    }

    /// Turns on authentication: requests must be signed with one of these keys, and may then use any host name.
    /// Required if other machines can reach the address.
    #[must_use]
    pub fn with_keys(self, keys: Keys) -> Endpoint {
        Endpoint { keys: Some(keys), ..self }
    }

    /// Sets the authorization check, which decides what each access key may read.
    #[must_use]
    pub fn with_authorizer(self, authorizer: Authorizer) -> Endpoint {
        Endpoint { authorizer: Some(authorizer), ..self }
    }

    /// Also accepts requests that were signed for the address of a reverse proxy.
    #[must_use]
    pub fn behind_proxy(self, proxy: Proxy) -> Endpoint {
        Endpoint { proxy: Some(proxy), ..self }
    }

    /// Sends requests for `/{segment}/...` to `route`, which must do its own authentication with [`Keys`].
    #[must_use]
    pub fn with_route(self, segment: &str, route: Route) -> Endpoint {
        Endpoint { route: Some((format!("/{segment}/"), route)), ..self }
    }

    /// Uses this HTTP server, for example one with TLS.
    #[must_use]
    pub fn with_server(self, server: Server) -> Endpoint {
        Endpoint { server, ..self }
    }

    /// Rejects the requests that this process sends to its own stores. If a store's address points at this endpoint,
    /// they would otherwise loop forever.
    #[must_use]
    pub fn rejecting_own_requests(self) -> Endpoint {
        Endpoint { rejects_own_requests: true, ..self }
    }

    /// Continues the request and response counters of a previous endpoint, which this one replaces.
    #[must_use]
    pub fn with_counters_from(self, previous: &Endpoint) -> Endpoint {
        Endpoint {
            responses: self.responses.continuing(&previous.responses),
            requests: Arc::clone(&previous.requests),
            ..self
        }
    }

    /// Returns the latency statistics: the time until each response begins.
    pub fn latencies(&self) -> LatencyHistogram {
        self.server.latencies()
    }

    /// Returns the response counters.
    pub fn responses(&self) -> ResponseCounters {
        self.responses.clone()
    }

    /// Serves requests until `stop` completes, and then finishes the responses that have begun.
    pub async fn serve(&self, listener: TcpListener, stop: impl Future<Output = ()>) {
        let endpoint = Arc::new(self.clone());
        self.server.serve(listener, move |request| Arc::clone(&endpoint).handle(request), stop).await;
    }

    /// Handles one request, for a caller that accepts the connections itself.
    pub async fn handle(self: Arc<Self>, request: Request<Incoming>) -> Response<Body> {
        let is_head = request.method() == Method::HEAD;
        let id = self.request_id();
        let route = self.route.as_ref().filter(|(path, _)| request.uri().path().starts_with(path.as_str()));
        if let Some((_, route)) = route {
            // Without authentication, a custom route accepts only a loopback `Host`, like a bucket does. This prevents
            // DNS rebinding by a web page.
            if self.keys.is_none() && !header(request.headers(), HOST).is_some_and(is_loopback_host) {
                return S3Error::FORBIDDEN_HOST.to_response(is_head, request.uri().path(), &id);
            }
            return route(request).await;
        }
        if let Some(error) = other_service::rejection(request.headers()) {
            return error;
        }
        let response = self.handle_s3(&request).await;
        let mut response =
            response.unwrap_or_else(|error| error.to_response(is_head, request.uri().path(), &id));
        if let Ok(id) = HeaderValue::try_from(id) {
            response.headers_mut().insert(const { HeaderName::from_static("x-amz-request-id") }, id);
        }
        response
    }

    /// Returns a request id that is unique even across restarts.
    fn request_id(&self) -> String {
        let since = host::unix_time(self.clock.wall());
        format!("{:X}{:04X}", since.as_micros(), self.requests.fetch_add(1, Ordering::Relaxed) & 0xffff)
    }

    async fn handle_s3(&self, request: &Request<Incoming>) -> S3Result {
        let is_own = |via: &HeaderValue| via.to_str().is_ok_and(|via| via.contains(&*VIA_HEADER));
        if self.rejects_own_requests && request.headers().get_all(VIA).iter().any(is_own) {
            return Err(S3Error::REQUEST_LOOP);
        }
        // Reject writes before authentication, so that a client that tries to write does not get a misleading signature
        // error.
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            return Err(S3Error::READ_ONLY);
        }

        let signer = match &self.keys {
            Some(keys) => {
                Some(keys.authenticate(request, self.proxy.as_ref(), DateTime::from(self.clock.wall()))?)
            }
            None => None,
        };
        let may_read = |bucket: &str, path: Option<&str>| {
            self.authorizer
                .as_ref()
                .zip(signer.as_ref())
                .is_none_or(|(authorize, key)| authorize(key, bucket, path))
        };
        if request.headers().contains_key(CUSTOMER_KEY) {
            return Err(S3Error::CUSTOMER_KEY);
        }

        let host = header(request.headers(), HOST);
        let is_signed = self.keys.is_some();
        let is_bucket = |name: &str| self.buckets.contains_key(name);
        let Some((name, operation)) =
            request::parse(request.method(), request.uri(), host, is_signed, is_bucket)?
        else {
            let prefix = request::bucket_prefix(request.uri())?;
            let listed = self.buckets.iter().filter(|(name, bucket)| {
                !bucket.is_for_peers() && name.starts_with(&prefix) && may_read(name, None)
            });
            return Ok(xml_response(listing::render_buckets(listed.map(|(name, _)| name.as_str()))));
        };

        let bucket = self.buckets.get(&name).ok_or(S3Error::NOT_SERVED)?;
        let path = match &operation {
            Operation::List(list) => Some(list.prefix.as_str()),
            Operation::Object(object) => Some(object.key.as_str()),
            Operation::Head | Operation::Location | Operation::Versioning => None,
        };
        if !may_read(&name, path) {
            self.responses.record(&name, S3Error::NOT_AUTHORIZED.status);
            return Err(S3Error::NOT_AUTHORIZED);
        }

        let response = bucket.handle(&name, operation, request.headers(), self.server.has_tls()).await;
        let status =
            response.as_ref().map_or_else(|error| error.status, |response| response.status().as_u16());
        self.responses.record(&name, status);
        response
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
