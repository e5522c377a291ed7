//! The read-only Iceberg REST catalog, with OAuth authentication and per-table authorization.
//!
//! It has two warehouses. The default one has the live tables, whose files this server serves. `bucket` points at the
//! Iceberg metadata in the store, which engines read with their own credentials.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use budget::MemoryPool;
use http_body_util::{BodyExt, Collected, Limited};
use http_server::header;
use hyper::body::Incoming;
use hyper::header::{
    AUTHORIZATION, CONTENT_TYPE, ETAG, HOST, HeaderMap, HeaderValue, IF_NONE_MATCH, RETRY_AFTER,
    WWW_AUTHENTICATE,
};
use hyper::{Method, Request, Response, StatusCode};
use percent_encoding::percent_decode_str;
use s3_endpoint::{Body, Route, full_body};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use streams::{Catalog, Streams};
use tokio::time::timeout;

use crate::auth::access_keys::AccessKeys;
use crate::auth::permissions::{Permissions, Scope};
use crate::config::ServerConfig;
use crate::limits::reserved_bytes::reserve_for;

/// The first path segment of all catalog routes. A bucket with this name disables the catalog.
pub(super) const CATALOG_PREFIX: &str = "v1";

/// The name of the warehouse of the tables in the store, which is also the prefix of its routes.
const BUCKET_WAREHOUSE: &str = "bucket";

/// The size limit for the form of an OAuth token request.
const FORM_BYTES_MAX: usize = 16 << 10;
/// The timeout for receiving the form of an OAuth token request.
const FORM_TIMEOUT: Duration = Duration::from_secs(10);

/// The request handler of the Iceberg REST catalog.
#[derive(Debug)]
pub(crate) struct IcebergRest {
    catalog: Catalog,
    streams: Streams,
    keys: Option<AccessKeys>,
    scheme: &'static str,
    /// The S3 endpoint URL given by `--s3-advertised`.
    advertised: Option<String>,
    memory: MemoryPool,
    /// Response counters: successes, client errors and server errors.
    responses: [AtomicU64; 3],
}

/// An error response: the HTTP status, the Iceberg exception type, and a message.
struct IcebergError(StatusCode, &'static str, String);

impl IcebergRest {
    pub(super) fn new(
        streams: &Streams,
        catalog: &Catalog,
        keys: Option<AccessKeys>,
        config: &ServerConfig,
        memory: &MemoryPool,
    ) -> IcebergRest {
        IcebergRest {
            catalog: catalog.clone(),
            streams: streams.clone(),
            keys,
            scheme: config.scheme(),
            advertised: config
                .s3_advertised
                .as_ref()
                .map(|url| url.as_str().trim_end_matches('/').to_owned()),
            memory: memory.clone(),
            responses: Default::default(),
        }
    }

    /// Returns the handler that the S3 endpoint calls for catalog paths.
    pub(super) fn route(self: &Arc<IcebergRest>) -> Route {
        let rest = Arc::clone(self);
        Arc::new(move |request| Box::pin(Arc::clone(&rest).handle(request)))
    }

    /// Returns the number of responses with a status below 400, with 4xx, and with 5xx.
    pub(crate) fn responses(&self) -> [u64; 3] {
        self.responses.each_ref().map(|count| count.load(Ordering::Relaxed))
    }

    /// Returns whether the access key behind the request's bearer token may read all tables, including those of other
    /// servers' namespaces.
    pub(super) fn may_read_all(&self, headers: &HeaderMap) -> bool {
        self.authenticate(headers).is_ok_and(|(_, permissions)| permissions.allows_all(Scope::Read))
    }

    async fn handle(self: Arc<IcebergRest>, request: Request<Incoming>) -> Response<Body> {
        let is_head = request.method() == Method::HEAD;
        let is_login = request.method() == Method::POST
            && request.uri().path().trim_end_matches('/').ends_with("/oauth/tokens");
        let if_none_match: Vec<HeaderValue> =
            request.headers().get_all(IF_NONE_MATCH).iter().cloned().collect();

        let (status, body, etag) = match self.dispatch(request).await {
            Ok((_, Some(etag))) if etag_matches(&etag, &if_none_match) => {
                (StatusCode::NOT_MODIFIED, None, Some(etag))
            }
            Ok((_, etag)) if is_head => (StatusCode::NO_CONTENT, None, etag),
            Ok((body, etag)) => (StatusCode::OK, Some(body), etag),
            // A failed token request gets the OAuth error format (RFC 6749, section 5.2) instead of Iceberg's.
            Err(IcebergError(status, _, message)) if is_login => {
                let code =
                    if status == StatusCode::UNAUTHORIZED { "invalid_client" } else { "invalid_request" };
                (status, Some(json!({"error": code, "error_description": message})), None)
            }
            Err(IcebergError(status, kind, message)) => {
                let error = json!({"error": {"message": message, "type": kind, "code": status.as_u16()}});
                (status, if is_head { None } else { Some(error) }, None)
            }
        };

        let text = body.map_or_default(|body| body.to_string());
        let (status, text) = match reserve_for(&self.memory, text.into()) {
            Ok(text) => (status, text),
            Err(busy) => {
                let error = json!({"error": {"message": busy.to_string(), "type": "ServiceUnavailableException", "code": 503}});
                (StatusCode::SERVICE_UNAVAILABLE, error.to_string().into())
            }
        };

        let class = usize::from(status.as_u16() / 100).saturating_sub(3);
        if let Some(count) = self.responses.get(class) {
            count.fetch_add(1, Ordering::Relaxed);
        }

        let mut response = Response::new(full_body(text));
        if status == StatusCode::SERVICE_UNAVAILABLE {
            response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        if is_login && status == StatusCode::UNAUTHORIZED {
            response
                .headers_mut()
                .insert(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"loghold\""));
        }
        *response.status_mut() = status;
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        if let Some(etag) = etag {
            response.headers_mut().insert(ETAG, etag);
        }
        response
    }

    /// Routes a request. Returns the response body, and its `ETag` if it has one.
    async fn dispatch(
        &self,
        request: Request<Incoming>,
    ) -> Result<(Value, Option<HeaderValue>), IcebergError> {
        let (head, body) = request.into_parts();
        let path = head.uri.path().trim_end_matches('/').to_owned();
        let parts = path.split('/').skip(2).map(|part| percent_decode_str(part).decode_utf8_lossy());
        let parts: Vec<_> = parts.collect();
        let parts: Vec<&str> = parts.iter().map(AsRef::as_ref).collect();

        if head.method == Method::POST && parts == ["oauth", "tokens"] {
            let Ok(form) = timeout(FORM_TIMEOUT, Limited::new(body, FORM_BYTES_MAX).collect()).await else {
                let message = "the request body was not received within 10 seconds".to_owned();
                return Err(IcebergError(StatusCode::BAD_REQUEST, "BadRequestException", message));
            };
            let form = form.map_or_default(Collected::to_bytes);
            return Ok((self.issue_token(&head.headers, &form)?, None));
        }
        if !matches!(head.method, Method::GET | Method::HEAD) {
            let message = "this catalog is read-only: tables are created by sealing logs".to_owned();
            return Err(IcebergError(StatusCode::NOT_ACCEPTABLE, "UnsupportedOperationException", message));
        }

        let (access, permissions) = self.authenticate(&head.headers)?;
        // The Iceberg REST specification allows a server to ignore the other query parameters, such as those for pagination.
        let parameter = |wanted: &str| {
            let mut query = url::form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
            query
                .find(|(name, value)| name == wanted && !value.is_empty())
                .map(|(_, value)| value.into_owned())
        };
        let parent = parameter("parent");
        if let [BUCKET_WAREHOUSE, parts @ ..] = parts.as_slice() {
            self.ensure_visible(&permissions, parts)?;
            return self.dispatch_in_bucket(&permissions, parts, parent.is_some()).await;
        }
        self.ensure_visible(&permissions, &parts)?;

        let plain = |value: Value| Ok((value, None));
        match parts.as_slice() {
            ["config"] if parameter("warehouse").as_deref() == Some(BUCKET_WAREHOUSE) => plain(
                json!({"defaults": {}, "overrides": {"prefix": BUCKET_WAREHOUSE}, "endpoints": ENDPOINTS}),
            ),
            ["config"] => plain(json!({"defaults": access, "overrides": {}, "endpoints": ENDPOINTS})),
            ["namespaces"] => {
                if let Some(parent) = parent {
                    self.ensure_visible(&permissions, &["namespaces", &parent])?;
                    self.catalog.ensure_namespace(&dotted(&parent)).await?;
                    // Namespaces are not nested, so a parent namespace has no children.
                    return plain(json!({"namespaces": []}));
                }
                let mut names = self.catalog.names().await;
                names.retain(|name| permissions.can_read_table(&self.streams, name, None));
                plain(json!({"namespaces": names.iter().map(|name| [name]).collect::<Vec<_>>()}))
            }
            ["namespaces", namespace] => {
                self.catalog.ensure_namespace(&dotted(namespace)).await?;
                plain(json!({"namespace": levels(namespace), "properties": {}}))
            }
            ["namespaces", namespace, "tables"] => {
                let mut tables = self.catalog.tables(&dotted(namespace)).await?;
                tables.retain(|table| permissions.can_read_table(&self.streams, namespace, Some(table)));
                let names = tables.iter().map(|name| json!({"namespace": levels(namespace), "name": name}));
                plain(json!({"identifiers": names.collect::<Vec<_>>()}))
            }
            ["namespaces", namespace, "tables", table] => {
                self.load_table(namespace, table, head.method == Method::HEAD, &access).await
            }
            _ => Err(no_endpoint(&path)),
        }
    }

    /// Routes a request for the warehouse `bucket`. No response depends on a namespace's owner.
    async fn dispatch_in_bucket(
        &self,
        permissions: &Permissions,
        parts: &[&str],
        has_parent: bool,
    ) -> Result<(Value, Option<HeaderValue>), IcebergError> {
        let body = match parts {
            ["namespaces"] => {
                let mut names = self.catalog.stream_namespaces().await;
                names.retain(|name| !has_parent && permissions.can_read_table(&self.streams, name, None));
                json!({"namespaces": names.iter().map(|name| [name]).collect::<Vec<_>>()})
            }
            ["namespaces", namespace] => {
                if !self.catalog.stream_namespaces().await.iter().any(|name| name == namespace) {
                    return Err(
                        streams::Error::NoDataset(format!("the store has no namespace {namespace}")).into()
                    );
                }
                json!({"namespace": [namespace], "properties": {}})
            }
            ["namespaces", namespace, "tables"] => {
                let mut tables = self.catalog.published_tables(namespace).await?;
                tables.retain(|table| permissions.can_read_table(&self.streams, namespace, Some(table)));
                let names = tables.iter().map(|name| json!({"namespace": [namespace], "name": name}));
                json!({"identifiers": names.collect::<Vec<_>>()})
            }
            ["namespaces", namespace, "tables", table] => {
                return self.load_from_bucket(namespace, table).await;
            }
            _ => {
                return Err(no_endpoint(&format!(
                    "/{CATALOG_PREFIX}/{BUCKET_WAREHOUSE}/{}",
                    parts.join("/")
                )));
            }
        };
        Ok((body, None))
    }

    async fn load_from_bucket(
        &self,
        namespace: &str,
        table: &str,
    ) -> Result<(Value, Option<HeaderValue>), IcebergError> {
        let found = self.catalog.published_metadata(namespace, table).await.map_err(as_table_error)?;
        let Some((url, bytes)) = found else {
            let message = format!(
                "the store has no Iceberg table {namespace}.{table}: a stream with sealed rows gets one with `loghold store \
                 iceberg`, or with `loghold serve --store-iceberg`"
            );
            return Err(IcebergError(StatusCode::NOT_FOUND, "NoSuchTableException", message));
        };
        let metadata: Value = serde_json::from_slice(&bytes).map_err(|error| {
            let message = format!("{url} is corrupt, and `loghold store iceberg` replaces it: {error}");
            IcebergError(StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailableException", message)
        })?;
        let etag = HeaderValue::try_from(format!("\"{}\"", hex::encode(Sha256::digest(&bytes)))).ok();
        Ok((json!({"metadata-location": url, "metadata": metadata, "config": {}}), etag))
    }

    async fn load_table(
        &self,
        namespace: &str,
        table: &str,
        is_head: bool,
        access: &Value,
    ) -> Result<(Value, Option<HeaderValue>), IcebergError> {
        if is_head {
            let exists = self.catalog.has_table(&dotted(namespace), table).await.map_err(as_table_error)?;
            return if exists { Ok((Value::Null, None)) } else { Err(no_table(namespace, table)) };
        }
        let found = self.catalog.load(&dotted(namespace), table).await.map_err(as_table_error)?;
        let (found, location) = found.ok_or_else(|| no_table(namespace, table))?;
        let response = json!({
            "metadata-location": format!("{location}/{}", found.metadata_name),
            "metadata": found.metadata,
            "config": access,
            "storage-credentials": [{"prefix": format!("{location}/"), "config": access}]
        });
        Ok((response, HeaderValue::try_from(format!("\"{}\"", found.snapshot)).ok()))
    }

    /// Authorization check: a namespace or table that the key may not read is reported as missing.
    fn ensure_visible(&self, permissions: &Permissions, path: &[&str]) -> Result<(), IcebergError> {
        match path {
            ["namespaces", namespace, "tables", table]
                if !permissions.can_read_table(&self.streams, namespace, Some(table)) =>
            {
                let message = format!("{namespace} has no table {table} that this key may read");
                Err(IcebergError(StatusCode::NOT_FOUND, "NoSuchTableException", message))
            }
            ["namespaces", namespace, ..] if !permissions.can_read_table(&self.streams, namespace, None) => {
                Err(streams::Error::NoDataset(format!(
                    "there is no namespace {namespace} that this key may read"
                ))
                .into())
            }
            _ => Ok(()),
        }
    }

    /// Authenticates the bearer token. Returns the S3 properties with which the client reads table files (credential
    /// vending), and the client's permissions.
    fn authenticate(&self, headers: &HeaderMap) -> Result<(Value, Arc<Permissions>), IcebergError> {
        let (key, secret) = match &self.keys {
            None => ("local".to_owned(), "local".to_owned()),
            Some(keys) => {
                let token = header(headers, AUTHORIZATION).and_then(|text| text.strip_prefix("Bearer "));
                token.and_then(|token| keys.secrets.verify_token(token)).ok_or_else(not_authorized)?
            }
        };
        // Without `--s3-advertised`, the S3 endpoint is built from the request's `Host`: the client reached the catalog
        // under that name, so it can reach the table files there too.
        let scheme =
            header(headers, "x-forwarded-proto").filter(|scheme| *scheme == "https").unwrap_or(self.scheme);
        let requested_url = || format!("{scheme}://{}", header(headers, HOST).unwrap_or_default());
        let access = json!({
            // ClickHouse needs a trailing slash in the endpoint URL.
            "s3.endpoint": self.advertised.clone().unwrap_or_else(requested_url) + "/",
            "s3.access-key-id": key,
            "s3.secret-access-key": secret,
            "s3.region": "us-east-1",
            "client.region": "us-east-1",
            "s3.path-style-access": "true"
        });
        Ok((access, self.keys.as_ref().map_or_else(Permissions::all, |keys| keys.permissions_of(&key))))
    }

    /// OAuth client credentials flow: exchanges an access key and its secret for a bearer token. Clients send them by
    /// Basic authentication or in the form.
    fn issue_token(&self, headers: &HeaderMap, form: &[u8]) -> Result<Value, IcebergError> {
        let basic = header(headers, AUTHORIZATION).and_then(|value| value.strip_prefix("Basic "));
        let pair = basic.and_then(|text| String::from_utf8(BASE64.decode(text).ok()?).ok());
        let pair = pair.as_deref().and_then(|pair| pair.split_once(':'));
        let fields: HashMap<String, String> =
            url::form_urlencoded::parse(form).map(|(name, value)| (name.into(), value.into())).collect();
        let field = |name: &str| fields.get(name).map_or_default(String::as_str);
        let (key, secret) = pair.unwrap_or((field("client_id"), field("client_secret")));
        let token = match &self.keys {
            Some(keys) => keys.secrets.issue_token(key, secret).ok_or_else(not_authorized)?,
            // Authentication is off, so any local process may read.
            None => "local".to_owned(),
        };
        Ok(json!({"access_token": token, "token_type": "bearer"}))
    }
}

/// Returns a 503 response for a table whose owner is unreachable. `reason` completes a sentence about the owner.
pub(super) fn unavailable(namespace: &str, reason: &str) -> Response<Body> {
    let message =
        format!("the server of the namespace {namespace} has the newest rows of this table, but it {reason}");
    let error = json!({"error": {"message": message, "type": "ServiceUnavailableException", "code": 503}});
    let mut response = Response::new(full_body(error.to_string().into()));
    *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// Restores the dots in a namespace. Some engines treat a dot as the end of a level, and send the level separator
/// instead.
fn dotted(namespace: &str) -> String {
    namespace.replace(LEVEL_SEPARATOR, ".")
}

/// The separator between namespace levels in a URL path.
const LEVEL_SEPARATOR: char = '\x1f';

fn levels(namespace: &str) -> Vec<&str> {
    namespace.split(LEVEL_SEPARATOR).collect()
}

/// Returns whether `If-None-Match` matches `tag`. The header may be a list, and is compared weakly.
fn etag_matches(tag: &HeaderValue, if_none_match: &[HeaderValue]) -> bool {
    let candidates =
        if_none_match.iter().filter_map(|line| line.to_str().ok()).flat_map(|line| line.split(','));
    candidates.map(str::trim).any(|candidate| candidate == "*" || candidate.trim_start_matches("W/") == tag)
}

const ENDPOINTS: [&str; 6] = [
    "GET /v1/{prefix}/namespaces",
    "GET /v1/{prefix}/namespaces/{namespace}",
    "HEAD /v1/{prefix}/namespaces/{namespace}",
    "GET /v1/{prefix}/namespaces/{namespace}/tables",
    "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}",
    "HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}",
];

fn no_table(namespace: &str, table: &str) -> IcebergError {
    let message = format!("the dataset {namespace} has no table {table}");
    IcebergError(StatusCode::NOT_FOUND, "NoSuchTableException", message)
}

fn no_endpoint(path: &str) -> IcebergError {
    IcebergError(StatusCode::NOT_FOUND, "NoSuchEndpointException", format!("the path {path} does not exist"))
}

/// Reports every 404 as `NoSuchTableException`. The Iceberg REST specification has no other 404 type for loading a table,
/// and the Java client relies on that.
fn as_table_error(error: streams::Error) -> IcebergError {
    match IcebergError::from(error) {
        IcebergError(StatusCode::NOT_FOUND, _, message) => {
            IcebergError(StatusCode::NOT_FOUND, "NoSuchTableException", message)
        }
        other => other,
    }
}

fn not_authorized() -> IcebergError {
    let message =
        "authentication is required: use an access key from --keys and its secret key as the client id and \
         client secret"
            .to_owned();
    IcebergError(StatusCode::UNAUTHORIZED, "NotAuthorizedException", message)
}

impl From<streams::Error> for IcebergError {
    fn from(error: streams::Error) -> IcebergError {
        match error {
            streams::Error::NoDataset(message) => {
                IcebergError(StatusCode::NOT_FOUND, "NoSuchNamespaceException", message)
            }
            error => IcebergError(
                StatusCode::SERVICE_UNAVAILABLE,
                "ServiceUnavailableException",
                error.to_string(),
            ),
        }
    }
}
