//! Ownership and fencing: which server may write to a namespace.
//!
//! The highest claim owns the namespace, and its number is the fencing token. Every start writes the claim after the
//! store's latest with a conditional write, so of two servers that start from the same state only one can continue.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use chunk_store::Store;
use host::{Clock, locked};

use crate::error::{Error, NotOwner};
use crate::metadata::claim::{Claim, Claims, StoredClaim};
use crate::metadata::dir::StreamsDir;
use crate::metadata::identity::{ClaimedNamespace, Identity};
use crate::metadata::name::random_id;
use crate::metadata::owner::Owner;

/// How often the claims are listed. The fencing check reads only the next number, and that claim may be deleted.
const LISTING_INTERVAL: Duration = Duration::from_mins(1);

/// After this long without a fencing check, a standby may be about to take over, so the next check lists the claims.
const STALL_THRESHOLD: Duration = Duration::from_secs(6);

/// How often an owner with a journal reads its own claim, which a restore of the store removes. It is below the
/// short failover timeout, so an owner that has stalled for that long notices its successor even without the old claims.
const OWN_CLAIM_INTERVAL: Duration = Duration::from_secs(1);

/// What to do if another server owns the namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfClaimed {
    /// Fail to start if another server owns the namespace.
    Fail,
    /// Like `Fail`, for a standby that has just claimed the namespace from an owner that it has seen using this store.
    /// The store is then no copy, so a failover can skip the checks that a copy needs.
    Elected,
    /// Fence the owner, and continue its tables with this server's logs.
    TakeOver,
}

/// This process's ownership of a namespace. Its methods block on the store, unless they say otherwise.
#[derive(Debug)]
pub(crate) struct Ownership {
    claims: Claims,
    dir: Arc<StreamsDir>,
    clock: Clock,
    /// The claim that this process writes. Its id and its predecessor are filled in when it is written.
    template: Claim,
    /// The store as `loghold.json` names it.
    store_url: Option<String>,
    /// Locked while the claim is written.
    state: Mutex<ClaimState>,
    /// Set once this process's claim is written.
    written: OnceLock<WrittenClaim>,
    checks: Mutex<Checks>,
    /// A renewed TLS certificate that the store does not have yet.
    unpublished_certificate: Mutex<Option<String>>,
    /// Set once this process is fenced or has given up ownership, with the error message.
    fenced_by: OnceLock<NotOwner>,
}

/// What a server knows before it writes its claim.
#[derive(Clone, Debug)]
pub(crate) struct ClaimState {
    /// The claim to succeed. `None` stands for the store's latest, provided that this directory wrote it.
    pub(crate) previous: Option<StoredClaim>,
    /// The contents of the data directory's identity file.
    pub(crate) identity: Identity,
}

#[derive(Debug)]
struct WrittenClaim {
    number: u64,
    claim: Claim,
}

/// When each part of the fencing check last began and then succeeded.
#[derive(Clone, Copy, Debug, Default)]
struct Checks {
    next_claim_at: Option<Duration>,
    listed_at: Option<Duration>,
    own_claim_at: Option<Duration>,
    /// Whether the own claim was lost and has been written again, so that other objects are probably lost too.
    was_rewritten: bool,
}

impl Ownership {
    /// Prepares a claim. Writes nothing yet.
    pub(crate) fn new(
        claims: Claims,
        store_url: Option<String>,
        dir: Arc<StreamsDir>,
        state: ClaimState,
        template: Claim,
        clock: &Clock,
    ) -> Ownership {
        Ownership {
            claims,
            dir,
            clock: clock.clone(),
            template,
            store_url,
            state: Mutex::new(state),
            written: OnceLock::new(),
            checks: Mutex::default(),
            unpublished_certificate: Mutex::default(),
            fenced_by: OnceLock::new(),
        }
    }

    /// The fencing check: fails if the store has a later claim. Writes this process's claim first if necessary. Every
    /// operation that writes or deletes a table must call this first.
    pub(crate) fn ensure_owner(&self) -> Result<(), Error> {
        self.ensure_owner_via(&self.claims)
    }

    /// Like [`Ownership::ensure_owner`], but checks through another client of the store.
    pub(crate) fn ensure_owner_via(&self, claims: &Claims) -> Result<(), Error> {
        let written = self.written()?;
        let started_at = self.clock.monotonic();
        if let Some(successor) = claims.get(written.number + 1)? {
            return Err(self.mark_fenced(successor));
        }

        // The time is taken after the response, so that a stall during the request counts.
        let now = self.clock.monotonic();
        let is_older = |at: Option<Duration>, age| at.is_none_or(|at| now.saturating_sub(at) >= age);
        let checks = *locked(&self.checks);
        let has_standbys = self.template.journal.is_some();
        let has_stalled = has_standbys && is_older(checks.next_claim_at, STALL_THRESHOLD);
        if has_stalled || is_older(checks.listed_at, LISTING_INTERVAL) {
            if let Some(successor) = claims.latest_after(written.number)? {
                return Err(self.mark_fenced(successor));
            }
            locked(&self.checks).listed_at = Some(started_at);
        }
        if is_older(checks.own_claim_at, if has_standbys { OWN_CLAIM_INTERVAL } else { LISTING_INTERVAL }) {
            self.ensure_own_claim(claims, written)?;
            locked(&self.checks).own_claim_at = Some(started_at);
        }
        locked(&self.checks).next_claim_at = Some(started_at);
        Ok(())
    }

    /// Checks that the store still has this process's claim. A lost one is written again, unless the store has been
    /// restored to a state that another server may own.
    fn ensure_own_claim(&self, claims: &Claims, written: &WrittenClaim) -> Result<(), Error> {
        match claims.get(written.number)? {
            Some(stored) if stored.claim.as_ref() == Some(&written.claim) => return Ok(()),
            // Damage may have changed the id or the secret. Another server's claim differs in both.
            Some(stored)
                if stored.claim.as_ref().is_some_and(|claim| {
                    claim.owner != written.claim.owner && claim.secret != written.claim.secret
                }) =>
            {
                return Err(self.mark_fenced(stored));
            }
            Some(_) => claims.overwrite(written.number, &written.claim)?,
            None => {
                self.ensure_no_rival(claims, written)?;
                claims.create(written.number, &written.claim)?;
                // A rival that lists the claims from now on sees this one. An earlier rival has a claim by now.
                self.ensure_no_rival(claims, written)?;
            }
        }
        tracing::warn!("{} was missing or corrupt, and has been rewritten", claims.path(written.number));
        locked(&self.checks).was_rewritten = true;
        Ok(())
    }

    /// Fails unless the highest other claim is one that this process's claim is known to succeed.
    fn ensure_no_rival(&self, claims: &Claims, written: &WrittenClaim) -> Result<(), Error> {
        let Some(number) = claims.numbers_after(0)?.into_iter().rfind(|number| *number != written.number)
        else {
            return Ok(());
        };
        let other = StoredClaim { number, claim: claims.read(number)? };
        let is_predecessor = other.id() == written.claim.follows.as_deref() || self.has_written(&other);
        if number < written.number && is_predecessor { Ok(()) } else { Err(self.mark_fenced(other)) }
    }

    /// Returns whether the own claim was lost and written again since the last call. Does not block.
    pub(crate) fn take_was_rewritten(&self) -> bool {
        std::mem::take(&mut locked(&self.checks).was_rewritten)
    }

    /// Returns whether this data directory wrote a claim.
    pub(crate) fn has_written(&self, stored: &StoredClaim) -> bool {
        locked(&self.state).identity.has_written(stored, &self.template.place)
    }

    /// Returns the number and the id of this process's claim, and writes the claim if necessary.
    pub(crate) fn number_and_id(&self) -> Result<(u64, &str), Error> {
        let written = self.written()?;
        Ok((written.number, &written.claim.owner))
    }

    /// Returns the id of this process's claim, once the claim is written. Does not block.
    pub(crate) fn id(&self) -> Option<&str> {
        self.written.get().map(|written| written.claim.owner.as_str())
    }

    /// Returns the secret that authenticates messages from other servers. Does not block.
    pub(crate) fn secret(&self) -> Option<&str> {
        self.template.secret.as_deref()
    }

    pub(crate) fn claims(&self) -> &Claims {
        &self.claims
    }

    /// Returns the server that this one has replaced, if another server wrote one of the two preceding claims. A
    /// standby writes one claim to be elected, and a second one when it starts.
    pub(crate) fn predecessor(&self) -> Result<Option<Owner>, Error> {
        for number in (1..self.written()?.number).rev().take(2) {
            if let Some(stored) = self.claims.get(number)?
                && !self.has_written(&stored)
            {
                return Ok(Some(Owner::new(&self.claims, stored)));
            }
        }
        Ok(None)
    }

    /// Sets the renewed TLS certificate for [`Ownership::publish_certificate`]. Does not block.
    pub(crate) fn renew_certificate(&self, certificate: String) {
        *locked(&self.unpublished_certificate) = Some(certificate);
    }

    /// Writes a renewed TLS certificate to the store, where other servers look for it. Does nothing without one.
    pub(crate) fn publish_certificate(&self) -> Result<(), Error> {
        let Some(certificate) = locked(&self.unpublished_certificate).clone() else { return Ok(()) };
        self.claims.write_certificate(self.number_and_id()?.1, &certificate)?;
        locked(&self.unpublished_certificate).take_if(|pending| *pending == certificate);
        Ok(())
    }

    /// A weaker fencing check for changes that free disk space. If the claim cannot be written, as on a full disk, it
    /// is enough that no other server has written the next claim.
    pub(crate) fn ensure_no_other_owner(&self) -> Result<(), Error> {
        let Err(error) = self.ensure_owner() else { return Ok(()) };
        if self.written.get().is_some() || matches!(error, Error::NotOwner(_)) {
            return Err(error);
        }
        let Some(previous) = locked(&self.state).previous.clone() else { return Err(error) };
        match self.claims.get(previous.number + 1)? {
            Some(next) if !self.has_written(&next) => Err(self.mark_fenced(next)),
            _ => Ok(()),
        }
    }

    /// Fails if an earlier fencing check has failed. Does not block.
    pub(crate) fn ensure_not_fenced(&self) -> Result<(), Error> {
        match self.fenced_by.get() {
            Some(reason) => Err(Error::NotOwner(reason.clone())),
            None => Ok(()),
        }
    }

    /// Returns this process's claim, and writes it if necessary. Fails with [`Error::NotOwner`] if another server was
    /// first.
    fn written(&self) -> Result<&WrittenClaim, Error> {
        self.ensure_not_fenced()?;
        if let Some(written) = self.written.get() {
            return Ok(written);
        }
        let mut state = locked(&self.state);
        loop {
            if let Some(written) = self.written.get() {
                return Ok(written);
            }
            self.write_next_claim(&mut state)?;
        }
    }

    fn write_next_claim(&self, state: &mut ClaimState) -> Result<(), Error> {
        let started_at = self.clock.monotonic();
        let listed_at = state.previous.is_none().then_some(started_at);
        let previous = self.claim_to_succeed(state)?;
        if previous.id().is_some() && previous.id() == state.identity.claiming.as_deref() {
            // An earlier run wrote this claim, and crashed before it could record that.
            state.identity = state.identity.with_claim(self.claimed(previous.number));
        }
        let number = previous.number + 1;
        let claim = Claim {
            owner: state.identity.claiming.get_or_insert_with(|| random_id() + &random_id()).clone(),
            follows: Some(previous.id().unwrap_or_default().to_owned()),
            ..self.template.clone()
        };
        // Save the claim's id locally before writing the claim, so that this server recognizes it as its own after a
        // crash or a lost response.
        self.dir.save_identity(&state.identity)?;
        self.claims.create(number, &claim)?;
        let Some(stored) = self.claims.get(number)? else {
            return Err(Error::unavailable("another server is claiming the namespace at the same time"));
        };
        if stored.id() != Some(&claim.owner) {
            return Err(self.mark_fenced(stored));
        }
        let identity = state.identity.with_claim(self.claimed(number));
        self.dir.save_identity(&identity)?;
        state.identity = identity;

        let dropped = previous.claim.map_or_default(|previous| claim.protections_dropped_since(&previous));
        if !dropped.is_empty() {
            tracing::warn!(
                "the last owner of this namespace had {}, and this server does not: restart it with the same options, unless that is intended",
                dropped.join(" and ")
            );
        }
        // A delayed request of an earlier run may have written this id with other guarantees or endpoints. The caller
        // then writes the next claim.
        if stored.claim.as_ref() == Some(&claim) {
            *locked(&self.checks) = Checks {
                next_claim_at: listed_at,
                listed_at,
                own_claim_at: Some(started_at),
                was_rewritten: false,
            };
            self.written.get_or_init(|| WrittenClaim { number, claim });
        }
        state.previous = Some(stored);
        Ok(())
    }

    fn claim_to_succeed(&self, state: &mut ClaimState) -> Result<StoredClaim, Error> {
        if let Some(previous) = &state.previous {
            return Ok(previous.clone());
        }
        let latest = match self.claims.latest_ever()? {
            Some(latest) if !state.identity.has_written(&latest, &self.template.place) => {
                return Err(self.mark_fenced(latest));
            }
            latest => latest.unwrap_or_default(),
        };
        Ok(state.previous.insert(latest).clone())
    }

    fn claimed(&self, number: u64) -> ClaimedNamespace {
        ClaimedNamespace { store: self.store_url.clone(), namespace: self.claims.namespace.clone(), number }
    }

    /// Records that `rival` has fenced this process, and returns the error to report.
    fn mark_fenced(&self, rival: StoredClaim) -> Error {
        let location = Owner::new(&self.claims, rival).location;
        let owner =
            if location == self.template.place { "a newer copy of the directory" } else { "the server at" };
        self.fence_self(fenced(&self.claims.namespace, &self.claims.store, format!("{owner} {location}")))
    }

    /// Fences this process, so that all further changes fail. If it is already fenced, the earlier error message is
    /// kept.
    pub(crate) fn fence_self(&self, reason: NotOwner) -> Error {
        Error::NotOwner(self.fenced_by.get_or_init(|| reason).clone())
    }
}

pub(crate) fn fenced(namespace: &str, store: &Store, owner: String) -> NotOwner {
    NotOwner::Fenced { namespace: namespace.to_owned(), store: store.url().to_owned(), owner }
}
