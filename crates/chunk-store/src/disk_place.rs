//! `DiskPlace`: the storage backend ([`Place`]) for a store in a local directory. Each object is a file, which is
//! written to a temporary name, synced, and renamed. `host` calls that *publishing* the file.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Mutex;

use bytes::Bytes;
use host::{Disk, File, Kind, OwnNames, if_exists, is_unpublished, locked};

use crate::error::Error;
use crate::place::{Created, Dated, Place};

/// The size of the pieces of a streamed read. It fits into a CPU cache.
const PIECE_BYTES: usize = 256 << 10;

/// A directory on a real or simulated disk.
#[derive(Debug)]
pub(crate) struct DiskPlace {
    /// The directory that was opened. All writes go here.
    disk: Disk,
    /// The directory that is at the path now, for reads. It differs if a disk was mounted there after the store was
    /// opened.
    /// The lock is only held to check and clone it.
    disk_to_read: Mutex<Disk>,
}

impl DiskPlace {
    pub(crate) fn new(disk: Disk) -> DiskPlace {
        DiskPlace { disk_to_read: Mutex::new(disk.clone()), disk }
    }

    /// Returns the directory to read from. If another directory has taken its path, that one is opened.
    fn disk_to_read(&self) -> Disk {
        let mut disk_to_read = locked(&self.disk_to_read);
        if matches!(disk_to_read.is_in_place(), Ok(false))
            && let Ok(replacement) = Disk::open_existing(disk_to_read.root())
        {
            *disk_to_read = replacement;
        }
        disk_to_read.clone()
    }

    /// Returns the directory to write to. Fails if another directory has taken its path, because the caller may have
    /// based the write on what it read from the original.
    fn disk_to_write(&self) -> io::Result<&Disk> {
        if matches!(self.disk.is_in_place(), Ok(false)) {
            let root = self.disk.root().display();
            let what = format!(
                "{root} is no longer the directory that was opened: was it moved, or was a disk mounted over it?"
            );
            return Err(io::Error::other(what));
        }
        Ok(&self.disk)
    }

    /// Creates an object's parent directory, and returns the disk to write to.
    fn create_parent_dir(&self, object: &Path) -> io::Result<&Disk> {
        self.disk_to_write()?.create_dir_all(object.parent().unwrap_or(Path::new("")))?;
        Ok(&self.disk)
    }

    /// Opens an object, and returns it with its length. Returns `None` if it is missing, and fails if it is longer
    /// than `bytes_max`.
    fn open(&self, name: &str, bytes_max: u64) -> Result<Option<(File, u64)>, Error> {
        let opened = if_exists(self.disk_to_read().open_file(Path::new(name)));
        let Some(file) = opened.map_err(|error| store_error(&error))? else { return Ok(None) };
        match file.len().map_err(|error| store_error(&error))? {
            len if len <= bytes_max => Ok(Some((file, len))),
            len => Err(Error::damaged(name, format!("{len} bytes exceed the limit of {bytes_max}"))),
        }
    }

    /// Syncs the directory of an object that another writer has created. Its name may not be durable yet, and the next
    /// write must not depend on a name that a power failure can undo.
    fn sync_existing(&self, name: &str) -> Result<Created, Error> {
        let directory = Path::new(name).parent().unwrap_or(Path::new(""));
        self.disk.sync_dir(directory).map_err(|error| store_error(&error))?;
        Ok(Created::Before)
    }
}

impl Place for DiskPlace {
    fn put(&self, name: &str, bytes: Bytes) -> Result<(), Error> {
        let path = Path::new(name);
        // Fleet workers overwrite files that are named after them, so a name that differs only in case must not match.
        self.disk.ensure_exact_name(path).map_err(|error| store_error(&error))?;
        self.create_parent_dir(path)
            .and_then(|disk| disk.publish_file(path, &bytes))
            .map_err(|error| store_error(&error))
    }

    fn put_pieces(
        &self,
        name: &str,
        pieces: &mut dyn Iterator<Item = io::Result<Bytes>>,
    ) -> Result<(), Error> {
        let write = |file: &File| {
            let mut offset = 0;
            for piece in pieces {
                let piece = piece?;
                file.write_all_at(&piece, offset)?;
                offset += piece.len() as u64;
            }
            Ok(())
        };
        let path = Path::new(name);
        self.create_parent_dir(path)
            .and_then(|disk| disk.publish_written(path, write))
            .map_err(|error| store_error(&error))
    }

    fn put_new(&self, name: &str, bytes: Bytes) -> Result<Created, Error> {
        let path = Path::new(name);
        // This check only saves writing the file. The atomic check is in `publish_new`.
        if self.disk_to_write().and_then(|disk| disk.stat(path)).is_ok() {
            return self.sync_existing(name);
        }
        match self.create_parent_dir(path).and_then(|disk| disk.publish_new(path, &bytes)) {
            Ok(()) => Ok(Created::Now),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => self.sync_existing(name),
            Err(error) => Err(store_error(&error)),
        }
    }

    fn get(&self, name: &str, bytes_max: u64) -> Result<Option<Bytes>, Error> {
        self.open(name, bytes_max)?.map(|(file, len)| read_range(&file, 0..len)).transpose()
    }

    fn get_pieces(&self, name: &str, bytes_max: u64, take: &mut dyn FnMut(&[u8])) -> Result<bool, Error> {
        let Some((file, len)) = self.open(name, bytes_max)? else { return Ok(false) };
        for start in (0..len).step_by(PIECE_BYTES) {
            take(&read_range(&file, start..len.min(start + PIECE_BYTES as u64))?);
        }
        Ok(true)
    }

    fn get_part(&self, name: &str, part: Range<u64>) -> Result<Option<Bytes>, Error> {
        match self.open(name, u64::MAX)? {
            Some((_, len)) if len < part.end => Err(Error::damaged(name, "it is shorter than it was")),
            opened => opened.map(|(file, _)| read_range(&file, part)).transpose(),
        }
    }

    fn list(&self, directory: &str, after: &str) -> Result<Vec<String>, Error> {
        let entries =
            if_exists(self.disk_to_read().list(Path::new(directory))).map_err(|error| store_error(&error))?;
        let files = entries
            .unwrap_or_default()
            .into_iter()
            .filter(|entry| entry.kind == Kind::File && !is_unpublished(&entry.name));
        let names = files.filter_map(|entry| entry.name.into_string().ok());
        Ok(names.filter(|name| name.as_str() > after).collect())
    }

    fn list_dated(&self, directory: &str) -> Result<Vec<Dated>, Error> {
        let disk_to_read = self.disk_to_read();
        let dated = |name: String| {
            let stat = disk_to_read.stat(&Path::new(directory).join(&name));
            (name, stat.ok().and_then(|stat| stat.modified))
        };
        Ok(self.list(directory, "")?.into_iter().map(dated).collect())
    }

    fn remove(&self, name: &str) -> Result<(), Error> {
        let removed = self.disk_to_write().and_then(|disk| disk.remove_file(Path::new(name)));
        if_exists(removed).map(drop).map_err(|error| store_error(&error))
    }

    fn folders(&self, directory: &str) -> Result<Vec<String>, Error> {
        let entries =
            if_exists(self.disk_to_read().list(Path::new(directory))).map_err(|error| store_error(&error))?;
        let folders = entries.unwrap_or_default().into_iter().filter(|entry| entry.kind == Kind::Dir);
        Ok(folders.filter_map(|entry| entry.name.into_string().ok()).collect())
    }

    fn remove_folder(&self, directory: &str) -> Result<(), Error> {
        self.remove_own(directory, OwnNames(&["**"]))
    }

    fn remove_own(&self, directory: &str, names: OwnNames) -> Result<(), Error> {
        let directory = Path::new(directory);
        let removed = self.disk_to_write().and_then(|disk| {
            // If foreign files keep the directory alive, the deletions inside it must be made durable.
            if !disk.remove_own(directory, names)? && !disk.try_sync_all()? {
                disk.sync_tree(directory)?;
            }
            // A power failure must not bring the directory back after its name was reused.
            if_exists(disk.sync_dir(directory.parent().unwrap_or(Path::new(""))))
        });
        removed.map(drop).map_err(|error| store_error(&error))
    }
}

fn read_range(file: &File, part: Range<u64>) -> Result<Bytes, Error> {
    let mut bytes = vec![0; usize::try_from(part.end.saturating_sub(part.start)).unwrap_or(usize::MAX)];
    file.read_exact_at(&mut bytes, part.start).map_err(|error| store_error(&error))?;
    Ok(bytes.into())
}

fn store_error(error: &io::Error) -> Error {
    let is_transient = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
    Error::Store { what: error.to_string(), is_transient }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_takes_its_place_is_read_and_not_written() {
        let dir = tempfile::tempdir().unwrap();
        let home = Disk::open(dir.path()).unwrap();
        let store = Path::new("store");
        let away = Path::new("away");
        let place = DiskPlace::new(Disk::open(&dir.path().join(store)).unwrap());
        place.put("a", "old".into()).unwrap();
        home.rename(store, away).unwrap();
        assert_eq!(place.get("a", 9).unwrap().unwrap(), "old", "nothing is in its place");
        home.create_dir(store).unwrap();
        home.create_file(&store.join("b")).unwrap().write_all_at(b"new", 0).unwrap();
        assert_eq!(place.get("b", 9).unwrap().unwrap(), "new");
        assert_eq!(place.list("", "").unwrap(), ["b"]);
        let error = place.put_new("c", "lost".into()).unwrap_err();
        assert!(error.to_string().contains("no longer the directory"), "{error}");
        home.remove_tree(store).unwrap();
        home.rename(away, store).unwrap();
        place.put("c", "kept".into()).unwrap();
        assert_eq!(place.list("", "").unwrap().len(), 2);
    }

    #[test]
    fn files_that_crashes_have_left_are_not_taken_for_the_object() {
        let dir = tempfile::tempdir().unwrap();
        let disk = Disk::open(dir.path()).unwrap();
        // All temporary names that a disk tries.
        for number in 0..1024 {
            disk.create_file(Path::new(&format!(".unpublished-{number}"))).unwrap();
        }
        let error = DiskPlace::new(disk).put_new("a", "new".into()).unwrap_err();
        assert!(error.to_string().contains("too many unpublished temporary files"), "{error}");
    }
}
