//! Messages from other servers to the owner of a namespace, and both ends of their exchange.
//!
//! A message is a header on a liveness probe. It carries the secret of the owner's claim, which proves that the sender
//! can read the store, or a copy of it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper::HeaderMap;
use hyper::header::{HeaderName, HeaderValue};
use sha2::{Digest, Sha256};
use streams::{Owner, Streams, blocking};
use tokio::time::{sleep, timeout};

use crate::config::ServerConfig;
use crate::proxy::client::{MESSAGE_HEADER, Upstream};

/// The response header that says whether the owner has found the object of a challenge.
const CHALLENGE_HEADER: HeaderName = HeaderName::from_static("loghold-challenge");
const FOUND: HeaderValue = HeaderValue::from_static("found");
const MISSING: HeaderValue = HeaderValue::from_static("missing");

/// The response header by which an owner promises frequent heartbeats, in case the standby's probes stop.
pub(crate) const PROMISE_HEADER: HeaderName = HeaderName::from_static("loghold-heartbeats");

/// The timeout for a message whose recipient has to read its store.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// How often, and for how long, a new owner tries to reach its predecessor.
const NOTICE_INTERVAL: Duration = Duration::from_secs(5);
const NOTICE_PERIOD: Duration = Duration::from_hours(24);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Message {
    /// Checks whether the owner's store has the object of a challenge.
    Challenge(String),
    /// The sender has taken the namespace over.
    Failover,
    /// The sender is a standby that cannot reach the bucket, and so cannot take over.
    StandbyFailing,
    /// The sender is a standby that can take over, and has got a response to its previous probe.
    StandbyReady { id: u64, spare_bytes: u64 },
}

impl Message {
    /// Returns the header value, or `None` if the owner accepts no messages.
    pub(crate) fn encode(&self, owner: &Owner) -> Option<HeaderValue> {
        let secret = owner.secret.as_ref()?;
        let text = match self {
            Message::Challenge(token) => format!("{secret} challenge {token}"),
            Message::Failover => format!("{secret} failover"),
            Message::StandbyFailing => format!("{secret} standby-failing"),
            Message::StandbyReady { id, spare_bytes } => format!("{secret} standby-ready {id} {spare_bytes}"),
        };
        text.parse().ok()
    }

    /// Returns the message of a request, if it has one with the right secret.
    pub(crate) fn authenticate(headers: &HeaderMap, streams: &Streams) -> Option<Message> {
        let (secret, text) = headers.get(MESSAGE_HEADER)?.to_str().ok()?.split_once(' ')?;
        // Comparing digests takes the same time however many bytes of the secret are right.
        if Sha256::digest(secret.as_bytes()) != Sha256::digest(streams.peer_secret()?.as_bytes()) {
            return None;
        }
        match text.split(' ').collect::<Vec<_>>()[..] {
            ["challenge", token] => Some(Message::Challenge(token.to_owned())),
            ["failover"] => Some(Message::Failover),
            ["standby-failing"] => Some(Message::StandbyFailing),
            ["standby-ready", id, spare_bytes] => {
                Some(Message::StandbyReady { id: id.parse().ok()?, spare_bytes: spare_bytes.parse().ok()? })
            }
            _ => None,
        }
    }
}

/// Returns the response headers for a challenge. They are empty if the store cannot be read.
pub(crate) async fn respond_to_challenge(streams: &Streams, token: String) -> HeaderMap {
    let streams = streams.clone();
    match blocking(move || streams.has_challenge(&token)).await {
        Ok(is_found) => HeaderMap::from_iter([(CHALLENGE_HEADER, if is_found { FOUND } else { MISSING })]),
        Err(_) => HeaderMap::new(),
    }
}

/// Fails unless the owner at `peer` uses the same store as this server, whose own namespace is `namespace`.
pub(crate) async fn ensure_same_store(owner: &Owner, peer: &Upstream, namespace: &str) -> io::Result<()> {
    let writer = owner.clone();
    let namespace = namespace.to_owned();
    let challenge = blocking(move || writer.challenge(&namespace)).await.map_err(io::Error::other)?;
    let message = Message::Challenge(challenge.token.clone()).encode(owner);
    let response = timeout(MESSAGE_TIMEOUT, peer.probe(message)).await;
    tokio::task::spawn_blocking(move || challenge.remove());
    match response??.get(CHALLENGE_HEADER) {
        Some(outcome) if outcome == FOUND => Ok(()),
        Some(_) => Err(io::Error::other("it uses another store, and this one seems to be a copy")),
        None => Err(io::Error::other("it cannot confirm that it uses this store")),
    }
}

/// Makes `peer` accept the certificate that its owner has published since its start, if any.
pub(crate) async fn load_renewed_certificate(owner: &Owner, peer: &Upstream) {
    if !peer.uses_tls() {
        return;
    }
    let owner = owner.clone();
    if let Ok(Some(certificate)) = blocking(move || owner.renewed_certificate()).await {
        peer.accept_certificate(&certificate);
    }
}

/// Tells the previous owner that it is fenced. Without access to the bucket it cannot find out, and would keep serving
/// outdated rows.
pub(crate) async fn notify_predecessor(streams: Streams, config: Arc<ServerConfig>) {
    let notify = async {
        let owner = loop {
            let streams = streams.clone();
            match blocking(move || streams.predecessor()).await {
                Ok(owner) => break owner?,
                Err(_) => sleep(NOTICE_INTERVAL).await,
            }
        };
        let message = Message::Failover.encode(&owner)?;
        let endpoints = owner.endpoints.as_ref()?;
        let peer = Upstream::new(endpoints.http.as_ref()?, endpoints, config.auth.tls_cert.clone());
        load_renewed_certificate(&owner, &peer).await;
        loop {
            // A refused connection or another certificate shows that the process is gone.
            let is_gone = |error: &io::Error| {
                matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::InvalidData)
            };
            match timeout(MESSAGE_TIMEOUT, peer.probe(Some(message.clone()))).await {
                Ok(Ok(_)) => return Some(()),
                Ok(Err(error)) if is_gone(&error) => return Some(()),
                _ => sleep(NOTICE_INTERVAL).await,
            }
        }
    };
    drop(timeout(NOTICE_PERIOD, notify).await);
}
