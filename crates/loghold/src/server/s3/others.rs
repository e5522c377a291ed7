//! `Others`: passes the requests for the tables of other namespaces on to their owners, which have the unsealed records.
//!
//! Engines need not reach those daemons, and some of them follow no redirect.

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
use streams::{Catalog, Door, Streams};
use tokio::time::timeout;

use crate::server::chosen::Chosen;
use crate::server::forward::Peer;
use crate::server::named::BUCKET;
use crate::server::s3::iceberg_rest::{FIRST, Rest, unavailable};

/// How long an owner may take until its answer begins. It gives up on its own store sooner.
const ANSWER_MAX: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub(in crate::server) struct Others {
    catalog: Catalog,
    rest: Arc<Rest>,
    /// `None` without named streams.
    own: Option<String>,
    has_keys: bool,
    certificate: Option<PathBuf>,
    /// The port for engines of each namespace, with the id of its owner.
    peers: Mutex<HashMap<String, (String, Arc<Peer>)>>,
}

/// What a request is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Subject {
    /// Only the owner can say which rows it has.
    Table,
    /// The store has the names of the tables and their sealed files too, so one owner that is away fails no list of all tables.
    Names,
    File,
}

impl Others {
    pub(in crate::server) fn new(
        (streams, catalog): (&Streams, &Catalog),
        rest: &Arc<Rest>,
        chosen: &Chosen,
    ) -> Others {
        Others {
            catalog: catalog.clone(),
            rest: Arc::clone(rest),
            own: streams.site().map(|site| site.namespace.clone()),
            has_keys: chosen.arguments.keys.is_some(),
            certificate: chosen.arguments.tls_cert.clone(),
            peers: Mutex::default(),
        }
    }

    /// Returns whether a request may be about another namespace. It waits for nothing.
    pub(in crate::server) fn may_want(&self, request: &Request<Incoming>) -> bool {
        self.subject_of(request).is_some()
    }

    fn subject_of<'r>(&self, request: &'r Request<Incoming>) -> Option<(&'r str, Subject)> {
        let mut parts = request.uri().path().split('/').skip(1);
        let (namespace, subject) = match (parts.next()?, parts.next()?, parts.next()?) {
            (BUCKET, namespace, _) => (namespace, Subject::File),
            (FIRST, "namespaces", namespace) if parts.next() == Some("tables") => {
                let is_load =
                    parts.next().is_some_and(|table| !table.is_empty()) && request.method() == Method::GET;
                (namespace, if is_load { Subject::Table } else { Subject::Names })
            }
            _ => return None,
        };
        (namespace != self.own.as_ref()? && matches!(*request.method(), Method::GET | Method::HEAD))
            .then_some((namespace, subject))
    }

    /// Returns the answer of the owner, or why there is none. `None` if this daemon has to answer by itself.
    pub(in crate::server) fn answer(
        self: Arc<Self>,
        request: &Request<Incoming>,
    ) -> impl Future<Output = Option<Response<Body>>> + use<> {
        let subject = self.subject_of(request).map(|(namespace, subject)| (namespace.to_owned(), subject));
        let mut copy = Request::new(axum::body::Body::empty());
        (*copy.method_mut(), *copy.uri_mut()) = (request.method().clone(), request.uri().clone());
        copy.headers_mut().clone_from(request.headers());
        async move {
            // The owner checks the signature of a request for a file.
            let (namespace, subject) = subject
                .filter(|(_, subject)| *subject == Subject::File || self.rest.may_read_all(copy.headers()))?;
            match self.ask(&namespace, copy).await {
                Ok(Some(answer))
                    if ![StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN].contains(&answer.status()) =>
                {
                    let broken =
                        |error| object_store::Error::Generic { store: "owner", source: Box::new(error) };
                    Some(answer.map(|body| body.map_err(broken).boxed_unsync()))
                }
                _ if subject != Subject::Table => None,
                Ok(None) => None,
                Ok(Some(_)) => {
                    Some(unavailable(&namespace, "does not take this key: give both daemons the same --keys"))
                }
                Err(why) => Some(unavailable(&namespace, &why)),
            }
        }
    }

    /// `None` if the namespace has no owner that says where it is.
    async fn ask(
        &self,
        namespace: &str,
        request: Request<axum::body::Body>,
    ) -> Result<Option<Response<Incoming>>, String> {
        let owner =
            self.catalog.owner_of(namespace).await.map_err(|error| format!("is not known: {error}"))?;
        let Some((id, place, door)) = owner.and_then(|owner| Some((owner.id, owner.place, owner.door?)))
        else {
            return Ok(None);
        };
        if request.headers().contains_key(FORWARDED) {
            return Err("is not at its address any more".to_owned());
        }
        if self.has_keys && !door.has_keys {
            return Err("asks for no key: give both daemons the same --keys".to_owned());
        }
        let peer = self.peer_of(namespace, id, &door).ok_or("has no address for engines")?;
        let answer = timeout(ANSWER_MAX, async { peer.line().await?.send(request).await }).await;
        let answer = answer.unwrap_or_else(|late| Err(io::Error::from(late)));
        answer.map(Some).map_err(|error| format!("does not answer at {} ({place}): {error}", peer.address))
    }

    fn peer_of(&self, namespace: &str, id: String, door: &Door) -> Option<Arc<Peer>> {
        let mut peers = locked(&self.peers);
        if peers.get(namespace).is_none_or(|(known, _)| *known != id) {
            let peer = Peer::new(door.engines.as_ref()?, door, self.certificate.clone());
            peers.insert(namespace.to_owned(), (id, Arc::new(peer)));
        }
        peers.get(namespace).map(|(_, peer)| Arc::clone(peer))
    }
}
