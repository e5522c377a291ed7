//! `Place`: the operations that sealing needs of the storage below it.

use std::ops::Range;
use std::time::SystemTime;
use std::{fmt, io};

use bytes::Bytes;
use host::OwnNames;

use crate::error::Error;
use crate::manifest::Manifest;

/// A store that is always empty and cannot be written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Nowhere;

impl Place for Nowhere {
    fn put(&self, name: &str, _: Bytes) -> Result<(), Error> {
        Err(Error::Store {
            what: format!("write {name}: the store was opened read-only"),
            is_transient: false,
        })
    }

    fn put_new(&self, name: &str, bytes: Bytes) -> Result<Created, Error> {
        self.put(name, bytes).map(|()| Created::Now)
    }

    fn get(&self, _: &str, _: u64) -> Result<Option<Bytes>, Error> {
        Ok(None)
    }

    fn list(&self, _: &str, _: &str) -> Result<Vec<String>, Error> {
        Ok(Vec::new())
    }

    fn remove(&self, _: &str) -> Result<(), Error> {
        Ok(())
    }
}

/// Copies of sealed files that are closer than the store, such as those of a hold.
pub trait Copies: fmt::Debug + Send + Sync {
    /// Returns the content of a chunk's file, if a copy of at most `bytes_max` bytes exists. The caller
    /// compares it with the manifest, and reads a copy that differs from the store instead.
    fn find(&self, chunk: &Manifest, file: &str, bytes_max: u64) -> Option<Bytes>;
}

/// Reads new files back in the store's place, so that a cache can keep the bytes.
pub trait ReadBack: fmt::Debug + Send + Sync {
    /// Reads an object of this length from the store, and returns its BLAKE3 digest in hexadecimal. After `None` or an
    /// unexpected digest, the caller reads the object itself.
    fn digest(&self, name: &str, bytes: u64) -> Option<String>;
}

/// The result of writing an object that must not exist yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Created {
    /// It was written.
    Now,
    /// An object of this name already existed, and stays unchanged.
    Before,
}

/// The name of an object, and when it was written if the store knows it.
pub type Dated = (String, Option<SystemTime>);

/// Storage for objects: a directory, an object store, or one of your own. The methods block the thread until
/// they are done.
///
/// After a failed write the object may exist or not, but it is never incomplete.
pub trait Place: fmt::Debug + Send + Sync {
    /// Writes an object, and replaces any object of this name.
    ///
    /// # Errors
    /// [`Error::Store`].
    fn put(&self, name: &str, bytes: Bytes) -> Result<(), Error>;

    /// Like [`Place::put`], for an object that comes piece by piece. A place that can write it in the same way needs
    /// no memory for the whole.
    ///
    /// # Errors
    /// [`Error::Store`], also if a piece cannot be read.
    fn put_pieces(
        &self,
        name: &str,
        pieces: &mut dyn Iterator<Item = io::Result<Bytes>>,
    ) -> Result<(), Error> {
        let mut whole = Vec::new();
        for piece in pieces {
            let unread = |error| Error::Store { what: format!("write {name}: {error}"), is_transient: true };
            whole.extend_from_slice(&piece.map_err(unread)?);
        }
        self.put(name, whole.into())
    }

    /// Writes an object, unless one of this name exists. Of several writers exactly one succeeds, and nobody
    /// replaces its object.
    ///
    /// # Errors
    /// [`Error::Store`].
    fn put_new(&self, name: &str, bytes: Bytes) -> Result<Created, Error>;

    /// Reads an object; `None` if it does not exist.
    ///
    /// # Errors
    /// [`Error::Store`]; [`Error::Damaged`] when it is longer than `bytes_max`.
    fn get(&self, name: &str, bytes_max: u64) -> Result<Option<Bytes>, Error>;

    /// Like [`Place::get`], but hands the object over piece by piece. Returns whether it exists.
    ///
    /// # Errors
    /// Those of [`Place::get`].
    fn get_pieces(&self, name: &str, bytes_max: u64, take: &mut dyn FnMut(&[u8])) -> Result<bool, Error> {
        Ok(self.get(name, bytes_max)?.inspect(|whole| take(whole)).is_some())
    }

    /// Reads a part of an object; `None` if the object does not exist.
    ///
    /// # Errors
    /// [`Error::Store`]; [`Error::Damaged`] when the object ends before the part does.
    fn get_part(&self, name: &str, part: Range<u64>) -> Result<Option<Bytes>, Error> {
        let Some(whole) = self.get(name, u64::MAX)? else { return Ok(None) };
        let part = usize::try_from(part.start).ok().zip(usize::try_from(part.end).ok());
        match part.filter(|(start, end)| start <= end && *end <= whole.len()) {
            Some((start, end)) => Ok(Some(whole.slice(start..end))),
            None => Err(Error::damaged(name, "it is shorter than it was")),
        }
    }

    /// Lists the names in a directory that sort after `after`, in order and without subdirectories.
    ///
    /// # Errors
    /// [`Error::Store`].
    fn list(&self, directory: &str, after: &str) -> Result<Vec<String>, Error>;

    /// Lists the names in a directory in order, each with the time of its last write by the store's clock.
    /// The time is `None` if the store does not report it.
    ///
    /// # Errors
    /// [`Error::Store`].
    fn list_dated(&self, directory: &str) -> Result<Vec<Dated>, Error> {
        Ok(self.list(directory, "")?.into_iter().map(|name| (name, None)).collect())
    }

    /// Removes an object. It is no error if the object does not exist.
    ///
    /// # Errors
    /// [`Error::Store`].
    fn remove(&self, name: &str) -> Result<(), Error>;

    /// Lists the subdirectories of a directory, in order.
    ///
    /// # Errors
    /// [`Error::Store`], also if this kind of storage cannot.
    fn folders(&self, directory: &str) -> Result<Vec<String>, Error> {
        Err(Error::Store {
            what: format!("list {directory}: this store cannot list directories"),
            is_transient: false,
        })
    }

    /// Removes a directory with everything below it. It is no error if it does not exist.
    ///
    /// # Errors
    /// [`Error::Store`], also if this kind of storage cannot.
    fn remove_folder(&self, directory: &str) -> Result<(), Error> {
        Err(Error::Store {
            what: format!("remove {directory}: this store cannot remove directories"),
            is_transient: false,
        })
    }

    /// Removes the objects below a directory that have these names, and leaves all others.
    ///
    /// # Errors
    /// Those of [`Place::remove_folder`].
    fn remove_own(&self, directory: &str, names: OwnNames) -> Result<(), Error> {
        let join = |dir: &str, name: &str| format!("{dir}/{name}").trim_matches('/').to_owned();
        let directory = directory.trim_end_matches('/');
        let mut pending = vec![String::new()];
        while let Some(relative) = pending.pop() {
            let dir = join(directory, &relative);
            if names.has_tree(&relative) {
                self.remove_folder(&dir)?;
                continue;
            }
            for name in self.list(&dir, "")?.iter().filter(|name| names.has_file(&join(&relative, name))) {
                self.remove(&join(&dir, name))?;
            }
            let folders = self.folders(&dir)?.into_iter().map(|name| join(&relative, &name));
            pending.extend(folders.filter(|folder| names.has_dir(folder)));
        }
        Ok(())
    }
}
