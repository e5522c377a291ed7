//! `Identity`: the file `loghold.json`, which says who the daemon of a directory is, and where its tables are.

use std::path::Path;

use chunk_store::Store;
use host::{Disk, if_there};
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::site::claim::{last_number, namespaces};

pub(crate) const IDENTITY: &str = "loghold.json";

/// The folder for the store, unless that is somewhere else.
pub(crate) const STORE: &str = "store";

/// In version 2 the streams have cards, which an earlier program would pass over.
const VERSION: u32 = 2;

const BYTES_MAX: u64 = 1 << 20;

/// Who the daemon of a directory is, and where its tables are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identity {
    pub(crate) version: u32,
    /// The random number of a claim, from before it is written until it is known to be.
    pub(crate) claiming: Option<String>,
    /// Set once the namespace is claimed. From then on neither it nor the store can change.
    pub claim: Option<Claimed>,
    /// Set in a backup, until a daemon has served it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) backup: Option<Backup>,
}

/// A namespace that a directory has claimed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Claimed {
    /// The URL of the store. `None` for the one in the directory itself, which may be moved with it.
    pub store: Option<String>,
    /// The name of the namespace.
    pub namespace: String,
    /// The number of the claim.
    pub(crate) number: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Backup {
    Unfinished,
    Finished,
}

impl Default for Identity {
    fn default() -> Identity {
        Identity { version: VERSION, claiming: None, claim: None, backup: None }
    }
}

impl Identity {
    /// Reads the identity of a directory, if a daemon has ever served it.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the file is damaged, and the tables are somewhere else; [`Error::Disk`].
    pub fn of(dir: &Path) -> Result<Option<Identity>, Error> {
        if_there(Disk::open_existing(dir))?.map_or(Ok(None), |disk| Identity::on(&disk))
    }

    pub(crate) fn on(disk: &Disk) -> Result<Option<Identity>, Error> {
        #[derive(Deserialize)]
        struct Version {
            version: u32,
        }
        let Some(file) = if_there(disk.open_file(Path::new(IDENTITY)))? else { return Ok(None) };
        let (bytes, dir) = (file.read_all(BYTES_MAX)?, disk.root().display());
        if let Ok(Version { version }) = serde_json::from_slice(&bytes)
            && !(1..=VERSION).contains(&version)
        {
            return Err(Error::Disk(format!("{dir} has version {version}, which a later program wrote")));
        }
        match serde_json::from_slice(&bytes) {
            Ok(Identity { backup: Some(Backup::Unfinished), .. }) => {
                Err(Error::Disk(format!("{dir} is a backup that was not finished: remove it, and make another")))
            }
            Ok(identity) => Ok(Some(Identity { version: VERSION, ..identity })),
            Err(error) => Identity::of_own_store(disk)?.map(Some).ok_or_else(|| {
                Error::Invalid(format!(
                    "{dir}/{IDENTITY} is damaged ({error}), and it said where the tables are: start once with --store URL, \
                     --take-over, and --namespace if they have one"
                ))
            }),
        }
    }

    /// A store within the directory has all that the file had, unless several daemons use it.
    fn of_own_store(disk: &Disk) -> Result<Option<Identity>, Error> {
        let store = Store::on_disk("", disk)?.below(STORE);
        let Ok([namespace]) = <[String; 1]>::try_from(namespaces(&store)?) else { return Ok(None) };
        let claim = Claimed { store: None, number: last_number(&store, &namespace)?, namespace };
        Ok(Some(Identity { claim: Some(claim), ..Identity::default() }))
    }
}
