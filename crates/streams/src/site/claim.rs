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
    pub(crate) owner: String,
    /// For people: where the owner's directory was.
    pub(crate) place: String,
    /// `None` if the owner keeps no journal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) journal: Option<Promise>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) door: Option<Door>,
}

/// What a successor may take for granted about an owner's journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Promise {
    pub(crate) ack: Ack,
    /// Whether nothing is lost if this claim has put no list: it has brought no records, and acknowledges none before that.
    pub(crate) is_covered: bool,
}

/// Where a change is when its answer is given.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ack {
    /// On the daemon's disk.
    Disk,
    /// In the journal in the bucket too.
    Bucket,
}

/// How other daemons reach an owner. Each address has a host and a port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Door {
    /// The address for producers and operators.
    pub http: Option<String>,
    /// The address for engines.
    pub engines: Option<String>,
    /// The address for Kafka's clients.
    pub kafka: Option<String>,
    /// The certificate with which it began, as hexadecimal digits, if it serves TLS.
    pub certificate: Option<String>,
    /// Whether it asks for a token.
    pub has_tokens: bool,
    /// Whether it asks engines for a key.
    pub has_keys: bool,
    /// The options that its successor should have too, as people type them.
    pub options: Vec<String>,
}

/// The daemon that has the last claim of a namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    /// No other claim has it. The owner shows it to other daemons, so that they do not take a stranger at its address for it.
    pub id: String,
    /// Its directory and its machine, for people.
    pub place: String,
    /// `None` for an earlier program.
    pub door: Option<Door>,
    pub(crate) number: u64,
    pub(crate) promise: Option<Promise>,
}

impl Owner {
    /// Returns the owner of a namespace, if it has had one.
    pub(crate) fn of(store: &Store, namespace: &str) -> Result<Option<Owner>, Error> {
        Owner::at(store, namespace, last_number(store, namespace)?)
    }

    /// Returns the present owner, if that is another one.
    pub(crate) fn successor(&self, store: &Store, namespace: &str) -> Result<Option<Owner>, Error> {
        let mut last: Option<Owner> = None;
        while let Some(next) = Owner::at(store, namespace, last.as_ref().unwrap_or(self).number + 1)? {
            last = Some(next);
        }
        Ok(last)
    }

    fn at(store: &Store, namespace: &str, number: u64) -> Result<Option<Owner>, Error> {
        let owner = |Claim { owner, place, journal, door }| Owner {
            id: owner,
            place,
            door,
            number,
            promise: journal,
        };
        Ok(read(store, namespace, number)?.map(owner))
    }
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
    /// What this process's claim says, without its random number.
    claim: Claim,
    /// The claim that this one follows, and the identity of the directory. Locked while the claim is written.
    before: Mutex<(Claimed, Identity)>,
    namespace: String,
    /// The number of this process's claim and its random number, once it is written.
    own: OnceLock<(u64, String)>,
    /// Says who has the namespace, once that is another daemon.
    lost_to: OnceLock<String>,
}

impl Tenure {
    /// Nothing is written yet.
    pub(crate) fn after(
        before: Claimed,
        (dir, identity): (Arc<StreamsDir>, Identity),
        store: &Store,
        claim: Claim,
    ) -> Tenure {
        let (namespace, (own, lost_to)) = (before.namespace.clone(), Default::default());
        Tenure {
            store: store.clone(),
            dir,
            claim,
            before: Mutex::new((before, identity)),
            namespace,
            own,
            lost_to,
        }
    }

    /// Asks the store whether the namespace is still this daemon's. Everything that writes or removes a table does
    /// so first.
    pub(crate) fn expect_own(&self) -> Result<(), Error> {
        self.expect_own_at(&self.store)
    }

    /// Like [`Tenure::expect_own`], with another client of the store.
    pub(crate) fn expect_own_at(&self, store: &Store) -> Result<(), Error> {
        read(store, &self.namespace, self.number()? + 1)?.map_or(Ok(()), |other| Err(self.lose(&other)))
    }

    /// Returns the number of this process's claim, and writes the claim if necessary.
    pub(crate) fn number(&self) -> Result<u64, Error> {
        self.expect_not_lost()?;
        self.own.get().map_or_else(|| self.claim(), |(number, _)| Ok(*number))
    }

    /// Returns the random number of this process's claim, once that is written. It waits for nothing.
    pub(crate) fn id(&self) -> Option<&str> {
        self.own.get().map(|(_, id)| id.as_str())
    }

    pub(crate) fn store(&self) -> &Store {
        &self.store
    }

    pub(crate) fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Like [`Tenure::expect_own`], for a change that makes room. If a full disk keeps the claim from being written, it is
    /// enough that nobody else has written it.
    pub(crate) fn expect_unchallenged(&self) -> Result<(), Error> {
        match self.expect_own() {
            Err(error) if self.own.get().is_none() && !matches!(error, Error::Claimed(_)) => {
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
        let (before, identity) = &mut *known;
        while self.own.get().is_none() {
            let random = || random_id() + &random_id();
            let own =
                Claim { owner: identity.claiming.get_or_insert_with(random).clone(), ..self.claim.clone() };
            // After a crash or a lost answer, the directory knows its claim by this.
            self.dir.save_identity(identity)?;
            let number = before.number + 1;
            let bytes = serde_json::to_vec(&own).unwrap_or_default();
            self.store.place().put_new(&name(&self.namespace, number), bytes.into())?;
            let stored = match read(&self.store, &self.namespace, number)? {
                Some(stored) if stored.owner == own.owner => stored,
                Some(other) => return Err(self.lose(&other)),
                None => {
                    return Err(Error::Later(
                        "another daemon claims the namespace at the same time".to_owned(),
                    ));
                }
            };
            let written =
                Identity { claim: Some(Claimed { number, ..before.clone() }), ..Identity::default() };
            self.dir.save_identity(&written)?;
            (before.number, *identity) = (number, written);
            // An earlier process of this directory may have written it, with other promises than this one keeps.
            if stored == own {
                self.own.get_or_init(|| (number, own.owner));
            }
        }
        Ok(before.number)
    }

    fn lose(&self, to: &Claim) -> Error {
        let who =
            if to.place == self.claim.place { "a later state of the directory" } else { "the daemon of" };
        self.give_up(belongs_to(&self.namespace, &self.store, (who, &to.place)))
    }

    /// Lets this process change nothing any more.
    pub(crate) fn give_up(&self, why: String) -> Error {
        Error::Claimed(self.lost_to.get_or_init(|| why).clone())
    }
}

pub(crate) fn belongs_to(namespace: &str, store: &Store, (who, place): (&str, &str)) -> String {
    format!("the namespace {namespace} of {} belongs to {who} {place}", store.url())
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

pub(crate) fn read(store: &Store, namespace: &str, number: u64) -> Result<Option<Claim>, Error> {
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
