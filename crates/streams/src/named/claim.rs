//! Claims: which directory writes the tables of a namespace. They are numbered objects that are written once, and
//! the last one counts.

use chunk_store::{Created, Store};
use serde::{Deserialize, Serialize};

use crate::error::Error;

/// The folder of the claims. No namespace has this name.
const CLAIMS: &str = "_claims";
const CLAIM_BYTES_MAX: u64 = 64 << 10;

/// How often another daemon may claim first during a take-over.
const RACES_MAX: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Claim {
    pub(crate) owner: String,
    /// For people: where the owner's directory was.
    pub(crate) place: String,
}

/// What to do about a namespace that another directory has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfClaimed {
    /// The daemon does not start.
    Refuse,
    /// The daemon takes it, and continues its tables with new logs.
    TakeOver,
}

/// Claims a namespace, and returns the number of the claim.
pub(crate) fn claim(
    store: &Store,
    namespace: &str,
    own: &Claim,
    if_claimed: IfClaimed,
) -> Result<u64, Error> {
    for _ in 0..RACES_MAX {
        let names = store.place().list(&format!("{CLAIMS}/{namespace}"), "")?;
        let last =
            names.iter().filter_map(|name| name.strip_suffix(".json")?.parse().ok()).max().unwrap_or(0);
        match read(store, namespace, last)? {
            Some(claim) if claim.owner == own.owner => return Ok(last),
            Some(other) if if_claimed == IfClaimed::Refuse => {
                return Err(Error::Claimed(taken(store, namespace, &other)));
            }
            _ => {}
        }
        let bytes = serde_json::to_vec(own).unwrap_or_default();
        if store.place().put_new(&name(namespace, last + 1), bytes.into())? == Created::Now {
            return Ok(last + 1);
        }
    }
    Err(Error::Claimed(format!(
        "other daemons claim the namespace {namespace} of {} all the time",
        store.url()
    )))
}

/// Says who has claimed the namespace after the claim with this number, if anybody has.
pub(crate) fn successor(store: &Store, namespace: &str, number: u64) -> Result<Option<String>, Error> {
    Ok(read(store, namespace, number + 1)?.map(|other| taken(store, namespace, &other)))
}

/// Returns the namespaces that were ever claimed.
pub(crate) fn namespaces(store: &Store) -> Result<Vec<String>, Error> {
    Ok(store.place().folders(CLAIMS)?)
}

fn taken(store: &Store, namespace: &str, other: &Claim) -> String {
    format!("the namespace {namespace} of {} belongs to the daemon of {}", store.url(), other.place)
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
