//! `Owner`: the owner of a namespace as other servers see it, and the test that it uses the same store as they do.

use std::time::Duration;

use chunk_store::Store;

use crate::error::Error;
use crate::metadata::claim::{
    CLAIMS_FOLDER, Claims, Endpoints, JOURNAL_FOLDER, JournalGuarantee, StoredClaim,
};
use crate::metadata::name::{parse_namespace, random_id};

const CHALLENGE_PREFIX: &str = "challenge-";

/// S3 reports times in whole seconds.
const TIME_RESOLUTION: Duration = Duration::from_secs(1);

/// The server that has the latest claim on a namespace. Its methods block on the store.
#[derive(Clone, Debug)]
pub struct Owner {
    /// The unique id of the claim. The owner presents it to other servers, so that they do not mistake another process
    /// at the same address for the owner. Empty if the claim is lost.
    pub id: String,
    /// The owner's directory and machine, for messages.
    pub location: String,
    /// How to reach the owner. `None` if its claim is lost, or was written by a version without endpoints.
    pub endpoints: Option<Endpoints>,
    /// Authenticates messages to the owner. `None` if it runs a version that accepts none.
    pub secret: Option<String>,
    pub(crate) guarantee: Option<JournalGuarantee>,
    pub(crate) stored: StoredClaim,
    claims: Claims,
}

/// An object with a random name, which only a server that uses this very store can find.
///
/// A copy of a store has the claims of the original, so they point to a server that owns other data. Neither URLs nor
/// new journal entries rule that out: endpoints differ between machines, and a copy may be synchronized continuously.
#[derive(Debug)]
pub struct Challenge {
    /// What the owner needs to find the object.
    pub token: String,
    store: Store,
    path: String,
}

impl Owner {
    pub(crate) fn new(claims: &Claims, stored: StoredClaim) -> Owner {
        let claim = stored.claim.clone();
        let unknown = || format!("the lost claim {}", claims.path(stored.number));
        Owner {
            id: stored.id().unwrap_or_default().to_owned(),
            location: claim.as_ref().map_or_else(unknown, |claim| claim.place.clone()),
            guarantee: claim.as_ref().and_then(|claim| claim.journal),
            secret: claim.as_ref().and_then(|claim| claim.secret.clone()),
            endpoints: claim.and_then(|claim| claim.door),
            stored,
            claims: claims.clone(),
        }
    }

    /// Returns the current owner of a namespace, or `None` if it was never claimed.
    pub(crate) fn current(claims: &Claims) -> Result<Option<Owner>, Error> {
        Ok(claims.latest()?.map(|latest| Owner::new(claims, latest)))
    }

    /// Returns the last of the owners that directly follow this one. Unlike [`Owner::current`], this needs no listing.
    pub(crate) fn successor(&self) -> Result<Option<Owner>, Error> {
        let mut latest: Option<StoredClaim> = None;
        while let Some(next) = self.claims.get(latest.as_ref().unwrap_or(&self.stored).number + 1)? {
            latest = Some(next);
        }
        Ok(latest.map(|latest| Owner::new(&self.claims, latest)))
    }

    /// Returns the TLS certificate, in hexadecimal, that the owner has published since it wrote its claim.
    ///
    /// # Errors
    /// Store errors.
    pub fn renewed_certificate(&self) -> Result<Option<String>, Error> {
        self.claims.read_certificate(&self.id)
    }

    /// Writes a challenge for this owner. It goes into the folder of the caller's own `namespace`, because the caller
    /// may have no right to write elsewhere.
    ///
    /// # Errors
    /// Store errors.
    pub fn challenge(&self, namespace: &str) -> Result<Challenge, Error> {
        let id = random_id() + &random_id();
        let path = challenge_path(namespace, &id);
        self.claims.store.place().put(&path, id.clone().into())?;
        Ok(Challenge { token: format!("{namespace}/{id}"), store: self.claims.store.clone(), path })
    }

    /// Returns how long no claim and no journal entry has been written, or `None` if the store reports no times. This uses
    /// only the store's clock: the time of a new challenge is the present.
    pub(crate) fn silence(&self) -> Result<Option<Duration>, Error> {
        let Claims { store, namespace, .. } = &self.claims;
        let challenge = self.challenge(namespace)?;
        let own_name = challenge.path.rsplit('/').next().unwrap_or_default().to_owned();
        let claims = store.place().list_dated(&format!("{CLAIMS_FOLDER}/{namespace}"));
        challenge.remove();

        let mut objects = claims?;
        let now = objects.iter().find(|(name, _)| *name == own_name).and_then(|(_, time)| *time);
        objects.retain(|(name, _)| !name.starts_with(CHALLENGE_PREFIX));
        objects.extend(store.place().list_dated(&format!("{JOURNAL_FOLDER}/{namespace}"))?);
        let times: Option<Vec<_>> = objects.into_iter().map(|(_, time)| time).collect();
        let newest = times.into_iter().flatten().max();
        Ok(now.zip(newest).and_then(|(now, newest)| now.duration_since(newest + TIME_RESOLUTION).ok()))
    }
}

impl Challenge {
    /// Returns whether `store` has the object of a challenge.
    pub(crate) fn exists(store: &Store, token: &str) -> Result<bool, Error> {
        let Some((namespace, id)) = token.split_once('/') else { return Ok(false) };
        if parse_namespace(namespace).is_err() || !id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Ok(false);
        }
        Ok(store.place().get(&challenge_path(namespace, id), 1 << 10)?.is_some())
    }

    /// Deletes the object. A leftover does no harm, so errors are ignored.
    pub fn remove(self) {
        drop(self.store.place().remove(&self.path));
    }
}

fn challenge_path(namespace: &str, id: &str) -> String {
    format!("{CLAIMS_FOLDER}/{namespace}/{CHALLENGE_PREFIX}{id}")
}
