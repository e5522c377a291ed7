//! Ownership and fencing: which server may write to a namespace.
//!
//! A *claim* is a numbered, immutable object in the store, created with a conditional write. The highest number owns
//! the namespace, and acts as the fencing token. Every start writes the next claim, so of two copies of a directory
//! only one can continue.

use std::sync::{Arc, Mutex, OnceLock};

use chunk_store::Store;
use host::locked;
use serde::{Deserialize, Serialize};

use crate::error::{Error, NotOwner};
use crate::metadata::dir::StreamsDir;
use crate::metadata::identity::{ClaimedNamespace, Identity};
use crate::metadata::name::{object_number, random_id};

/// The store's folder for claims. No namespace can have this name.
const CLAIMS_FOLDER: &str = "_claims";
const CLAIM_BYTES_MAX: u64 = 64 << 10;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Claim {
    /// A random id that is unique to this claim.
    pub(crate) owner: String,
    /// The owner's directory and machine, for messages.
    pub(crate) place: String,
    /// The durability guarantee of the owner's journal. `None` if the owner keeps no journal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) journal: Option<JournalGuarantee>,
    /// The owner's network endpoints. The field is named `door` because that is its key in stored claims.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) door: Option<Endpoints>,
}

/// What a successor may assume about an owner's journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JournalGuarantee {
    pub(crate) ack: Ack,
    /// Whether a successor loses nothing if this claim has written no checkpoint: the owner started without
    /// unreplicated records, and acknowledges none before its first checkpoint.
    pub(crate) is_covered: bool,
}

/// Where a change must be durable before it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ack {
    /// A change is acknowledged once it is durable on the server's disk.
    Disk,
    /// A change is acknowledged once it is durable both on the server's disk and in the journal in the bucket.
    Bucket,
}

/// How other servers reach an owner. Each address is a host and a port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Endpoints {
    /// The address of the HTTP API port.
    pub http: Option<String>,
    /// The address of the S3 port, which serves S3 and the Iceberg catalog.
    pub engines: Option<String>,
    /// The address of the Kafka listener.
    pub kafka: Option<String>,
    /// The TLS certificate that the owner started with, in hexadecimal. `None` without TLS.
    pub certificate: Option<String>,
    /// Whether the owner requires a token.
    pub has_tokens: bool,
    /// Whether the owner requires an access key on the S3 port.
    pub has_keys: bool,
    /// The command-line options that a successor should have too.
    pub options: Vec<String>,
}

/// The server that has the latest claim on a namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The unique id of the claim. The owner presents it to other servers, so that they do not mistake another process
    /// at the same address for the owner.
    pub id: String,
    /// The owner's directory and machine, for messages.
    pub location: String,
    /// How to reach the owner. `None` if it runs an older version of Loghold, whose claims have no endpoints.
    pub endpoints: Option<Endpoints>,
    pub(crate) claim_number: u64,
    pub(crate) guarantee: Option<JournalGuarantee>,
}

impl Owner {
    /// Returns the current owner of a namespace, or `None` if it was never claimed.
    pub(crate) fn current(store: &Store, namespace: &str) -> Result<Option<Owner>, Error> {
        Owner::of_claim(store, namespace, last_claim_number(store, namespace)?)
    }

    /// Returns the owner with the latest claim, or `None` if no claim follows that of `self`.
    pub(crate) fn successor(&self, store: &Store, namespace: &str) -> Result<Option<Owner>, Error> {
        let mut latest: Option<Owner> = None;
        while let Some(next) =
            Owner::of_claim(store, namespace, latest.as_ref().unwrap_or(self).claim_number + 1)?
        {
            latest = Some(next);
        }
        Ok(latest)
    }

    fn of_claim(store: &Store, namespace: &str, number: u64) -> Result<Option<Owner>, Error> {
        let Some(claim) = read_claim(store, namespace, number)? else { return Ok(None) };
        Ok(Some(Owner {
            id: claim.owner,
            location: claim.place,
            endpoints: claim.door,
            claim_number: number,
            guarantee: claim.journal,
        }))
    }
}

/// What to do if another server owns the namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfClaimed {
    /// Fail to start if another server owns the namespace.
    Fail,
    /// Fence the owner, and continue its tables with this server's logs.
    TakeOver,
}

/// This process's ownership of a namespace. Its methods block on the store, unless they say otherwise.
#[derive(Debug)]
pub(crate) struct Ownership {
    store: Store,
    dir: Arc<StreamsDir>,
    /// The claim that this process writes to the store. Its random id is filled in when it is written.
    claim: Claim,
    /// Locked while the claim is written.
    state: Mutex<ClaimState>,
    namespace: String,
    /// Set once this process's claim is written.
    written: OnceLock<WrittenClaim>,
    /// Set once this process is fenced or has given up ownership, with the error message.
    fenced_by: OnceLock<NotOwner>,
}

#[derive(Clone, Debug)]
struct ClaimState {
    /// The latest known claim. A new claim gets the next number.
    latest: ClaimedNamespace,
    /// The contents of the data directory's identity file, which names the store, namespace and claim that the
    /// directory belongs to.
    identity: Identity,
}

#[derive(Debug)]
struct WrittenClaim {
    number: u64,
    id: String,
}

impl Ownership {
    /// Prepares the claim that follows `previous`. Writes nothing yet.
    pub(crate) fn new(
        previous: ClaimedNamespace,
        dir: Arc<StreamsDir>,
        identity: Identity,
        store: &Store,
        claim: Claim,
    ) -> Ownership {
        Ownership {
            store: store.clone(),
            dir,
            claim,
            namespace: previous.namespace.clone(),
            state: Mutex::new(ClaimState { latest: previous, identity }),
            written: OnceLock::new(),
            fenced_by: OnceLock::new(),
        }
    }

    /// The fencing check: fails if the store has a later claim. Writes this process's claim first if necessary. Every
    /// operation that writes or deletes a table must call this first.
    pub(crate) fn ensure_owner(&self) -> Result<(), Error> {
        self.ensure_owner_via(&self.store)
    }

    /// Like [`Ownership::ensure_owner`], but checks through another client of the store.
    pub(crate) fn ensure_owner_via(&self, store: &Store) -> Result<(), Error> {
        let next_number = self.claim_number()? + 1;
        match read_claim(store, &self.namespace, next_number)? {
            Some(successor) => Err(self.mark_fenced(&successor)),
            None => Ok(()),
        }
    }

    /// Returns the number of this process's claim, and writes the claim if necessary.
    pub(crate) fn claim_number(&self) -> Result<u64, Error> {
        self.ensure_not_fenced()?;
        match self.written.get() {
            Some(written) => Ok(written.number),
            None => self.claim(),
        }
    }

    /// Returns the id of this process's claim, once the claim is written. Does not block.
    pub(crate) fn id(&self) -> Option<&str> {
        self.written.get().map(|written| written.id.as_str())
    }

    pub(crate) fn store(&self) -> &Store {
        &self.store
    }

    pub(crate) fn namespace(&self) -> &str {
        &self.namespace
    }

    /// A weaker fencing check for changes that free disk space. If the claim cannot be written, as on a full disk, it
    /// is enough that no other server has written the next claim.
    pub(crate) fn ensure_no_other_owner(&self) -> Result<(), Error> {
        let Err(error) = self.ensure_owner() else { return Ok(()) };
        if self.written.get().is_some() || matches!(error, Error::NotOwner(_)) {
            return Err(error);
        }
        let ClaimState { latest, identity } = locked(&self.state).clone();
        if let Some(next) = read_claim(&self.store, &self.namespace, latest.number + 1)?
            && Some(&next.owner) != identity.claiming.as_ref()
        {
            return Err(self.mark_fenced(&next));
        }
        Ok(())
    }

    /// Fails if an earlier fencing check has failed. Does not block.
    pub(crate) fn ensure_not_fenced(&self) -> Result<(), Error> {
        match self.fenced_by.get() {
            Some(reason) => Err(Error::NotOwner(reason.clone())),
            None => Ok(()),
        }
    }

    /// Writes the next claim, and returns its number. Fails with [`Error::NotOwner`] if another server was first.
    fn claim(&self) -> Result<u64, Error> {
        let mut state = locked(&self.state);
        while self.written.get().is_none() {
            let id = state.identity.claiming.get_or_insert_with(|| random_id() + &random_id()).clone();
            let claim = Claim { owner: id, ..self.claim.clone() };
            // Save the claim's id locally before writing the claim, so that this server recognizes it as its own after
            // a crash or a lost response.
            self.dir.save_identity(&state.identity)?;
            let number = state.latest.number + 1;
            let bytes = serde_json::to_vec(&claim).unwrap_or_default();
            self.store.place().put_new(&claim_path(&self.namespace, number), bytes.into())?;
            let Some(stored) = read_claim(&self.store, &self.namespace, number)? else {
                return Err(Error::unavailable("another daemon claims the namespace at the same time"));
            };
            if stored.owner != claim.owner {
                return Err(self.mark_fenced(&stored));
            }
            let identity = Identity {
                claim: Some(ClaimedNamespace { number, ..state.latest.clone() }),
                ..Identity::default()
            };
            self.dir.save_identity(&identity)?;
            state.latest.number = number;
            state.identity = identity;
            // The claim read back from the store has the id that this data directory saved, but a previous run may have
            // written it with other guarantees or endpoints. In that case the loop writes the next claim.
            if stored == claim {
                self.written.get_or_init(|| WrittenClaim { number, id: claim.owner });
            }
        }
        Ok(state.latest.number)
    }

    /// Records that `successor` has fenced this process, and returns the error to report.
    fn mark_fenced(&self, successor: &Claim) -> Error {
        let owner = if successor.place == self.claim.place {
            "a later state of the directory"
        } else {
            "the daemon of"
        };
        self.fence_self(fenced(&self.namespace, &self.store, format!("{owner} {}", successor.place)))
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

/// Returns the number of the last claim of a namespace, or 0.
pub(crate) fn last_claim_number(store: &Store, namespace: &str) -> Result<u64, Error> {
    let names = store.place().list(&format!("{CLAIMS_FOLDER}/{namespace}"), "")?;
    Ok(names.iter().filter_map(|name| object_number(name)).max().unwrap_or(0))
}

/// Returns the namespaces that were ever claimed.
pub(crate) fn namespaces(store: &Store) -> Result<Vec<String>, Error> {
    Ok(store.place().folders(CLAIMS_FOLDER)?)
}

pub(crate) fn read_claim(store: &Store, namespace: &str, number: u64) -> Result<Option<Claim>, Error> {
    let name = claim_path(namespace, number);
    let Some(bytes) = store.place().get(&name, CLAIM_BYTES_MAX)? else { return Ok(None) };
    let claim = serde_json::from_slice(&bytes)
        .map_err(|error| sealer::Error::damaged(name, format!("no claim: {error}")))?;
    Ok(Some(claim))
}

fn claim_path(namespace: &str, number: u64) -> String {
    format!("{CLAIMS_FOLDER}/{namespace}/{number:020}.json")
}
