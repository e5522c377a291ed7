//! Claims: which daemon writes the tables of a namespace. They are numbered objects that are written once, and the
//! last one counts. Each start writes the next one, so that of two copies of a directory only one goes on.

use std::sync::{Arc, Mutex, OnceLock};

use chunk_store::Store;
use host::locked;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::site::dir::StreamsDir;
use crate::site::identity::{Claimed, Identity};
use crate::site::name::random_id;

/// The folder of the claims. No namespace has this name.
const CLAIMS: &str = "_claims";
const CLAIM_BYTES_MAX: u64 = 64 << 10;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Claim {
    /// A random number that no other claim has.
    owner: String,
    /// For people: where the owner's directory was.
    place: String,
}

/// What to do about a namespace that another daemon has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfClaimed {
    /// The daemon does not start.
    Refuse,
    /// The daemon takes it, and continues its tables with its own logs.
    TakeOver,
}

/// This process's hold on a namespace. Its methods wait for the store, unless they say otherwise.
#[derive(Debug)]
pub(crate) struct Tenure {
    store: Store,
    dir: Arc<StreamsDir>,
    place: String,
    /// The claim that this one follows, and the identity of the directory. Locked while the claim is written.
    before: Mutex<(Claimed, Identity)>,
    namespace: String,
    /// The number of this process's claim, once it is written.
    number: OnceLock<u64>,
    /// Says who has the namespace, once that is another daemon.
    lost_to: OnceLock<String>,
}

impl Tenure {
    /// Nothing is written yet.
    pub(crate) fn after(
        before: Claimed,
        (dir, identity): (Arc<StreamsDir>, Identity),
        store: &Store,
        place: String,
    ) -> Tenure {
        let (namespace, (number, lost_to)) = (before.namespace.clone(), Default::default());
        Tenure {
            store: store.clone(),
            dir,
            place,
            before: Mutex::new((before, identity)),
            namespace,
            number,
            lost_to,
        }
    }

    /// Asks the store whether the namespace is still this daemon's. Everything that writes or removes a table does
    /// so first.
    pub(crate) fn expect_own(&self) -> Result<(), Error> {
        self.expect_not_lost()?;
        let number = self.number.get().copied().map_or_else(|| self.claim(), Ok)?;
        read(&self.store, &self.namespace, number + 1)?.map_or(Ok(()), |other| Err(self.lose(&other)))
    }

    /// Like [`Tenure::expect_own`], for a change that makes room. If a full disk keeps the claim from being written, it is
    /// enough that nobody else has written it.
    pub(crate) fn expect_unchallenged(&self) -> Result<(), Error> {
        match self.expect_own() {
            Err(error) if self.number.get().is_none() && !matches!(error, Error::Claimed(_)) => {
                let (before, identity) = locked(&self.before).clone();
                let next = read(&self.store, &self.namespace, before.number + 1)?;
                let other = next.filter(|next| Some(&next.owner) != identity.claiming.as_ref());
                other.map_or(Ok(()), |other| Err(self.lose(&other)))
            }
            asked => asked,
        }
    }

    /// Like [`Tenure::expect_own`], by the last answer. It waits for nothing.
    pub(crate) fn expect_not_lost(&self) -> Result<(), Error> {
        self.lost_to.get().map_or(Ok(()), |taken| Err(Error::Claimed(taken.clone())))
    }

    fn claim(&self) -> Result<u64, Error> {
        let mut known = locked(&self.before);
        if let Some(number) = self.number.get() {
            return Ok(*number);
        }
        let (before, identity) = &mut *known;
        let random = || random_id() + &random_id();
        let own =
            Claim { owner: identity.claiming.get_or_insert_with(random).clone(), place: self.place.clone() };
        // After a crash or a lost answer, the directory knows its claim by this.
        self.dir.save_identity(identity)?;
        let number = before.number + 1;
        let bytes = serde_json::to_vec(&own).unwrap_or_default();
        self.store.place().put_new(&name(&self.namespace, number), bytes.into())?;
        match read(&self.store, &self.namespace, number)? {
            Some(stored) if stored.owner == own.owner => {}
            Some(other) => return Err(self.lose(&other)),
            None => {
                return Err(Error::Later("another daemon claims the namespace at the same time".to_owned()));
            }
        }
        let claim = Some(Claimed { number, ..before.clone() });
        self.dir.save_identity(&Identity { claim, ..Identity::default() })?;
        Ok(*self.number.get_or_init(|| number))
    }

    fn lose(&self, to: &Claim) -> Error {
        let who = if to.place == self.place { "a later state of the directory" } else { "the daemon of" };
        let taken = || {
            format!("the namespace {} of {} belongs to {who} {}", self.namespace, self.store.url(), to.place)
        };
        Error::Claimed(self.lost_to.get_or_init(taken).clone())
    }
}

/// Returns the number of the last claim of a namespace, or 0.
pub(crate) fn last_number(store: &Store, namespace: &str) -> Result<u64, Error> {
    let names = store.place().list(&format!("{CLAIMS}/{namespace}"), "")?;
    Ok(names.iter().filter_map(|name| name.strip_suffix(".json")?.parse().ok()).max().unwrap_or(0))
}

/// Returns the namespaces that were ever claimed.
pub(crate) fn namespaces(store: &Store) -> Result<Vec<String>, Error> {
    Ok(store.place().folders(CLAIMS)?)
}

fn read(store: &Store, namespace: &str, number: u64) -> Result<Option<Claim>, Error> {
    let name = name(namespace, number);
    let Some(bytes) = store.place().get(&name, CLAIM_BYTES_MAX)? else { return Ok(None) };
    Ok(Some(
        serde_json::from_slice(&bytes)
            .map_err(|error| sealer::Error::damaged(name, format!("no claim: {error}")))?,
    ))
}

fn name(namespace: &str, number: u64) -> String {
    format!("{CLAIMS}/{namespace}/{number:020}.json")
}
