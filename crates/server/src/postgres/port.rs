//! `Port`: what all connections share, which is their number, their cancellation keys, their tokens' memory,
//! and the columns that they know.

use std::collections::HashMap;
use std::sync::atomic::{AtomicI32, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use host::locked;
use postgres_wire::CancelKey;
use query_wire::{QueryError, QueryErrorKind};
use tokio::sync::watch;

use crate::limits::rate_limited_log::RateLimitedLog;
use crate::query::described_tables::DescribedTables;
use crate::state::ServerState;

/// One in this many connections is kept free for cancellation requests, and for telling a client that there are too
/// many.
const SPARE_RATIO: usize = 64;

pub(super) struct Port {
    pub(super) server: Arc<ServerState>,
    /// In seconds since 1970.
    pub(super) opened_at: i64,
    pub(super) described_tables: DescribedTables,
    clients_max: usize,
    /// The clients that have logged in. The map's hash is keyed at random, and a secret is compared as one integer, so
    /// the time of a lookup reveals nothing about the secrets.
    clients: Mutex<HashMap<CancelKey, watch::Sender<()>>>,
    /// The memory that the connections of each token hold together.
    token_bytes: Mutex<HashMap<String, Arc<AtomicUsize>>>,
    next_process_id: AtomicI32,
    log: RateLimitedLog,
}

/// Counts a client as logged in until it is dropped.
pub(super) struct Registration<'p> {
    port: &'p Port,
    key: CancelKey,
    /// Changes with each cancellation request for this client.
    pub(super) cancellations: watch::Receiver<()>,
}

impl Port {
    pub(super) fn new(server: &Arc<ServerState>, connections_max: usize) -> Port {
        Port {
            server: Arc::clone(server),
            opened_at: chrono::Utc::now().timestamp(),
            described_tables: DescribedTables::default(),
            clients_max: (connections_max - connections_max.div_ceil(SPARE_RATIO)).max(1),
            clients: Mutex::default(),
            token_bytes: Mutex::default(),
            next_process_id: AtomicI32::new(1),
            log: RateLimitedLog::default(),
        }
    }

    pub(super) fn new_key(&self) -> CancelKey {
        CancelKey {
            process_id: self.next_process_id.fetch_add(1, Ordering::Relaxed) & i32::MAX,
            secret: getrandom::u32().expect("Linux provides random bytes").cast_signed(),
        }
    }

    /// Fails if too many clients are logged in.
    pub(super) fn register(&self, key: CancelKey) -> Result<Registration<'_>, QueryError> {
        let mut clients = locked(&self.clients);
        if clients.len() >= self.clients_max {
            let message = format!("too many clients: {} are connected already", self.clients_max);
            return Err(QueryError::new(QueryErrorKind::Busy, message)
                .hint("close idle connections, or raise --memory and the open file limit")
                .sql_state("53300"));
        }
        let (sender, cancellations) = watch::channel(());
        clients.insert(key, sender);
        self.server.postgres_connections.fetch_add(1, Ordering::Relaxed);
        Ok(Registration { port: self, key, cancellations })
    }

    /// Returns the counter of the memory that the connections of a valid token hold.
    pub(super) fn token_bytes(&self, token: &str) -> Arc<AtomicUsize> {
        let mut tokens = locked(&self.token_bytes);
        tokens.retain(|_, bytes| Arc::strong_count(bytes) > 1);
        Arc::clone(tokens.entry(token.to_owned()).or_default())
    }

    /// Cancels the running statement of the client with this key, if there is one.
    pub(super) fn cancel(&self, key: CancelKey) {
        if let Some(sender) = locked(&self.clients).get(&key) {
            sender.send_replace(());
        }
    }

    pub(super) fn log(&self, message: String) {
        self.log.note(&self.server.notes(), message);
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        locked(&self.port.clients).remove(&self.key);
        self.port.server.postgres_connections.fetch_sub(1, Ordering::Relaxed);
    }
}
