//! `Place`: the trait of a store's storage backend, such as a directory or a bucket. It is unrelated to a record's
//! place (its id and timeline).
//!
//! [`Copies`] and [`ReadBack`] are optional hooks through which a store reads chunk files without its backend.

use std::ops::Range;
use std::time::SystemTime;
use std::{fmt, io};

use bytes::Bytes;
use host::OwnNames;

use crate::error::Error;
use crate::manifest::Manifest;

/// A backend that is always empty and read-only. It stands in for a directory that does not exist.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EmptyPlace;

impl Place for EmptyPlace {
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

/// Local copies of sealed files, such as those of a data manager.
pub trait Copies: fmt::Debug + Send + Sync {
    /// Returns the content of a chunk's file, if a copy of at most `bytes_max` bytes exists. The caller verifies it
    /// against the manifest, and falls back to the store if it differs.
    fn find(&self, chunk: &Manifest, file: &str, bytes_max: u64) -> Option<Bytes>;
}

/// Reads newly written files back on behalf of the store, so that the verification also warms a cache.
pub trait ReadBack: fmt::Debug + Send + Sync {
    /// Reads an object of this length from the store, and returns its BLAKE3 digest in hexadecimal. After `None` or an
    /// unexpected digest, the caller reads the object itself.
    fn digest(&self, name: &str, bytes: u64) -> Option<String>;
}

/// The result of a conditional put (put-if-absent).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Created {
    /// It was written.
    Now,
    /// An object of this name already existed, and stays unchanged.
    Before,
}

/// The name of an object, and its modification time if the store reports one.
pub type Dated = (String, Option<SystemTime>);

/// A storage backend: a directory, an object store, or one of your own. The methods block the thread.
///
/// After a failed write the object may exist or not, but it is never incomplete.
#[doc(alias = "backend")]
pub trait Place: fmt::Debug + Send + Sync {
    /// Writes an object, and replaces any object of this name.
    ///
    /// # Errors
    /// [`Error::Store`].
    fn put(&self, name: &str, bytes: Bytes) -> Result<(), Error>;

    /// Like [`Place::put`], for an object that is streamed in pieces. The default implementation buffers all of them.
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
            let piece_error =
                |error| Error::Store { what: format!("write {name}: {error}"), is_transient: true };
            whole.extend_from_slice(&piece.map_err(piece_error)?);
        }
        self.put(name, whole.into())
    }

    /// A conditional put: writes an object unless one of this name exists. Of several concurrent writers exactly one
    /// succeeds, and the others do not replace its object.
    ///
    /// # Errors
    /// [`Error::Store`].
    fn put_new(&self, name: &str, bytes: Bytes) -> Result<Created, Error>;

    /// Reads an object; `None` if it does not exist.
    ///
    /// # Errors
    /// [`Error::Store`]; [`Error::Damaged`] when it is longer than `bytes_max`.
    fn get(&self, name: &str, bytes_max: u64) -> Result<Option<Bytes>, Error>;

    /// Like [`Place::get`] for each name, and in parallel where that is faster. The results may end after the first one that
    /// is no object.
    fn get_many(&self, names: &[String], bytes_max: u64) -> Vec<Result<Option<Bytes>, Error>> {
        let mut results = Vec::new();
        for name in names {
            results.push(self.get(name, bytes_max));
            if !matches!(results.last(), Some(Ok(Some(_)))) {
                break;
            }
        }
        results
    }

    /// Like [`Place::get`], but streams the object to `take` in pieces. Returns whether it exists.
    ///
    /// # Errors
    /// Those of [`Place::get`].
    fn get_pieces(&self, name: &str, bytes_max: u64, take: &mut dyn FnMut(&[u8])) -> Result<bool, Error> {
        Ok(self.get(name, bytes_max)?.inspect(|whole| take(whole)).is_some())
    }

    /// Reads a byte range of an object; `None` if the object does not exist.
    ///
    /// # Errors
    /// [`Error::Store`]; [`Error::Damaged`] when the object ends before the part does.
    fn get_part(&self, name: &str, part: Range<u64>) -> Result<Option<Bytes>, Error> {
        let Some(whole) = self.get(name, u64::MAX)? else { return Ok(None) };
        let bounds = usize::try_from(part.start).ok().zip(usize::try_from(part.end).ok());
        match bounds.filter(|(start, end)| start <= end && *end <= whole.len()) {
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
    /// [`Error::Store`], also if the backend does not support this.
    fn folders(&self, directory: &str) -> Result<Vec<String>, Error> {
        Err(Error::Store {
            what: format!("list {directory}: this store cannot list directories"),
            is_transient: false,
        })
    }

    /// Removes a directory with everything below it. It is no error if it does not exist.
    ///
    /// # Errors
    /// [`Error::Store`], also if the backend does not support this.
    fn remove_folder(&self, directory: &str) -> Result<(), Error> {
        Err(Error::Store {
            what: format!("remove {directory}: this store cannot remove directories"),
            is_transient: false,
        })
    }

    /// Removes the objects below a directory that match the patterns in `names`, and leaves all others.
    ///
    /// # Errors
    /// Those of [`Place::remove_folder`].
    fn remove_own(&self, directory: &str, names: OwnNames) -> Result<(), Error> {
        let join = |dir: &str, name: &str| format!("{dir}/{name}").trim_matches('/').to_owned();
        let directory = directory.trim_end_matches('/');
        let mut pending_dirs = vec![String::new()];
        while let Some(relative_dir) = pending_dirs.pop() {
            let dir = join(directory, &relative_dir);
            // A pattern may match a whole subtree, single files, or only something further down.
            if names.has_tree(&relative_dir) {
                self.remove_folder(&dir)?;
                continue;
            }
            for name in self.list(&dir, "")?.iter().filter(|name| names.has_file(&join(&relative_dir, name)))
            {
                self.remove(&join(&dir, name))?;
            }
            let folders = self.folders(&dir)?.into_iter().map(|name| join(&relative_dir, &name));
            pending_dirs.extend(folders.filter(|folder| names.has_dir(folder)));
        }
        Ok(())
    }
}
