//! The server's interface to the journal and to ownership: replication lag, fencing, messages from other servers, and
//! the handover.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::error::{Error, NotOwner};
use crate::journal::Journal;
use crate::metadata::owner::{Challenge, Owner};
use crate::metadata::ownership::fenced;
use crate::node::Node;
use crate::registry::Streams;
use crate::task::blocking;

/// How often and for how long a server that is told of a failover tries to read the claims, before it believes that.
const FENCING_CHECK_TIMEOUT: Duration = Duration::from_secs(3);
const FENCING_CHECK_ATTEMPTS: usize = 3;

/// How long the disk must be full before the owner yields to a standby. Trimming may end that sooner.
const FULL_DISK_SECONDS: u32 = 10;

/// How long, and how often, an owner that has yielded looks for its successor's claim.
const SUCCESSOR_TIMEOUT: Duration = Duration::from_secs(10);
const SUCCESSOR_POLL_INTERVAL: Duration = Duration::from_millis(200);

impl Streams {
    pub(crate) fn journal(&self) -> Option<&Journal> {
        self.0.node.get()?.journal.as_ref()
    }

    /// Returns whether changes to named streams are acknowledged only after their commit in the bucket.
    pub fn acks_from_bucket(&self) -> bool {
        self.journal().is_some_and(Journal::acks_from_bucket)
    }

    /// Returns whether this process has succeeded an owner with another data directory. May block on the store.
    pub fn has_taken_over(&self) -> bool {
        let is_successor = |node: &Node| node.ownership.number_and_id().is_ok_and(|(number, _)| number > 1);
        self.node().is_ok_and(|node| node.is_taking_over && is_successor(node))
    }

    /// Returns the replication lag: the age of the oldest change that is not in the bucket. `None` without a journal.
    pub fn replication_lag(&self) -> Option<Duration> {
        self.journal().map(Journal::lag)
    }

    /// Returns the id of this server's claim, by which other servers recognize the owner. `None` before the claim is
    /// written, and after fencing.
    pub fn owner_id(&self) -> Option<&str> {
        let ownership = &self.0.node.get()?.ownership;
        ownership.ensure_not_fenced().ok()?;
        ownership.id()
    }

    /// Returns the secret that authenticates messages from other servers. Does not block.
    pub fn peer_secret(&self) -> Option<&str> {
        self.0.node.get()?.ownership.secret()
    }

    /// Returns whether this server's store has the object of a [`Challenge`]. Blocks on the store.
    ///
    /// # Errors
    /// Store errors.
    pub fn has_challenge(&self, token: &str) -> Result<bool, Error> {
        Challenge::exists(&self.node()?.config.store, token)
    }

    /// Returns the server that this one has just replaced, if any. Blocks on the store.
    ///
    /// # Errors
    /// Store errors.
    pub fn predecessor(&self) -> Result<Option<Owner>, Error> {
        self.node()?.ownership.predecessor()
    }

    /// Handles another server's message that it has taken over.
    ///
    /// The store has the last word, because the sender may have taken over a copy of it. The message decides only if
    /// the store cannot be read.
    pub async fn on_failover_notice(self) {
        let Ok(node) = self.node() else { return };
        let Some(journal) = &node.journal else { return };
        let streams = self.clone();
        let is_owner = move || {
            let is_confirmed = || streams.journal().is_some_and(|journal| journal.ensure_owner().is_ok());
            Ok::<_, Error>((0..FENCING_CHECK_ATTEMPTS).any(|_| is_confirmed()))
        };
        if matches!(timeout(FENCING_CHECK_TIMEOUT, blocking(is_owner)).await, Ok(Ok(true))) {
            return;
        }
        let owner = "another server, which reported its claim while the store was unreadable".to_owned();
        journal.stop(node.ownership.fence_self(fenced(&node.config.namespace, &node.config.store, owner)));
    }

    /// Publishes a renewed TLS certificate, in hexadecimal, so that other servers accept it. Blocks on the store. After
    /// a failure, it is published in the background.
    pub fn publish_certificate(&self, certificate: String) {
        if let Ok(node) = self.node() {
            node.ownership.renew_certificate(certificate);
            let _retried_at_next_poll = node.ownership.publish_certificate();
        }
    }

    /// Checks that the bucket has every object of the journal, and uploads what is missing. Blocks for a few seconds at
    /// most. A successor cannot repair the journal, so this should precede [`Streams::hand_over`].
    pub fn audit_journal(&self) {
        if let Some(journal) = self.journal() {
            journal.audit();
        }
    }

    /// With `--ack bucket`, waits until the server can no longer acknowledge changes, because it is fenced or its disk
    /// has failed, and returns the reason. Otherwise never returns.
    pub async fn wait_for_fatal_error(&self) -> Error {
        match self.journal() {
            Some(journal) if journal.acks_from_bucket() => journal.wait_until_stopped().await,
            _ => std::future::pending().await,
        }
    }

    /// Records the probe of a standby that can take over, and has `spare_bytes` of disk space. Returns true as a promise:
    /// if its probes stop, heartbeats become so frequent that it may use the short failover timeout. Does not block.
    pub fn record_standby_probe(&self, id: u64, spare_bytes: u64) -> bool {
        let journal = self.journal().filter(|journal| journal.acks_from_bucket());
        journal.inspect(|journal| journal.record_probe(id, spare_bytes)).is_some()
    }

    /// Waits until the disk has been full for some time, while a standby has space to accept appends.
    pub async fn wait_until_due_to_yield(&self) {
        let mut full_seconds = 0;
        loop {
            sleep(Duration::from_secs(1)).await;
            let (Ok(node), Some(journal)) = (self.node(), self.journal()) else { continue };
            full_seconds = if node.disk_space.is_full() { full_seconds + 1 } else { 0 };
            if full_seconds >= FULL_DISK_SECONDS && journal.has_standby_with_space(node.defaults().keep_free)
            {
                return;
            }
        }
    }

    /// After a handover, waits until a standby has taken over, so that a restart does not claim the namespace again.
    pub async fn wait_for_successor(&self) -> Error {
        let is_fenced = || {
            let streams = self.clone();
            blocking(move || streams.journal().map_or(Ok(()), Journal::ensure_owner))
        };
        let _restarts_anyway = timeout(SUCCESSOR_TIMEOUT, async {
            while !matches!(is_fenced().await, Err(Error::NotOwner(_))) {
                sleep(SUCCESSOR_POLL_INTERVAL).await;
            }
        })
        .await;
        NotOwner::DiskFull.into()
    }

    /// Replicates the last changes and writes a handover, so that a standby can take over at once. Blocks on the
    /// bucket. With `--ack disk`, the caller must acknowledge no change once this call has started.
    ///
    /// # Errors
    /// Disk and bucket errors. The directory may then have changes that the journal lacks.
    pub fn hand_over(&self) -> Result<(), Error> {
        match self.journal() {
            Some(journal) => journal.hand_over(),
            None => Ok(()),
        }
    }
}
