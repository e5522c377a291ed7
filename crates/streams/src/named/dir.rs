//! `StreamsDir`: the directory of a daemon's named streams. `docs/formats/shape.md` has its layout.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use chunk_store::checksum;
use host::{DirLock, Disk, LockError, Space, if_there};
use rtrans::{Log, Options, Reader, TransId};
use sealer::Pin;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::Error;

const IDENTITY: &str = "loghold.json";
const STREAMS: &str = "streams";
const REMOVED: &str = "removed";
const DESCRIPTION: &str = "stream.json";
const ERASURES: &str = "erasures.json";
const GROUPS: &str = "groups.json";
const VERSION: u32 = 1;

/// A longer file is none of ours.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// Who the daemon of a directory is, and where its tables are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identity {
    pub(crate) version: u32,
    /// The random number of a claim, from before it is written until it is known to be.
    pub(crate) claiming: Option<String>,
    /// Set once the namespace is claimed. From then on neither it nor the store can change.
    pub claim: Option<Claimed>,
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

/// What is known of a stream besides its log and its store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Description {
    pub(crate) name: String,
    /// The pins that were asked for here. The table has them as soon as its sealer has applied them.
    pub(crate) pins: Vec<Pin>,
}

/// The unfinished erasures of a stream. Only the first form has room for a checksum.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Erasures<T> {
    Keyed { requests: T },
    Bare(T),
}

/// The directory, which no other process can have meanwhile.
#[derive(Debug)]
pub(crate) struct StreamsDir {
    disk: Disk,
    _lock: DirLock,
}

impl Identity {
    /// Reads the identity of a directory, if a daemon has ever served it.
    ///
    /// # Errors
    /// [`Error::Disk`].
    pub fn of(dir: &Path) -> Result<Option<Identity>, Error> {
        let Some(disk) = if_there(Disk::open_existing(dir))? else { return Ok(None) };
        match read::<Identity>(&disk, Path::new(IDENTITY))? {
            Some(Identity { version, .. }) if version != VERSION => Err(Error::Disk(format!(
                "{} has version {version}, which a later program wrote",
                dir.display()
            ))),
            identity => Ok(identity),
        }
    }
}

impl StreamsDir {
    /// Opens a directory, and makes it if necessary.
    pub(crate) fn open(dir: &Path) -> Result<(StreamsDir, Identity), Error> {
        let disk = Disk::open(&std::path::absolute(dir)?)?;
        let lock = disk.lock(Path::new("LOCK")).map_err(|error| match error {
            LockError::Io(error) => error.into(),
            held @ LockError::Held { .. } => {
                Error::Claimed(format!("{} is served already: {held}", dir.display()))
            }
        })?;
        let own = StreamsDir { disk, _lock: lock };
        [STREAMS, REMOVED].into_iter().try_for_each(|name| own.disk.create_dir_all(Path::new(name)))?;
        Ok((own, Identity::of(dir)?.unwrap_or(Identity { version: VERSION, claiming: None, claim: None })))
    }

    /// Fails if the directory was moved, or its disk is not mounted any more. Logs are opened by their paths.
    pub(crate) fn expect_in_place(&self) -> Result<(), Error> {
        let gone = || {
            Error::Disk(format!("{} is not the directory any more that was opened", self.root().display()))
        };
        self.disk.is_in_place().unwrap_or(false).then_some(()).ok_or_else(gone)
    }

    pub(crate) fn root(&self) -> &Path {
        self.disk.root()
    }

    pub(crate) fn save_identity(&self, identity: &Identity) -> Result<(), Error> {
        self.write(Path::new(IDENTITY), identity)
    }

    pub(crate) fn log_of(&self, table: &str) -> PathBuf {
        self.root().join(STREAMS).join(table).join("log")
    }

    /// Returns the name of each table with the description of its stream, or why that cannot be read.
    pub(crate) fn streams(&self) -> Result<BTreeMap<String, Result<Description, Error>>, Error> {
        let described = |table: String| {
            let description =
                self.description(&table).transpose().or_else(|| self.loss_of(&table).map(Err))?;
            Some((table, description))
        };
        Ok(self.folders(STREAMS)?.into_iter().filter_map(described).collect())
    }

    /// Returns the description of a table's stream. `None` if there is none.
    pub(crate) fn description(&self, table: &str) -> Result<Option<Description>, Error> {
        read(&self.disk, &Path::new(STREAMS).join(table).join(DESCRIPTION))
    }

    /// Returns an error if a folder without a description has had records, so that no crash can have left it.
    fn loss_of(&self, table: &str) -> Option<Error> {
        let has_records = Reader::open(self.log_of(table)).ok()?.next_id() > TransId::FIRST;
        let path = self.root().join(STREAMS).join(table).join(DESCRIPTION);
        has_records.then(|| Error::Disk(format!("{} is missing", path.display())))
    }

    /// Makes a stream. Its description is the commit point: a folder without one is left from a crash, and has no
    /// records.
    pub(crate) fn make(&self, table: &str, description: &Description) -> Result<(), Error> {
        self.make_log(table)?;
        self.describe(table, description)
    }

    /// Makes the log of a stream, unless there is one.
    pub(crate) fn make_log(&self, table: &str) -> Result<(), Error> {
        self.expect_in_place()?;
        self.disk.create_dir_all(&Path::new(STREAMS).join(table).join("log"))?;
        Ok(Log::open(self.log_of(table), Options::default())?.close()?)
    }

    pub(crate) fn describe(&self, table: &str, description: &Description) -> Result<(), Error> {
        self.write_checked(&Path::new(STREAMS).join(table).join(DESCRIPTION), description)
    }

    pub(crate) fn erasures<T: DeserializeOwned>(&self, table: &str) -> Result<Vec<T>, Error> {
        let advice = "; remove that file, and ask again for the erasures that were not finished";
        let stored = read_or_advise(&self.disk, &Path::new(STREAMS).join(table).join(ERASURES), advice)?;
        Ok(stored.map_or_else(Vec::new, |(Erasures::Keyed { requests } | Erasures::Bare(requests))| requests))
    }

    pub(crate) fn save_erasures(&self, table: &str, erasures: &[impl Serialize]) -> Result<(), Error> {
        self.write_checked(
            &Path::new(STREAMS).join(table).join(ERASURES),
            &Erasures::Keyed { requests: erasures },
        )
    }

    pub(crate) fn groups(&self) -> Result<BTreeMap<String, u64>, Error> {
        Ok(read(&self.disk, Path::new(GROUPS))?.unwrap_or_default())
    }

    pub(crate) fn save_groups(&self, idle: &BTreeMap<String, u64>) -> Result<(), Error> {
        self.write(Path::new(GROUPS), idle)
    }

    /// The commit point of a removal. The folder stays among the removed ones until the store has lost the table too.
    pub(crate) fn begin_removal(&self, table: &str) -> Result<(), Error> {
        self.disk.rename(&Path::new(STREAMS).join(table), &Path::new(REMOVED).join(table))?;
        Ok([REMOVED, STREAMS].into_iter().try_for_each(|name| self.disk.sync_dir(Path::new(name)))?)
    }

    pub(crate) fn removals(&self) -> Result<Vec<String>, Error> {
        self.folders(REMOVED)
    }

    pub(crate) fn end_removal(&self, table: &str) -> Result<(), Error> {
        if_there(self.disk.remove_tree(&Path::new(REMOVED).join(table)))?;
        // If the folder came back after a power cut, a new stream of this name would lose its table.
        Ok(self.disk.sync_dir(Path::new(REMOVED))?)
    }

    pub(crate) fn space(&self) -> Option<Space> {
        self.disk.space().ok()
    }

    fn folders(&self, dir: &str) -> Result<Vec<String>, Error> {
        let entries =
            self.disk.list(Path::new(dir))?.into_iter().filter(|entry| entry.kind != host::Kind::File);
        Ok(entries.filter_map(|entry| entry.name.into_string().ok()).collect())
    }

    /// Writes an object with a checksum, because a damaged pin or record number would change the table.
    fn write_checked(&self, path: &Path, value: &impl Serialize) -> Result<(), Error> {
        Ok(self
            .disk
            .publish_file(path, &checksum::add(&serde_json::to_vec(value).map_err(io::Error::other)?))?)
    }

    fn write(&self, path: &Path, value: &impl Serialize) -> Result<(), Error> {
        Ok(self.disk.publish_file(path, &serde_json::to_vec(value).map_err(io::Error::other)?)?)
    }
}

fn read<T: DeserializeOwned>(disk: &Disk, path: &Path) -> Result<Option<T>, Error> {
    read_or_advise(disk, path, "")
}

fn read_or_advise<T: DeserializeOwned>(disk: &Disk, path: &Path, advice: &str) -> Result<Option<T>, Error> {
    let Some(file) = if_there(disk.open_file(path))? else { return Ok(None) };
    let damaged =
        |why: &str| Error::Disk(format!("{} is damaged: {why}{advice}", disk.root().join(path).display()));
    let bytes = file.read_all(FILE_BYTES_MAX)?;
    let bytes = checksum::strip("", &bytes).map_err(|_| damaged("it does not match its checksum"))?;
    serde_json::from_slice(&bytes).map(Some).map_err(|error| damaged(&error.to_string()))
}
