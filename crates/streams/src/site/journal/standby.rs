//! `Standby`: watches the owner of a namespace in the bucket, and claims the namespace when that loses nothing.

use std::sync::Arc;
use std::time::Duration;

use host::Clock;

use crate::error::Error;
use crate::site::Site;
use crate::site::claim::{self, Ack, Door, IfClaimed, Owner, Promise, Tenure};
use crate::site::dir::StreamsDir;
use crate::site::identity::{Claimed, Identity};
use crate::site::journal::end::find_end;
use crate::site::journal::object::Name;
use crate::site::journal::shelf::Shelf;
use crate::site::journal::standing::Standing;
use crate::site::journal::{BEAT_EVERY, SILENCE_MAX, restore};

/// A daemon that waits for a namespace. It has its directory meanwhile. Its methods wait for the bucket.
#[derive(Debug)]
pub struct Standby {
    site: Site,
    dir: Arc<StreamsDir>,
    shelf: Shelf,
    clock: Clock,
    owner: Owner,
    /// The owner's last entry. `None` until the journal was listed.
    last: Option<u64>,
    /// How many entries the last look has found.
    pace: u64,
    /// Since when the bucket has answered, and has shown nothing new. And whether it was listed since.
    silent_since: Duration,
    is_listed: bool,
}

/// How a daemon begins.
#[derive(Debug)]
pub enum Beginning {
    /// It enters its site, and is refused if another daemon has that.
    Alone,
    /// It enters its site, and can stand by if another daemon comes first.
    First,
    /// It waits.
    Standby(Box<Standby>),
}

/// What a look at the bucket has shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sight {
    /// The owner has shown a sign of life since the last look, or is a new one.
    Alive,
    /// It has shown none.
    Quiet,
    /// The namespace is this daemon's now. It has to drop the standby, and enter its site.
    Claimed,
}

impl Standby {
    /// Finds out whether a daemon has to stand by. That needs a journal, and a directory that has nothing of its own.
    ///
    /// # Errors
    /// [`Error::Claimed`] if another process has the directory; those of the disk and the store.
    pub fn begin(site: &Site, clock: &Clock) -> Result<Beginning, Error> {
        if site.journal.is_none() || site.if_claimed == IfClaimed::TakeOver {
            return Ok(Beginning::Alone);
        }
        Standby::begin_in(StreamsDir::open(&site.dir)?, site, clock)
    }

    pub(crate) fn begin_in(dir: StreamsDir, site: &Site, clock: &Clock) -> Result<Beginning, Error> {
        let (Some(settings), Ok(identity)) = (site.journal, Identity::on(dir.disk())) else {
            return Ok(Beginning::Alone);
        };
        let identity = identity.unwrap_or_default();
        let is_here = |known: &Claimed| {
            known.store.as_deref() == Some(site.store.url()) && known.namespace == site.namespace
        };
        let standing = Standing::of(&dir)?;
        if !standing.is_covered || identity.backup.is_some() || !identity.claim.iter().all(is_here) {
            return Ok(Beginning::Alone);
        }
        let shelf = Shelf::new(&site.store, &site.namespace, settings.transfers)?;
        let known = identity.claim.map_or(0, |known| known.number);
        // A daemon that acknowledges from its disk starts while the bucket is away.
        let may_go_on = settings.ack == Ack::Disk && standing != Standing::EMPTY;
        let asked = if may_go_on { site.store.with_patience(BEAT_EVERY / 3)? } else { site.store.clone() };
        let next = match claim::read(&asked, &site.namespace, known + 1) {
            Err(_) if may_go_on => return Ok(Beginning::Alone),
            read => read?,
        };
        let owner = next.map(|_| Owner::of(&shelf.store, &site.namespace)).transpose()?.flatten();
        let Some(owner) =
            owner.filter(|owner| Some(&owner.id) != identity.claiming.as_ref() || owner.number > known + 1)
        else {
            return Ok(Beginning::First);
        };
        let (site, dir, clock, silent_since) =
            (site.clone(), Arc::new(dir), clock.clone(), clock.monotonic());
        Ok(Beginning::Standby(Box::new(Standby {
            site,
            dir,
            shelf,
            clock,
            owner,
            last: None,
            pace: 0,
            silent_since,
            is_listed: false,
        })))
    }

    /// Says how other daemons reach this one, once it listens.
    pub fn set_door(&mut self, door: Door) {
        self.site.door = Some(door);
    }

    /// Returns the last owner that it has seen.
    pub fn owner(&self) -> &Owner {
        &self.owner
    }

    /// Returns whether the owner keeps a journal, and says where it is. An earlier program does neither.
    pub fn can_follow(&self) -> bool {
        self.owner.promise.is_some() && self.owner.door.is_some()
    }

    /// Returns the refusal of a daemon that can neither stand by nor go on.
    pub fn refusal(&self) -> Error {
        Error::Claimed(claim::belongs_to(
            &self.site.namespace,
            &self.site.store,
            ("the daemon of", &self.owner.place),
        ))
    }

    /// Removes the records in its directory, because erasures do not reach them. Returns whether there were any.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn empty_directory(&self) -> Result<bool, Error> {
        let had_records = Standing::of(&self.dir)? != Standing::EMPTY || !self.dir.tables()?.is_empty();
        Standing::EMPTY.save(self.dir.disk())?;
        self.dir.removals()?.iter().try_for_each(|table| self.dir.end_removal(table))?;
        restore::empty(&self.dir).map(|()| had_records)
    }

    /// Looks for signs of life, and claims the namespace after a long silence. That takes a request or two.
    ///
    /// # Errors
    /// Those of the store. The silence begins anew then, because the owner may not reach the bucket either.
    pub fn look(&mut self) -> Result<Sight, Error> {
        let sight = self.try_look();
        if sight.as_ref().ok() != Some(&Sight::Quiet) {
            (self.silent_since, self.is_listed) = (self.clock.monotonic(), false);
        }
        sight
    }

    fn try_look(&mut self) -> Result<Sight, Error> {
        let silence = self.clock.monotonic().saturating_sub(self.silent_since);
        let Some(last) = self.last else {
            self.last = Some(self.shelf.list()?.last_of(self.owner.number));
            self.silent_since = self.clock.monotonic();
            return Ok(Sight::Quiet);
        };
        let has = |number| self.shelf.has(Name::Entry(self.owner.number, number));
        let mut end = find_end(last, self.pace, has)?;
        self.pace = end - last;
        // A checkpoint may have removed the entries that were to come next.
        if end == last
            && (silence >= SILENCE_MAX || (silence > BEAT_EVERY * 3 / 2 && !self.is_listed))
            && self.may_matter()
        {
            (end, self.is_listed) = (self.shelf.list()?.last_of(self.owner.number).max(last), true);
        }
        self.last = Some(end);
        // An owner that was overtaken falls silent, so no request for claims is needed between two signs of life.
        if end > last || (silence >= BEAT_EVERY && self.follow_claims()?) {
            return Ok(Sight::Alive);
        }
        if silence >= SILENCE_MAX && self.may_matter() && self.may_go_on()? {
            self.claim()
        } else {
            Ok(Sight::Quiet)
        }
    }

    /// Silence means nothing if the owner acknowledges from its disk.
    fn may_matter(&self) -> bool {
        self.owner.promise.is_some_and(|promise| promise.ack == Ack::Bucket || promise.is_covered)
    }

    /// Claims the namespace if its owner has stopped in good order.
    ///
    /// # Errors
    /// Those of the store.
    pub fn look_for_farewell(&mut self) -> Result<Sight, Error> {
        if self.follow_claims()? {
            (self.silent_since, self.is_listed) = (self.clock.monotonic(), false);
            return Ok(Sight::Alive);
        }
        if self.shelf.has(Name::Farewell(self.owner.number))? { self.claim() } else { Ok(Sight::Quiet) }
    }

    /// Returns whether it will claim the namespace by itself if the owner stays silent.
    ///
    /// # Errors
    /// Those of the store.
    pub fn may_go_on(&self) -> Result<bool, Error> {
        let base = self.shelf.list()?.base();
        let (first, promise_of) = (base.map_or(0, |base| base.place().0), |number| {
            claim::read(&self.shelf.store, &self.site.namespace, number)
                .map(|claim| claim.and_then(|claim| claim.journal))
        });
        for number in (first + 1..=self.owner.number).rev() {
            if !promise_of(number)?.is_some_and(|promise| promise.is_covered) {
                return Ok(false);
            }
        }
        let holds_answers = self.site.journal.is_some_and(|own| own.ack == Ack::Bucket);
        Ok(match base {
            Some(Name::Farewell(_)) => true,
            // The senders of such an owner rely on its promise, so a daemon with a weaker one must not come unasked.
            Some(_) => holds_answers && promise_of(first)?.is_some_and(|promise| promise.ack == Ack::Bucket),
            // With tables, somebody has removed the journal.
            None => holds_answers && self.site.cards_of(&self.site.namespace).tables()?.is_empty(),
        })
    }

    /// Returns whether there is another owner.
    fn follow_claims(&mut self) -> Result<bool, Error> {
        let later = self.owner.successor(&self.shelf.store, &self.site.namespace)?;
        Ok(later.map(|later| (self.owner, self.last) = (later, Some(0))).is_some())
    }

    /// This claim only keeps other standbys away. The start that follows it writes the next one.
    fn claim(&mut self) -> Result<Sight, Error> {
        let Site { store, namespace, journal, .. } = &self.site;
        // A random number of an earlier try may be in another claim by now.
        let identity = Identity { claiming: None, ..Identity::on(self.dir.disk())?.unwrap_or_default() };
        let before = Claimed {
            store: Some(store.url().to_owned()),
            namespace: namespace.clone(),
            number: self.owner.number,
        };
        let promise = journal.map(|own| Promise { ack: own.ack, is_covered: true });
        let tenure = Tenure::after(
            before,
            (Arc::clone(&self.dir), identity),
            &self.shelf.store,
            self.site.claim_of(&self.dir, promise),
        );
        match tenure.number() {
            Err(Error::Claimed(_)) => self.follow_claims().map(|_| Sight::Alive),
            claimed => claimed.map(|_| Sight::Claimed),
        }
    }
}
