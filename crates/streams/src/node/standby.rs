//! `Standby`: automatic failover. Watches the owner's heartbeats in the bucket, and claims the namespace after a
//! handover or a timeout, provided that no acknowledged change is lost.

use std::sync::Arc;
use std::time::Duration;

use host::Clock;

use crate::error::Error;
use crate::journal::image::JournalPosition;
use crate::journal::last_entry::find_last_entry;
use crate::journal::load::read_base;
use crate::journal::local_position::LocalPosition;
use crate::journal::object::ObjectName;
use crate::journal::standbys::PROMISE_DURATION;
use crate::journal::store::JournalStore;
use crate::journal::{FAILOVER_TIMEOUT, HEARTBEAT_INTERVAL, SHORT_FAILOVER_TIMEOUT, reconcile};
use crate::metadata::claim::{Ack, Claims, Endpoints, JournalGuarantee, StoredClaim};
use crate::metadata::dir::StreamsDir;
use crate::metadata::identity::Identity;
use crate::metadata::owner::Owner;
use crate::metadata::ownership::{self, ClaimState, IfClaimed, Ownership};
use crate::node::NodeConfig;
use crate::node::disk_space::store_space;

/// The short failover timeout also takes this many polls. So it grows if the bucket is slow, or this process was stalled.
const SHORT_TIMEOUT_POLLS: u32 = 8;

/// A server that waits to take over a namespace. It holds the lock on its directory. Its methods block on the bucket.
#[derive(Debug)]
pub struct Standby {
    config: NodeConfig,
    dir: Arc<StreamsDir>,
    store: JournalStore,
    clock: Clock,
    owner: Owner,
    /// The number of the owner's last journal entry that this standby has seen. `None` until the journal has been
    /// listed.
    last_entry: Option<u64>,
    /// How many new journal entries the last poll found. The next poll probes for the journal's end at this distance
    /// first.
    entries_per_poll: u64,
    /// Since when the owner has been silent: every poll since then has succeeded, and found no new journal entry.
    silent_since: Duration,
    /// Whether the journal's objects have been listed since `silent_since`.
    listed_during_silence: bool,
    /// When the claims were last listed.
    claims_listed_at: Duration,
    unanswered: Option<Unanswered>,
    /// The polls since `silent_since` during which the owner's probes have failed too.
    unanswered_polls: u32,
    /// How long the owner had been silent before `silent_since`. `None` until that is needed.
    earlier_silence: Option<Duration>,
}

/// The probes of an owner that does not respond to them.
#[derive(Clone, Copy, Debug)]
pub struct Unanswered {
    /// The time since the last response, or since the first probe.
    pub duration: Duration,
    /// Whether the last response has promised frequent heartbeats: see [`Streams::record_standby_probe`](crate::Streams::record_standby_probe).
    pub has_promise: bool,
}

/// The role in which a server starts.
#[derive(Debug)]
pub enum StartRole {
    /// The server opens its data directory as the owner, and fails if another server owns the namespace.
    Standalone,
    /// The server tries to open its data directory as the owner, and can become a standby if another server wins the
    /// claim.
    Candidate,
    /// Another server owns the namespace, and this one waits for a failover.
    Standby(Box<Standby>),
}

/// What a standby learnt about the owner from one poll of the bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OwnerStatus {
    /// The owner has written an entry or a heartbeat since the last poll, or there is a new owner.
    Alive,
    /// The poll of the bucket found no new journal entry, heartbeat or owner.
    Silent,
    /// This server has claimed the namespace. The caller must drop the `Standby`, and open the data directory as the
    /// owner.
    Claimed,
}

impl Standby {
    /// Decides whether the server starts as a standby. That requires a journal, and a directory without unreplicated
    /// changes.
    ///
    /// # Errors
    /// [`Error::NotOwner`] if another process has locked the directory; disk and store errors.
    pub fn choose_role(config: &NodeConfig, clock: &Clock) -> Result<StartRole, Error> {
        if config.journal.is_none() || config.if_claimed == IfClaimed::TakeOver {
            return Ok(StartRole::Standalone);
        }
        Standby::choose_role_in(StreamsDir::open(&config.dir)?, config, clock)
    }

    pub(crate) fn choose_role_in(
        dir: StreamsDir,
        config: &NodeConfig,
        clock: &Clock,
    ) -> Result<StartRole, Error> {
        let identity = Identity::read_from_disk(dir.disk());
        let Some(settings) = config.journal else { return Ok(StartRole::Standalone) };
        let Ok(identity) = identity else { return Ok(StartRole::Standalone) };
        let identity = identity.unwrap_or_default();
        let position = LocalPosition::read(&dir)?;
        let has_other_namespace = identity.claim.as_ref().is_some_and(|claimed| {
            claimed.store.as_deref() != Some(config.store.url()) || claimed.namespace != config.namespace
        });
        if !position.is_covered || identity.backup.is_some() || has_other_namespace {
            return Ok(StartRole::Standalone);
        }

        let store = JournalStore::new(&config.store, &config.namespace, settings.transfers)?;
        // With `--ack disk`, a server that has run before starts even if the bucket is unreachable.
        if settings.ack == Ack::Disk && position != LocalPosition::EMPTY {
            let impatient =
                Claims::new(&config.store.with_patience(HEARTBEAT_INTERVAL / 3)?, &config.namespace);
            if impatient.get(1).is_err() {
                return Ok(StartRole::Standalone);
            }
        }
        let latest = Claims::new(&config.store, &config.namespace).latest_ever()?;
        let Some(latest) = latest.filter(|latest| !identity.has_written(latest, &config.place(&dir))) else {
            return Ok(StartRole::Candidate);
        };
        dir.warn_about_histories_set_aside();
        let owner = Owner::new(&store.claims, latest);
        Ok(StartRole::Standby(Box::new(Standby {
            config: config.clone(),
            dir: Arc::new(dir),
            store,
            clock: clock.clone(),
            owner,
            last_entry: None,
            entries_per_poll: 0,
            silent_since: clock.monotonic(),
            listed_during_silence: false,
            claims_listed_at: clock.monotonic(),
            unanswered: None,
            unanswered_polls: 0,
            earlier_silence: None,
        })))
    }

    /// Sets the endpoints to publish in this server's claim, once its listeners are bound.
    pub fn set_endpoints(&mut self, endpoints: Endpoints) {
        self.config.endpoints = Some(endpoints);
    }

    /// Returns the last known owner of the namespace.
    pub fn owner(&self) -> &Owner {
        &self.owner
    }

    /// Tells the following polls whether the owner responds to probes. Does not block.
    pub fn set_unanswered(&mut self, unanswered: Option<Unanswered>) {
        self.unanswered = unanswered;
    }

    /// Returns the disk space for the logs of a takeover. A standby with `--ack disk` offers none: it would claim the
    /// handover of an owner with a full disk, and weaken its guarantee.
    pub fn spare_bytes(&self) -> u64 {
        if self.config.journal.is_none_or(|settings| settings.ack != Ack::Bucket) {
            return 0;
        }
        let space = self.dir.space().map(|space| store_space(space, 0));
        space.filter(|space| !space.is_low).map_or(0, |space| space.spare)
    }

    /// Returns whether the owner keeps a journal and publishes its endpoints. Older versions of Loghold do neither.
    pub fn can_follow(&self) -> bool {
        self.owner.guarantee.is_some() && self.owner.endpoints.is_some()
    }

    /// Returns the startup error for a server that can neither stand by nor take over.
    pub fn not_owner_error(&self) -> Error {
        let owner = format!("the server at {}", self.owner.location);
        ownership::fenced(&self.config.namespace, &self.config.store, owner).into()
    }

    /// Removes the records from the standby's directory, because erasures on the owner would not reach these copies.
    /// Unless the owner's journal provably has them, they are set aside. Returns whether there were any.
    ///
    /// # Errors
    /// Disk and store errors; [`Error::Unavailable`] until the owner has written its first checkpoint.
    pub fn empty_directory(&self) -> Result<bool, Error> {
        let had_records =
            LocalPosition::read(&self.dir)? != LocalPosition::EMPTY || !self.dir.tables()?.is_empty();
        reconcile::empty_directory(&self.dir, &self.store, self.owner.stored.number)?;
        Ok(had_records)
    }

    /// Polls for the owner's heartbeats, and starts a failover after the timeout. Usually takes one or two requests.
    ///
    /// # Errors
    /// Store errors. They restart the failover timeout, because the owner may be unable to reach the bucket too.
    pub fn poll(&mut self) -> Result<OwnerStatus, Error> {
        let status = self.try_poll();
        if !matches!(status, Ok(OwnerStatus::Silent)) {
            self.restart_timeout();
        }
        status
    }

    fn restart_timeout(&mut self) {
        self.silent_since = self.clock.monotonic();
        self.listed_during_silence = false;
        self.unanswered_polls = 0;
        self.earlier_silence = Some(Duration::ZERO);
    }

    /// Counts a poll, and returns whether an owner that does not respond to probes has been silent for long enough.
    fn is_short_timeout_over(&mut self, silence: Duration) -> bool {
        let Some(Unanswered { duration, has_promise }) = self.unanswered else {
            self.unanswered_polls = 0;
            return false;
        };
        self.unanswered_polls = self.unanswered_polls.saturating_add(1);

        let is_long_enough = (has_promise && duration < PROMISE_DURATION)
            || self.earlier_silence() + silence >= FAILOVER_TIMEOUT;
        is_long_enough
            && silence.min(duration) >= SHORT_FAILOVER_TIMEOUT
            && self.unanswered_polls >= SHORT_TIMEOUT_POLLS
    }

    /// Measures it once. If that fails, only the silence that this standby has seen counts.
    fn earlier_silence(&mut self) -> Duration {
        *self.earlier_silence.get_or_insert_with(|| {
            let total = self.owner.silence().ok().flatten().unwrap_or_default();
            total.saturating_sub(self.clock.monotonic().saturating_sub(self.silent_since))
        })
    }

    fn try_poll(&mut self) -> Result<OwnerStatus, Error> {
        let silence = self.clock.monotonic().saturating_sub(self.silent_since);
        let owner_claim = self.owner.stored.number;
        let Some(previous_end) = self.last_entry else {
            self.last_entry = Some(self.store.list()?.last_position_of(owner_claim).number);
            self.silent_since = self.clock.monotonic();
            return Ok(OwnerStatus::Silent);
        };
        let entry_exists =
            |number| self.store.exists(ObjectName::Entry(JournalPosition { claim: owner_claim, number }));
        let mut end = find_last_entry(previous_end, self.entries_per_poll, entry_exists)?;
        self.entries_per_poll = end - previous_end;

        // Probing for the next entry numbers finds nothing if a checkpoint has already deleted those entries. Only
        // listing the journal then finds the newer ones, so list once after a missed heartbeat, and always before a
        // failover.
        let is_timed_out =
            silence >= FAILOVER_TIMEOUT || (end == previous_end && self.is_short_timeout_over(silence));
        let should_list =
            is_timed_out || (silence > HEARTBEAT_INTERVAL * 3 / 2 && !self.listed_during_silence);
        if end == previous_end && should_list && self.owner_allows_failover() {
            end = self.store.list()?.last_position_of(owner_claim).number.max(previous_end);
            self.listed_during_silence = true;
        }
        self.last_entry = Some(end);
        if end > previous_end {
            return Ok(OwnerStatus::Alive);
        }
        // A fenced owner stops its heartbeats, so the claims need to be checked only after a missed one.
        if silence >= HEARTBEAT_INTERVAL && self.follow_claims()? {
            return Ok(OwnerStatus::Alive);
        }
        // The next claim may have been deleted, or the store restored to an earlier claim.
        let is_listing_due = self.clock.monotonic().saturating_sub(self.claims_listed_at) >= FAILOVER_TIMEOUT;
        if is_timed_out && is_listing_due && self.follow_listed_claims()? {
            return Ok(OwnerStatus::Alive);
        }
        if is_timed_out && self.owner_allows_failover() && self.can_fail_over()? {
            return self.claim();
        }
        Ok(OwnerStatus::Silent)
    }

    /// Returns whether the owner's silence can lead to a failover. An owner with `--ack disk` may have acknowledged
    /// changes that the journal lacks.
    fn owner_allows_failover(&self) -> bool {
        self.owner.guarantee.is_some_and(|guarantee| guarantee.ack == Ack::Bucket || guarantee.is_covered)
    }

    /// Claims the namespace if the owner has written a handover object at a clean shutdown.
    ///
    /// # Errors
    /// Store errors.
    pub fn poll_for_handover(&mut self) -> Result<OwnerStatus, Error> {
        if self.follow_claims()? {
            self.restart_timeout();
            return Ok(OwnerStatus::Alive);
        }
        if self.store.exists(ObjectName::Handover(self.owner.stored.number))? {
            return self.claim();
        }
        Ok(OwnerStatus::Silent)
    }

    /// Returns whether an automatic failover is allowed, which requires that it loses no acknowledged change.
    ///
    /// # Errors
    /// Store errors.
    pub fn can_fail_over(&self) -> Result<bool, Error> {
        let listing = self.store.list()?;
        let base_claim = listing.base_claim();
        // Recovery ignores every claim after the last one that wrote a checkpoint. So each of those claims must
        // guarantee that its owner had no acknowledged change outside the journal.
        for number in (base_claim + 1..=self.owner.stored.number).rev() {
            if !self.guarantee_of(number)?.is_some_and(|guarantee| guarantee.is_covered) {
                return Ok(false);
            }
        }
        let base = listing.base();
        if matches!(base, Some(ObjectName::Handover(_))) {
            return Ok(true);
        }
        // Producers rely on the owner's `--ack bucket`, so a standby with a weaker guarantee must not take over
        // automatically.
        if !self.config.journal.is_some_and(|settings| settings.ack == Ack::Bucket) {
            return Ok(false);
        }
        if base.is_some() {
            Ok(self.guarantee_of(base_claim)?.is_some_and(|guarantee| guarantee.ack == Ack::Bucket))
        } else {
            // The bucket has no journal to restore from. Taking over is safe only if the namespace has no tables
            // either: otherwise somebody has deleted the journal.
            Ok(self.config.metadata_store(&self.config.namespace).tables()?.is_empty())
        }
    }

    fn guarantee_of(&self, claim_number: u64) -> Result<Option<JournalGuarantee>, Error> {
        if claim_number == self.owner.stored.number {
            return Ok(self.owner.guarantee);
        }
        Ok(self.store.claims.read(claim_number)?.and_then(|claim| claim.journal))
    }

    /// Makes the standby watch the owner with the highest claim. Returns whether the owner has changed.
    fn follow_claims(&mut self) -> Result<bool, Error> {
        let Some(successor) = self.owner.successor()? else { return Ok(false) };
        self.owner = successor;
        self.last_entry = Some(0);
        Ok(true)
    }

    /// Like [`Standby::follow_claims`], but also finds an owner whose claim does not follow the known one.
    fn follow_listed_claims(&mut self) -> Result<bool, Error> {
        let latest = self.store.claims.latest_ever()?;
        self.claims_listed_at = self.clock.monotonic();
        // If only the owner's claim is lost, this standby still knows what it said.
        let is_known = |latest: &StoredClaim| {
            *latest == self.owner.stored
                || (latest.claim.is_none() && latest.number == self.owner.stored.number)
        };
        let Some(latest) = latest.filter(|latest| !is_known(latest)) else { return Ok(false) };
        self.owner = Owner::new(&self.store.claims, latest);
        self.last_entry = None;
        Ok(true)
    }

    /// Writes the next claim, which fences the owner and elects one of the competing standbys. The winner then starts
    /// normally, and writes another claim.
    fn claim(&mut self) -> Result<OwnerStatus, Error> {
        // If the journal has a newer format, a claim would only lock out the servers that can read it.
        read_base(&self.store, &self.store.list()?, &mut Vec::new())?;

        let config = &self.config;
        // Discard the claim id that an earlier attempt to claim the namespace has saved in `loghold.json`. A stored
        // claim may have that id by now, and ids must be unique.
        let identity =
            Identity { claiming: None, ..Identity::read_from_disk(self.dir.disk())?.unwrap_or_default() };
        let state = ClaimState { previous: Some(self.owner.stored.clone()), identity };
        let guarantee =
            config.journal.map(|settings| JournalGuarantee { ack: settings.ack, is_covered: true });
        let claim = config.new_claim(&self.dir, guarantee);
        let store_url = Some(config.store.url().to_owned());
        let ownership = Ownership::new(
            self.store.claims.clone(),
            store_url,
            Arc::clone(&self.dir),
            state,
            claim,
            &self.clock,
        );
        match ownership.number_and_id() {
            Ok(_) => Ok(OwnerStatus::Claimed),
            Err(Error::NotOwner(_)) => {
                self.follow_claims()?;
                Ok(OwnerStatus::Alive)
            }
            Err(error) => Err(error),
        }
    }
}
