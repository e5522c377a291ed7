//! `StreamsDir`: the directory of a daemon's named streams. `docs/formats/streams.md` has its layout.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::{fmt, io};

use chunk_store::checksum;
use host::{Clock, DirLock, Disk, LockError, OwnNames, Space, if_there, locked};
use rtrans::TransId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::log::home::Home;
use crate::site::card::{Card, Flaw};
use crate::site::identity::{IDENTITY, Identity};
use crate::site::name::{later_folder, random_id, table_of};
use crate::site::own_files::{LOG_FILES, STREAM_FILES, foreign_in_stream};

pub(super) const STREAMS: &str = "streams";
pub(super) const REMOVED: &str = "removed";
pub(super) const SET_ASIDE: &str = "set-aside";
/// It has the streams whose places those of the journal have taken, until their records are carried over.
pub(super) const STRAYS: &str = "strays";
pub(super) const CARD: &str = "stream.json";
pub(super) const ERASURES: &str = "erasures.json";
pub(super) const GROUPS: &str = "groups.json";
pub(super) const MEMBERS: &str = "members";
pub(super) const MARKS: &str = "marks.json";
pub(super) const OFFSETS: &str = "offsets";
pub(super) const LOG: &str = "log";
pub(super) const NEXT_LOG: &str = "log.next";

/// It is in a log until the store has noted that this log continues the table. It has the erasures under the log's numbers.
const JOINING: &str = "joining.json";

/// The names of the files that stand for heavy work begin with this.
const WORK: &str = "working.";

/// A longer file is none of ours.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// Returns a directory of a simulated disk as a disk of its own.
pub(crate) type Folders = Arc<dyn Fn(&Path) -> Disk + Send + Sync>;

/// The unfinished erasures of a stream. Only the first form has room for a checksum.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Erasures<T> {
    Keyed { requests: T },
    Bare(T),
}

pub(crate) struct StreamsDir {
    disk: Disk,
    simulated: Option<Folders>,
    is_real: bool,
    /// The tables whose small files have changed since the journal has asked. The empty name stands for the top of the
    /// directory. `None` without a journal.
    touched: Mutex<Option<BTreeSet<String>>>,
    /// `None` for a directory that is only read.
    _lock: Option<DirLock>,
}

/// Why a stream has no card.
#[derive(Clone, Debug)]
pub(crate) struct NoCard {
    pub(crate) why: String,
    /// Whether the card of the store may take its place.
    pub(crate) is_lost: bool,
}

impl StreamsDir {
    /// Opens a directory, which no other process can have meanwhile. It is made if necessary.
    pub(crate) fn open(dir: &Path) -> Result<StreamsDir, Error> {
        let dir = StreamsDir { is_real: true, ..StreamsDir::open_on(Disk::open(dir)?, None)? };
        for folder in [STREAMS, REMOVED, SET_ASIDE, MEMBERS] {
            dir.make_private(Path::new(folder));
        }
        dir.folders(STREAMS)?.iter().for_each(|table| dir.make_log_private(table));
        Ok(dir)
    }

    pub(crate) fn open_on(disk: Disk, simulated: Option<Folders>) -> Result<StreamsDir, Error> {
        let lock = disk.lock(Path::new("LOCK")).map_err(|error| match error {
            LockError::Io(error) => error.into(),
            held @ LockError::Held { .. } => {
                Error::Claimed(format!("{} is served already: {held}", disk.root().display()))
            }
        })?;
        [STREAMS, REMOVED].into_iter().try_for_each(|name| disk.create_dir_all(Path::new(name)))?;
        Ok(StreamsDir { disk, simulated, is_real: false, touched: Mutex::default(), _lock: Some(lock) })
    }

    /// Keeps the other users of the machine out of a folder, if it is on a real disk.
    fn make_private(&self, folder: &Path) {
        let path = self.root().join(folder);
        if self.is_real
            && !path.is_symlink()
            && let Err(error) = if_there(host::make_private(&path))
        {
            tracing::warn!(path = %path.display(), %error, "other users of this machine can read it");
        }
    }

    fn make_log_private(&self, table: &str) {
        for name in ["", LOG, NEXT_LOG] {
            self.make_private(&of_stream(table, name));
        }
    }

    /// Opens a directory that a daemon may have, in order to read it.
    pub(crate) fn open_to_read(dir: &Path) -> Result<StreamsDir, Error> {
        Ok(StreamsDir {
            disk: Disk::open_existing(dir)?,
            simulated: None,
            is_real: true,
            touched: Mutex::default(),
            _lock: None,
        })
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

    pub(crate) fn disk(&self) -> &Disk {
        &self.disk
    }

    pub(crate) fn space(&self) -> Option<Space> {
        self.disk.space().ok()
    }

    pub(crate) fn note_touches(&self) {
        locked(&self.touched).get_or_insert_default();
    }

    /// Tells the journal that small files of a table have changed.
    pub(crate) fn touch(&self, table: &str) {
        if let Some(touched) = &mut *locked(&self.touched) {
            touched.insert(table.to_owned());
        }
    }

    pub(crate) fn take_touched(&self) -> BTreeSet<String> {
        locked(&self.touched).as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// A write that fails may have changed its file too.
    pub(super) fn touching(&self, table: &str, written: io::Result<()>) -> Result<(), Error> {
        self.touch(table);
        Ok(written?)
    }

    /// Returns the names of the folders of streams, with or without a card.
    pub(crate) fn tables(&self) -> Result<Vec<String>, Error> {
        self.folders(STREAMS)
    }

    pub(crate) fn save_identity(&self, identity: &Identity) -> Result<(), Error> {
        Ok(self.disk.publish_file(Path::new(IDENTITY), &json(identity)?)?)
    }

    /// Returns the name of each table with the card of its stream, or why that cannot be read.
    pub(crate) fn streams(&self) -> Result<BTreeMap<String, Result<Card, NoCard>>, Error> {
        let with_card = |table: String| {
            let card = self.card(&table).transpose().or_else(|| self.loss_of(&table).map(Err))?;
            Some((table, card))
        };
        Ok(self.folders(STREAMS)?.into_iter().filter_map(with_card).collect())
    }

    /// Returns the card of a table's stream. `None` if there is none.
    pub(crate) fn card(&self, table: &str) -> Result<Option<Card>, NoCard> {
        self.card_at(&of_stream(table, CARD))
    }

    fn card_at(&self, path: &Path) -> Result<Option<Card>, NoCard> {
        let read = self.read(path).map_err(|error| NoCard { why: error.to_string(), is_lost: false })?;
        let shown = self.root().join(path);
        read.map(|bytes| Card::decode(&bytes)).transpose().map_err(|flaw| match flaw {
            Flaw::Damaged(why) => {
                NoCard { why: format!("{} is damaged: {why}", shown.display()), is_lost: true }
            }
            Flaw::Later(version) => NoCard {
                why: format!("{} has version {version}, which a later program wrote", shown.display()),
                is_lost: false,
            },
        })
    }

    /// Returns an error if a folder without a card has had records, so that no crash can have left it.
    fn loss_of(&self, table: &str) -> Option<NoCard> {
        let has_records = self.home_of(table, table).reader().ok()?.next_id() > TransId::FIRST;
        let why = format!("{} is missing", self.root().join(of_stream(table, CARD)).display());
        has_records.then_some(NoCard { why, is_lost: true })
    }

    /// Makes a stream. Its card is the commit point: a folder without one is left from a crash, and has no records.
    pub(crate) fn make(&self, table: &str, card: &Card, clock: &Clock) -> Result<(), Error> {
        self.make_log(table, clock).and_then(|()| self.save_card(table, card))
    }

    /// Makes the log of a stream, unless it has one.
    pub(crate) fn make_log(&self, table: &str, clock: &Clock) -> Result<(), Error> {
        self.expect_in_place()?;
        self.disk.create_dir_all(&of_stream(table, LOG))?;
        self.make_log_private(table);
        Ok(self.home_of(table, table).new_writer(clock)?.close()?)
    }

    pub(crate) fn save_card(&self, table: &str, card: &Card) -> Result<(), Error> {
        self.touching(table, self.disk.publish_file(&of_stream(table, CARD), &card.encode()))
    }

    /// Returns where the log of a stream is.
    pub(crate) fn home_of(&self, table: &str, stream: &str) -> Home {
        self.home_at(&of_stream(table, LOG), stream)
    }

    fn home_at(&self, path: &Path, stream: &str) -> Home {
        let simulated = self.simulated.as_ref().map(|folder| folder(path));
        Home::Own { dir: self.root().join(path), stream: stream.to_owned(), simulated }
    }

    /// Returns an empty directory for a log that is to take the place of a stream's present one.
    pub(crate) fn next_home(&self, table: &str) -> Result<Home, Error> {
        self.expect_in_place()?;
        self.remove_next_log(table)?;
        self.disk.create_dir_all(&of_stream(table, NEXT_LOG))?;
        self.make_log_private(table);
        Ok(self.home_at(&of_stream(table, NEXT_LOG), table))
    }

    /// The commit point of a stream's next log, and of its erasures under the numbers of that log.
    pub(crate) fn begin_joining(&self, table: &str, erasures: &[impl Serialize]) -> Result<(), Error> {
        let (next, log) = (of_stream(table, NEXT_LOG), of_stream(table, LOG));
        self.write_erasures(&next.join(JOINING), erasures)?;
        match if_there(self.disk.stat(&log))? {
            Some(_) => self.disk.exchange(&next, &log),
            None => self.disk.rename(&next, &log),
        }?;
        Ok(self.disk.sync_dir(&of_stream(table, ""))?)
    }

    /// Returns the erasures that came with a stream's log, if the store may not know that log yet.
    pub(crate) fn joining<T: DeserializeOwned>(&self, table: &str) -> Result<Option<Vec<T>>, Error> {
        self.read_erasures(&of_stream(table, LOG).join(JOINING))
    }

    /// Removes the log before, whose records may be erased ones, and then the sign that this is still to be done.
    pub(crate) fn end_joining(&self, table: &str) -> Result<(), Error> {
        self.remove_next_log(table)?;
        self.disk.remove_file(&of_stream(table, LOG).join(JOINING))?;
        self.touching(table, self.disk.sync_dir(&of_stream(table, LOG)))
    }

    pub(crate) fn remove_next_log(&self, table: &str) -> Result<(), Error> {
        if if_there(self.disk.stat(&of_stream(table, NEXT_LOG)))?.is_some() {
            self.delete(&of_stream(table, NEXT_LOG), LOG_FILES)?;
            self.disk.sync_dir(&of_stream(table, ""))?;
        }
        Ok(())
    }

    pub(crate) fn erasures<T: DeserializeOwned>(&self, table: &str) -> Result<Vec<T>, Error> {
        Ok(self.read_erasures(&of_stream(table, ERASURES))?.unwrap_or_default())
    }

    pub(crate) fn save_erasures(&self, table: &str, erasures: &[impl Serialize]) -> Result<(), Error> {
        self.touching(table, self.write_erasures(&of_stream(table, ERASURES), erasures))
    }

    fn read_erasures<T: DeserializeOwned>(&self, path: &Path) -> Result<Option<Vec<T>>, Error> {
        let Some(bytes) = self.read(path)? else { return Ok(None) };
        let damaged = |why: &str| {
            let advice = "remove that file, and ask again for the erasures that were not finished";
            Error::Disk(format!("{} is damaged: {why}; {advice}", self.root().join(path).display()))
        };
        let bytes = checksum::strip("", &bytes).map_err(|_| damaged("it does not match its checksum"))?;
        let (Erasures::Keyed { requests } | Erasures::Bare(requests)) =
            serde_json::from_slice(&bytes).map_err(|error| damaged(&error.to_string()))?;
        Ok(Some(requests))
    }

    /// The file has a checksum, because a damaged number would erase another row.
    fn write_erasures(&self, path: &Path, requests: &[impl Serialize]) -> io::Result<()> {
        self.disk.publish_file(path, &checksum::add(&json(&Erasures::Keyed { requests })?))
    }

    /// Returns the marks of the heavy jobs in a stream. They are only hints, so none of these methods fails.
    pub(crate) fn work_marks(&self, table: &str) -> Vec<String> {
        let entries = self.disk.list(&of_stream(table, "")).unwrap_or_default();
        let names =
            entries.iter().filter_map(|entry| entry.name.to_str()).filter(|name| STREAM_FILES.has_file(name));
        names.filter_map(|name| Some(name.strip_prefix(WORK)?.to_owned())).collect()
    }

    pub(crate) fn mark_work(&self, table: &str, mark: &str) {
        drop(self.disk.create_file(&of_stream(table, &format!("{WORK}{mark}"))));
    }

    pub(crate) fn unmark_work(&self, table: &str, mark: &str) {
        drop(self.disk.remove_file(&of_stream(table, &format!("{WORK}{mark}"))));
    }

    /// Returns the size of the files of a stream's log, as far as they can be seen.
    pub(crate) fn log_bytes(&self, table: &str) -> u64 {
        self.bytes_below(&of_stream(table, LOG))
    }

    fn bytes_below(&self, folder: &Path) -> u64 {
        let of_entry = |entry: host::Entry| match (entry.kind, folder.join(entry.name)) {
            (host::Kind::File, path) => self.disk.stat(&path).map_or(0, |stat| stat.len),
            (_, path) => self.bytes_below(&path),
        };
        self.disk.list(folder).unwrap_or_default().into_iter().map(of_entry).sum()
    }

    /// `None` if the file is missing or cannot be read. It only has hints.
    pub(crate) fn groups(&self) -> Option<BTreeMap<String, u64>> {
        serde_json::from_slice(&self.read(Path::new(GROUPS)).ok()??).ok()
    }

    pub(crate) fn save_groups(&self, idle: &BTreeMap<String, u64>) -> Result<(), Error> {
        self.touching("", self.disk.publish_file(Path::new(GROUPS), &json(idle)?))
    }

    /// The commit point of a removal. The folder stays among the removed ones until the store has lost the table too.
    pub(crate) fn begin_removal(&self, table: &str) -> Result<(), Error> {
        self.move_stream((STREAMS, table), REMOVED, table)
    }

    /// A stream cannot be created while its removal is pending, so a folder beside a live stream is somebody's copy.
    pub(crate) fn removals(&self) -> Result<Vec<String>, Error> {
        let mut tables = self.own_folders(REMOVED)?;
        tables.retain(|table| !matches!(self.card(table), Ok(Some(_))));
        Ok(tables)
    }

    /// Removes the log of a removed stream, and returns its card. On a full disk, that makes room for the rest.
    pub(crate) fn empty_removed(&self, table: &str) -> Result<Option<Card>, Error> {
        let folder = Path::new(REMOVED).join(table);
        self.disk.remove_own(&folder.join(LOG), LOG_FILES)?;
        self.card_at(&folder.join(CARD))
            .or_else(|no| if no.is_lost { Ok(None) } else { Err(Error::Disk(no.why)) })
    }

    pub(crate) fn end_removal(&self, table: &str) -> Result<(), Error> {
        self.delete_stream_folder(&Path::new(REMOVED).join(table))?;
        // If the folder came back after a power cut, a new stream of this name would wait for it.
        self.touching(table, self.disk.sync_dir(Path::new(REMOVED)))
    }

    /// Takes a stream out of the directory without destroying its log, and returns where it is now.
    pub(crate) fn set_aside(&self, table: &str) -> Result<PathBuf, Error> {
        self.set_aside_from(STREAMS, table)
    }

    fn set_aside_from(&self, folder: &str, table: &str) -> Result<PathBuf, Error> {
        let name = later_folder(table, &random_id());
        self.make_folder(SET_ASIDE)?;
        self.move_stream((folder, table), SET_ASIDE, &name).map(|()| self.root().join(SET_ASIDE).join(name))
    }

    /// Makes a folder that other users cannot enter.
    pub(crate) fn make_folder(&self, name: &str) -> Result<(), Error> {
        self.disk.create_dir_all(Path::new(name))?;
        self.make_private(Path::new(name));
        Ok(())
    }

    fn move_stream(&self, (from, table): (&str, &str), folder: &str, name: &str) -> Result<(), Error> {
        let target = Path::new(folder).join(name);
        if if_there(self.disk.stat(&target))?.is_some() {
            self.set_foreign_aside(&target)?;
        }
        self.disk.rename(&Path::new(from).join(table), &target)?;
        self.touching(
            table,
            [folder, from].into_iter().try_for_each(|name| self.disk.sync_dir(Path::new(name))),
        )
    }

    /// Makes the folder of a stream anew, for a backup. It does not count until it has a card.
    pub(crate) fn clear(&self, table: &str) -> Result<(), Error> {
        if_there(self.disk.remove_tree(&Path::new(STREAMS).join(table)))?;
        Ok(self.disk.create_dir_all(&Path::new(STREAMS).join(table))?)
    }

    pub(super) fn delete_stream_folder(&self, folder: &Path) -> Result<(), Error> {
        for log in [LOG, NEXT_LOG] {
            self.disk.remove_own(&folder.join(log), LOG_FILES)?;
        }
        self.delete(folder, STREAM_FILES)
    }

    /// Frees the name of a folder. Its own files are deleted, and foreign ones are set aside.
    pub(super) fn delete(&self, folder: &Path, names: OwnNames) -> Result<(), Error> {
        if !self.disk.remove_own(folder, names)? {
            self.set_foreign_aside(folder)?;
        }
        Ok(())
    }

    fn set_foreign_aside(&self, folder: &Path) -> Result<(), Error> {
        let name = folder.file_name().unwrap_or_default().to_string_lossy();
        let target = Path::new(SET_ASIDE).join(later_folder(&name, &random_id()));
        self.make_folder(SET_ASIDE)?;
        self.disk.rename(folder, &target)?;
        tracing::warn!(
            "files that Loghold did not create have moved to {}",
            self.root().join(target).display()
        );
        Ok(self.disk.sync_dir(Path::new(SET_ASIDE))?)
    }

    /// Returns the folders that have a card, or only what an interrupted deletion leaves.
    fn own_folders(&self, dir: &str) -> Result<Vec<String>, Error> {
        let mut own = Vec::new();
        for table in self.folders(dir)? {
            let folder = Path::new(dir).join(&table);
            let is_own = match self.card_at(&folder.join(CARD)) {
                Ok(Some(card)) => table_of(&card.name) == table,
                _ => foreign_in_stream(&self.disk, &folder)?.is_empty(),
            };
            if is_own {
                own.push(table);
            }
        }
        Ok(own)
    }

    fn folders(&self, dir: &str) -> Result<Vec<String>, Error> {
        let entries =
            self.disk.list(Path::new(dir))?.into_iter().filter(|entry| entry.kind != host::Kind::File);
        Ok(entries.filter_map(|entry| entry.name.into_string().ok()).collect())
    }

    pub(super) fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        if_there(self.disk.open_file(path))?.map(|file| file.read_all(FILE_BYTES_MAX)).transpose()
    }
}

/// A *stray* is a stream of the directory whose place that of the journal has taken. It may have records that the journal lacks.
impl StreamsDir {
    /// Frees the place of a stream. If it has a stray already, this is what an interrupted start has restored.
    pub(crate) fn make_stray(&self, table: &str) -> Result<(), Error> {
        if if_there(self.disk.stat(&of_stream(table, "")))?.is_none() {
            return Ok(());
        }
        if self.strays()?.iter().any(|stray| stray == table) {
            return self.delete_stream_folder(&of_stream(table, ""));
        }
        self.make_folder(STRAYS)?;
        self.move_stream((STREAMS, table), STRAYS, table)
    }

    pub(crate) fn strays(&self) -> Result<Vec<String>, Error> {
        if_there(self.disk.stat(Path::new(STRAYS)))?.map_or(Ok(Vec::new()), |_| self.own_folders(STRAYS))
    }

    /// Returns the card of a stray, its erasures and its log.
    pub(crate) fn stray<T: DeserializeOwned>(&self, table: &str) -> Result<(Card, Vec<T>, Home), Error> {
        let folder = Path::new(STRAYS).join(table);
        let card = self.card_at(&folder.join(CARD)).map_err(|no| Error::Disk(no.why))?;
        let card = card.ok_or_else(|| Error::Disk(format!("it has no {CARD}")))?;
        Ok((
            card,
            self.read_erasures(&folder.join(ERASURES))?.unwrap_or_default(),
            self.home_at(&folder.join(LOG), table),
        ))
    }

    pub(crate) fn remove_stray(&self, table: &str) -> Result<(), Error> {
        self.delete_stream_folder(&Path::new(STRAYS).join(table))?;
        Ok(self.disk.sync_dir(Path::new(STRAYS))?)
    }

    pub(crate) fn set_stray_aside(&self, table: &str) -> Result<PathBuf, Error> {
        self.set_aside_from(STRAYS, table)
    }
}

impl fmt::Debug for StreamsDir {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("StreamsDir").field(&self.root()).finish()
    }
}

pub(super) fn of_stream(table: &str, name: &str) -> PathBuf {
    [STREAMS, table, name].into_iter().filter(|part| !part.is_empty()).collect()
}

pub(super) fn json(value: &impl Serialize) -> io::Result<Vec<u8>> {
    serde_json::to_vec(value).map_err(io::Error::other)
}
