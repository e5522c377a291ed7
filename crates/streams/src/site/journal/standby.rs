//! `Standby`: automatic failover. Watches the owner's heartbeats in the bucket, and claims the namespace after a
//! handover or a timeout, provided that no acknowledged change is lost.

use std::sync::Arc;
use std::time::Duration;

use host::Clock;

use crate::error::Error;
use crate::site::Site;
use crate::site::claim::{self, Ack, Door, IfClaimed, Owner, Promise, Tenure};
use crate::site::dir::StreamsDir;
use crate::site::identity::{Claimed, Identity};
use crate::site::journal::end::find_end;
use crate::site::journal::image::JournalPosition;
use crate::site::journal::object::Name;
use crate::site::journal::shelf::Shelf;
use crate::site::journal::standing::Standing;
use crate::site::journal::{BEAT_EVERY, SILENCE_MAX, restore};

/// A server that waits to take over a namespace. It holds the lock on its directory. Its methods block on the bucket.
#[derive(Debug)]
pub struct Standby {
    site: Site,
    dir: Arc<StreamsDir>,
    shelf: Shelf,
    clock: Clock,
    owner: Owner,
    /// The number of the owner's last known entry. `None` until the journal has been listed.
    last: Option<u64>,
    /// How many new entries the last poll found. The next poll starts its search at this distance.
    pace: u64,
    /// The start of the current silence, in which all polls have succeeded and found no new entry.
    silent_since: Duration,
    /// Whether the journal has been listed during the current silence.
    is_listed: bool,
}

/// The role in which a server starts.
#[derive(Debug)]
pub enum Beginning {
    /// The server opens its node, and fails if another server owns the namespace.
    Alone,
    /// The server opens its node, and can become a standby if another server wins the claim.
    First,
    /// Another server owns the namespace, and this one waits for a failover.
    Standby(Box<Standby>),
}

/// The result of a standby's poll.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sight {
    /// The owner has written an entry or a heartbeat since the last poll, or there is a new owner.
    Alive,
    /// The poll found nothing new.
    Quiet,
    /// This server has claimed the namespace. The caller must drop the standby, and open its node.
    Claimed,
}

impl Standby {
    /// Decides whether the server starts as a standby. That requires a journal, and a directory without unreplicated
    /// changes.
    ///
    /// # Errors
    /// [`Error::NotOwner`] if another process has locked the directory; disk and store errors.
    pub fn begin(config: &Site, clock: &Clock) -> Result<Beginning, Error> {
        if config.journal.is_none() || config.if_claimed == IfClaimed::TakeOver {
            return Ok(Beginning::Alone);
        }
        Standby::begin_in(StreamsDir::open(&config.dir)?, config, clock)
    }

    pub(crate) fn begin_in(dir: StreamsDir, config: &Site, clock: &Clock) -> Result<Beginning, Error> {
        let identity = Identity::on(dir.disk());
        let Some(settings) = config.journal else { return Ok(Beginning::Alone) };
        let Ok(identity) = identity else { return Ok(Beginning::Alone) };
        let identity = identity.unwrap_or_default();
        let position = Standing::of(&dir)?;
        let has_other_namespace = identity.claim.as_ref().is_some_and(|claimed| {
            claimed.store.as_deref() != Some(config.store.url()) || claimed.namespace != config.namespace
        });
        if !position.is_covered || identity.backup.is_some() || has_other_namespace {
            return Ok(Beginning::Alone);
        }

        let store = Shelf::new(&config.store, &config.namespace, settings.transfers)?;
        let next_claim = identity.claim.map_or(0, |claimed| claimed.number) + 1;
        // With `--ack disk`, a server that has run before starts even if the bucket is unreachable.
        let may_start_offline = settings.ack == Ack::Disk && position != Standing::EMPTY;
        let client = if may_start_offline {
            config.store.with_patience(BEAT_EVERY / 3)?
        } else {
            config.store.clone()
        };
        match claim::read(&client, &config.namespace, next_claim) {
            Ok(Some(_)) => {}
            Ok(None) => return Ok(Beginning::First),
            Err(_) if may_start_offline => return Ok(Beginning::Alone),
            Err(error) => return Err(error),
        }
        let Some(owner) = Owner::of(&store.store, &config.namespace)? else { return Ok(Beginning::First) };
        // This directory may have written the last claim itself, and crashed before it recorded the success.
        if Some(&owner.id) == identity.claiming.as_ref() && owner.number <= next_claim {
            return Ok(Beginning::First);
        }
        Ok(Beginning::Standby(Box::new(Standby {
            site: config.clone(),
            dir: Arc::new(dir),
            shelf: store,
            clock: clock.clone(),
            owner,
            last: None,
            pace: 0,
            silent_since: clock.monotonic(),
            is_listed: false,
        })))
    }

    /// Sets the endpoints to publish in this server's claim, once its listeners are bound.
    pub fn set_door(&mut self, endpoints: Door) {
        self.site.door = Some(endpoints);
    }

    /// Returns the last known owner of the namespace.
    pub fn owner(&self) -> &Owner {
        &self.owner
    }

    /// Returns whether the owner keeps a journal and publishes its endpoints. Older versions of Loghold do neither.
    pub fn can_follow(&self) -> bool {
        self.owner.promise.is_some() && self.owner.door.is_some()
    }

    /// Returns the startup error for a server that can neither stand by nor take over.
    pub fn refusal(&self) -> Error {
        Error::Claimed(claim::belongs_to(
            &self.site.namespace,
            &self.site.store,
            "the daemon of",
            &self.owner.place,
        ))
    }

    /// Deletes the records in the standby's directory, which erasures would not reach. Returns whether there were any.
    ///
    /// # Errors
    /// Disk errors.
    pub fn empty_directory(&self) -> Result<bool, Error> {
        let had_records = Standing::of(&self.dir)? != Standing::EMPTY || !self.dir.tables()?.is_empty();
        Standing::EMPTY.save(self.dir.disk())?;
        for table in self.dir.removals()? {
            self.dir.end_removal(&table)?;
        }
        restore::empty(&self.dir)?;
        Ok(had_records)
    }

    /// Polls for the owner's heartbeats, and starts a failover after the timeout. Usually takes one or two requests.
    ///
    /// # Errors
    /// Store errors. They restart the failover timeout, because the owner may be unable to reach the bucket too.
    pub fn look(&mut self) -> Result<Sight, Error> {
        let status = self.try_look();
        if !matches!(status, Ok(Sight::Quiet)) {
            self.restart_timeout();
        }
        status
    }

    fn restart_timeout(&mut self) {
        self.silent_since = self.clock.monotonic();
        self.is_listed = false;
    }

    fn try_look(&mut self) -> Result<Sight, Error> {
        let silence = self.clock.monotonic().saturating_sub(self.silent_since);
        let owner_claim = self.owner.number;
        let Some(previous_end) = self.last else {
            self.last = Some(self.shelf.list()?.last_of(owner_claim).number);
            self.silent_since = self.clock.monotonic();
            return Ok(Sight::Quiet);
        };
        let entry_exists =
            |number| self.shelf.has(Name::Entry(JournalPosition { claim: owner_claim, number }));
        let mut end = find_end(previous_end, self.pace, entry_exists)?;
        self.pace = end - previous_end;

        // A checkpoint may have deleted the probed entries, and then only a listing finds the newer ones. So list once
        // after a missed heartbeat, and always before a failover.
        let is_timed_out = silence >= SILENCE_MAX;
        let should_list = is_timed_out || (silence > BEAT_EVERY * 3 / 2 && !self.is_listed);
        if end == previous_end && should_list && self.may_matter() {
            end = self.shelf.list()?.last_of(owner_claim).number.max(previous_end);
            self.is_listed = true;
        }
        self.last = Some(end);
        if end > previous_end {
            return Ok(Sight::Alive);
        }
        // A fenced owner stops its heartbeats, so the claims need to be checked only after a missed one.
        if silence >= BEAT_EVERY && self.follow_claims()? {
            return Ok(Sight::Alive);
        }
        if is_timed_out && self.may_matter() && self.may_go_on()? {
            return self.claim();
        }
        Ok(Sight::Quiet)
    }

    /// Returns whether the owner's silence can lead to a failover. An owner with `--ack disk` may have acknowledged
    /// changes that the journal lacks.
    fn may_matter(&self) -> bool {
        self.owner.promise.is_some_and(|guarantee| guarantee.ack == Ack::Bucket || guarantee.is_covered)
    }

    /// Claims the namespace if the owner has written a handover object at a clean shutdown.
    ///
    /// # Errors
    /// Store errors.
    pub fn look_for_farewell(&mut self) -> Result<Sight, Error> {
        if self.follow_claims()? {
            self.restart_timeout();
            return Ok(Sight::Alive);
        }
        if self.shelf.has(Name::Farewell(self.owner.number))? {
            return self.claim();
        }
        Ok(Sight::Quiet)
    }

    /// Returns whether an automatic failover is allowed, which requires that it loses no acknowledged change.
    ///
    /// # Errors
    /// Store errors.
    pub fn may_go_on(&self) -> Result<bool, Error> {
        let listing = self.shelf.list()?;
        let base_claim = listing.base_claim();
        // Recovery ignores the claims after the last checkpoint, so each must guarantee that it has nothing to lose.
        for number in (base_claim + 1..=self.owner.number).rev() {
            if !self.guarantee_of(number)?.is_some_and(|guarantee| guarantee.is_covered) {
                return Ok(false);
            }
        }
        let base = listing.base();
        if matches!(base, Some(Name::Farewell(_))) {
            return Ok(true);
        }
        // Producers rely on `--ack bucket`, so a server with a weaker guarantee must not take over by itself.
        if !self.site.journal.is_some_and(|settings| settings.ack == Ack::Bucket) {
            return Ok(false);
        }
        if base.is_some() {
            Ok(self.guarantee_of(base_claim)?.is_some_and(|guarantee| guarantee.ack == Ack::Bucket))
        } else {
            // Tables without a journal mean that somebody has deleted the journal.
            Ok(self.site.cards_of(&self.site.namespace).tables()?.is_empty())
        }
    }

    fn guarantee_of(&self, claim_number: u64) -> Result<Option<Promise>, Error> {
        let claim = claim::read(&self.shelf.store, &self.site.namespace, claim_number)?;
        Ok(claim.and_then(|claim| claim.journal))
    }

    /// Switches to the newest owner. Returns whether the owner has changed.
    fn follow_claims(&mut self) -> Result<bool, Error> {
        let Some(successor) = self.owner.successor(&self.shelf.store, &self.site.namespace)? else {
            return Ok(false);
        };
        self.owner = successor;
        self.last = Some(0);
        Ok(true)
    }

    /// Writes the next claim, which fences the owner and elects one of the competing standbys. The winner then starts
    /// normally, and writes another claim.
    fn claim(&mut self) -> Result<Sight, Error> {
        let config = &self.site;
        // The id of an earlier attempt may be in another claim by now, so a new id is needed.
        let identity = Identity { claiming: None, ..Identity::on(self.dir.disk())?.unwrap_or_default() };
        let previous = Claimed {
            store: Some(config.store.url().to_owned()),
            namespace: config.namespace.clone(),
            number: self.owner.number,
        };
        let guarantee = config.journal.map(|settings| Promise { ack: settings.ack, is_covered: true });
        let claim = config.claim_of(&self.dir, guarantee);
        let ownership = Tenure::after(previous, Arc::clone(&self.dir), identity, &self.shelf.store, claim);
        match ownership.number() {
            Ok(_) => Ok(Sight::Claimed),
            Err(Error::Claimed(_)) => {
                self.follow_claims()?;
                Ok(Sight::Alive)
            }
            Err(error) => Err(error),
        }
    }
}
