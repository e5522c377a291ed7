//! `Identity`: the file `loghold.json`, which binds a data directory to its store, its namespace and its last claim.

use std::path::Path;

use chunk_store::Store;
use host::{Disk, if_exists};
use serde::{Deserialize, Serialize};
use versioned::{DecodeError, Format};

use crate::error::Error;
use crate::metadata::claim::{Claims, StoredClaim, namespaces};

pub(crate) const IDENTITY: &str = "loghold.json";

/// The folder of the default store, inside the data directory.
pub(crate) const STORE: &str = "store";

/// Version 2 added stream ids and settings to the metadata. Version 3 added the ids of the directory's claims.
const FORMAT: Format = Format::new("data directory", 3);

/// How many of its claims a directory remembers. It recognizes a store that was restored to one of them.
const CLAIM_IDS_MAX: usize = 256;

const BYTES_MAX: u64 = 1 << 20;

/// The store, the namespace and the claim that a data directory belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identity {
    pub(crate) version: u32,
    /// The id of a claim in flight: saved before the claim is written, and cleared once the write is confirmed.
    pub(crate) claiming: Option<String>,
    /// Set once the namespace is claimed. From then on, neither the namespace nor the store can change.
    pub claim: Option<ClaimedNamespace>,
    /// The ids of the claims that this directory has written, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) claim_ids: Vec<String>,
    /// Set if the data directory is a backup copy, until a server has started in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) backup: Option<BackupState>,
}

/// A namespace that a directory has claimed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClaimedNamespace {
    /// The URL of the store. `None` for the store inside the directory, which can be moved along with it.
    pub store: Option<String>,
    /// The name of the namespace.
    pub namespace: String,
    /// The number of the claim.
    pub(crate) number: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum BackupState {
    Unfinished,
    Finished,
}

impl Default for Identity {
    fn default() -> Identity {
        Identity { version: FORMAT.newest, claiming: None, claim: None, claim_ids: Vec::new(), backup: None }
    }
}

impl Identity {
    /// Reads the identity of a directory. Returns `None` if no server has ever used the directory.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the file is damaged and the store is external; [`Error::DataDir`]; [`Error::Io`].
    pub fn read(dir: &Path) -> Result<Option<Identity>, Error> {
        match if_exists(Disk::open_existing(dir))? {
            Some(disk) => Identity::read_from_disk(&disk),
            None => Ok(None),
        }
    }

    pub(crate) fn read_from_disk(disk: &Disk) -> Result<Option<Identity>, Error> {
        let Some(file) = if_exists(disk.open_file(Path::new(IDENTITY)))? else { return Ok(None) };
        let bytes = file.read_all(BYTES_MAX)?;
        let dir = disk.root().display();
        match FORMAT.decode(&bytes) {
            Ok(Identity { backup: Some(BackupState::Unfinished), .. }) => Err(Error::data_dir(format!(
                "{dir} is an incomplete backup: remove it, and create a new one"
            ))),
            Ok(identity) => Ok(Some(Identity { version: FORMAT.newest, ..identity })),
            Err(newer @ DecodeError::Newer(_)) => Err(Error::undecodable(&disk.root().join(IDENTITY), newer)),
            Err(error) => {
                if let Some(identity) = Identity::rebuild_from_store(disk)? {
                    return Ok(Some(identity));
                }
                Err(Error::Invalid(format!(
                    "{dir}/{IDENTITY}, which records where the tables are, is corrupt ({error}): start once with \
                     --store URL, --take-over, and --namespace if the tables have one"
                )))
            }
        }
    }

    /// Rebuilds the contents of `loghold.json` from the default store, which is inside the data directory. That works
    /// only if the store has exactly one namespace.
    fn rebuild_from_store(disk: &Disk) -> Result<Option<Identity>, Error> {
        let store = Store::on_disk("", disk)?.below(STORE);
        let Ok([namespace]) = <[String; 1]>::try_from(namespaces(&store)?) else { return Ok(None) };
        let latest = Claims::new(&store, &namespace).latest()?.unwrap_or_default();
        let claim = ClaimedNamespace { store: None, number: latest.number, namespace };
        let claim_ids = latest.id().map(str::to_owned).into_iter().collect();
        Ok(Some(Identity { claim: Some(claim), claim_ids, ..Identity::default() }))
    }

    /// Returns the identity after the claim in flight has been written.
    pub(super) fn with_claim(&self, claim: ClaimedNamespace) -> Identity {
        let mut claim_ids: Vec<String> = self.claim_ids.iter().chain(&self.claiming).cloned().collect();
        claim_ids.drain(..claim_ids.len().saturating_sub(CLAIM_IDS_MAX));
        Identity { claim: Some(claim), claim_ids, ..Identity::default() }
    }

    /// Returns whether this directory, which is at `place`, wrote a claim.
    pub(crate) fn has_written(&self, stored: &StoredClaim, place: &str) -> bool {
        let number = self.claim.as_ref().map_or(0, |claimed| claimed.number);
        let Some(claim) = &stored.claim else { return stored.number == number };
        if self.claim_ids.iter().chain(&self.claiming).any(|id| *id == claim.owner) {
            return true;
        }
        // Earlier versions remembered only the number of the last claim.
        let is_last = stored.number == number && self.claim_ids.is_empty();
        claim.predates_lineage() && (is_last || (stored.number <= number && claim.place == place))
    }
}
