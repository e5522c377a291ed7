//! `NamespaceProxy`: proxies requests for another namespace's tables to its owner, which has the unsealed records.
//!
//! A redirect would not work: query engines may have no route to the owner, and some do not follow redirects.

use std::collections::HashMap;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::locked;
use http_body_util::BodyExt;
use http_server::FORWARDED;
use hyper::body::Incoming;
use hyper::{Method, Request, Response, StatusCode};
use s3_endpoint::Body;
use streams::{Catalog, Endpoints, Owner, Streams};
use tokio::time::timeout;

use crate::config::ServerConfig;
use crate::config::location::STREAMS_BUCKET;
use crate::proxy::client::Upstream;
use crate::proxy::peer::{self, Message};
use crate::s3::iceberg_rest::{CATALOG_PREFIX, IcebergRest, unavailable};

/// The timeout for the owner's response headers. It is longer than the owner's own timeout for its store.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub(crate) struct NamespaceProxy {
    streams: Streams,
    catalog: Catalog,
    rest: Arc<IcebergRest>,
    /// This node's namespace. `None` without named streams.
    local_namespace: Option<String>,
    has_keys: bool,
    certificate: Option<PathBuf>,
    /// For each namespace, the claim id of its owner and a proxy client for the owner's S3 port.
    peers: Mutex<HashMap<String, (String, Arc<Upstream>)>>,
}

/// The kind of resource that a proxied request reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ResourceKind {
    /// Loading a table. Does not fall back to the store if the namespace's owner is unreachable, because only the owner
    /// has the newest rows.
    Table,
    /// Listing tables or checking that one exists. If the namespace's owner is unreachable, this server responds from
    /// the store, as for `File`, so that one unreachable owner does not fail a listing of all tables.
    Names,
    File,
}

impl NamespaceProxy {
    pub(crate) fn new(
        streams: &Streams,
        catalog: &Catalog,
        rest: &Arc<IcebergRest>,
        config: &ServerConfig,
    ) -> NamespaceProxy {
        NamespaceProxy {
            streams: streams.clone(),
            catalog: catalog.clone(),
            rest: Arc::clone(rest),
            local_namespace: streams.node_config().map(|node| node.namespace.clone()),
            has_keys: config.needs_key(),
            certificate: config.auth.tls_cert.clone(),
            peers: Mutex::default(),
        }
    }

    /// Returns whether a request may concern another namespace, or comes from the proxy of another one. Does not block.
    pub(crate) fn may_proxy(&self, request: &Request<Incoming>) -> bool {
        self.foreign_resource(request).is_some()
            || Message::authenticate(request.headers(), &self.streams).is_some()
    }

    fn foreign_resource<'r>(&self, request: &'r Request<Incoming>) -> Option<(&'r str, ResourceKind)> {
        let mut parts = request.uri().path().split('/').skip(1);
        let (namespace, resource) = match (parts.next()?, parts.next()?, parts.next()?) {
            (STREAMS_BUCKET, namespace, _) => (namespace, ResourceKind::File),
            (CATALOG_PREFIX, "namespaces", namespace) if parts.next() == Some("tables") => {
                let is_load =
                    parts.next().is_some_and(|table| !table.is_empty()) && request.method() == Method::GET;
                (namespace, if is_load { ResourceKind::Table } else { ResourceKind::Names })
            }
            _ => return None,
        };
        (namespace != self.local_namespace.as_ref()?
            && matches!(*request.method(), Method::GET | Method::HEAD))
        .then_some((namespace, resource))
    }

    /// Proxies a request, and returns the owner's response or a 503. Returns `None` if this server should handle the
    /// request itself.
    pub(crate) fn proxy(
        self: Arc<Self>,
        request: &Request<Incoming>,
    ) -> impl Future<Output = Option<Response<Body>>> + use<> {
        let resource =
            self.foreign_resource(request).map(|(namespace, resource)| (namespace.to_owned(), resource));
        let mut copy = Request::new(axum::body::Body::empty());
        *copy.method_mut() = request.method().clone();
        *copy.uri_mut() = request.uri().clone();
        copy.headers_mut().clone_from(request.headers());

        async move {
            if let Some(Message::Challenge(token)) = Message::authenticate(copy.headers(), &self.streams) {
                let mut response = Response::new(Body::default());
                *response.headers_mut() = peer::respond_to_challenge(&self.streams, token).await;
                return Some(response);
            }

            let (namespace, resource) = resource?;
            // Catalog requests are authorized here, before they are proxied. For a file request, the namespace's owner
            // verifies the S3 signature.
            if resource != ResourceKind::File && !self.rest.may_read_all(copy.headers()) {
                return None;
            }
            match self.send_to_owner(&namespace, copy).await {
                Ok(Some(response))
                    if ![StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN].contains(&response.status()) =>
                {
                    let broken =
                        |error| object_store::Error::Generic { store: "owner", source: Box::new(error) };
                    Some(response.map(|body| body.map_err(broken).boxed_unsync()))
                }
                _ if resource != ResourceKind::Table => None,
                Ok(None) => None,
                Ok(Some(_)) => {
                    Some(unavailable(&namespace, "rejects this key: give both servers the same --keys"))
                }
                Err(reason) => Some(unavailable(&namespace, &reason)),
            }
        }
    }

    /// Sends the request to the namespace's owner. Returns `None` if there is no owner, or if it advertises no
    /// endpoints.
    async fn send_to_owner(
        &self,
        namespace: &str,
        request: Request<axum::body::Body>,
    ) -> Result<Option<Response<Incoming>>, String> {
        let owner = self
            .catalog
            .owner_of(namespace)
            .await
            .map_err(|error| format!("cannot be identified: {error}"))?;
        let Some(owner) = owner else { return Ok(None) };
        let Some(endpoints) = &owner.endpoints else { return Ok(None) };

        if request.headers().contains_key(FORWARDED) {
            return Err("is no longer at its advertised address".to_owned());
        }
        if self.has_keys && !endpoints.has_keys {
            return Err("requires no key: give both servers the same --keys".to_owned());
        }
        let address = endpoints.engines.as_ref().ok_or("has no catalog and S3 address")?;

        let exchange = async {
            let peer = self.peer_of(namespace, &owner, endpoints, address).await?;
            let connection = match peer.connection().await {
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    peer::load_renewed_certificate(&owner, &peer).await;
                    peer.connection().await
                }
                connection => connection,
            };
            connection?.send(request).await
        };
        let response =
            timeout(RESPONSE_TIMEOUT, exchange).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
        response
            .map(Some)
            .map_err(|error| format!("does not respond at {address} ({}): {error}", owner.location))
    }

    /// Returns the client for an owner. A new owner first has to show that it uses this store, because the claims in a
    /// copy of a store name the servers of the original.
    async fn peer_of(
        &self,
        namespace: &str,
        owner: &Owner,
        endpoints: &Endpoints,
        address: &str,
    ) -> io::Result<Arc<Upstream>> {
        let known = locked(&self.peers).get(namespace).filter(|(id, _)| *id == owner.id).cloned();
        if let Some((_, peer)) = known {
            return Ok(peer);
        }
        let peer = Arc::new(Upstream::new(address, endpoints, self.certificate.clone()));
        peer::load_renewed_certificate(owner, &peer).await;
        peer::ensure_same_store(owner, &peer, self.local_namespace.as_deref().unwrap_or_default()).await?;

        // A concurrent request may have made a client too. Dropping that one would close its connections.
        let mut peers = locked(&self.peers);
        if let Some((_, first)) = peers.get(namespace).filter(|(id, _)| *id == owner.id) {
            return Ok(Arc::clone(first));
        }
        peers.insert(namespace.to_owned(), (owner.id.clone(), Arc::clone(&peer)));
        Ok(peer)
    }
}
