//! `FolderPlace`: a storage backend ([`Place`]) that is a subfolder of another one. It only prefixes each name, and
//! lets thousands of stores share one client or directory handle.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::error::Error;
use crate::place::{Created, Dated, Place};

#[derive(Debug)]
pub(crate) struct FolderPlace {
    pub(crate) parent: Arc<dyn Place>,
    /// The folder's path, without a leading or trailing slash.
    pub(crate) folder: String,
}

impl FolderPlace {
    /// Returns the name of an object or directory in the parent backend.
    fn full_name(&self, name: &str) -> String {
        if name.is_empty() { self.folder.clone() } else { format!("{}/{name}", self.folder) }
    }
}

impl Place for FolderPlace {
    fn put(&self, name: &str, bytes: Bytes) -> Result<(), Error> {
        self.parent.put(&self.full_name(name), bytes)
    }

    fn put_pieces(
        &self,
        name: &str,
        pieces: &mut dyn Iterator<Item = io::Result<Bytes>>,
    ) -> Result<(), Error> {
        self.parent.put_pieces(&self.full_name(name), pieces)
    }

    fn put_new(&self, name: &str, bytes: Bytes) -> Result<Created, Error> {
        self.parent.put_new(&self.full_name(name), bytes)
    }

    fn get(&self, name: &str, bytes_max: u64) -> Result<Option<Bytes>, Error> {
        self.parent.get(&self.full_name(name), bytes_max)
    }

    fn get_many(&self, names: &[String], bytes_max: u64) -> Vec<Result<Option<Bytes>, Error>> {
        let names: Vec<_> = names.iter().map(|name| self.full_name(name)).collect();
        self.parent.get_many(&names, bytes_max)
    }

    fn get_pieces(&self, name: &str, bytes_max: u64, take: &mut dyn FnMut(&[u8])) -> Result<bool, Error> {
        self.parent.get_pieces(&self.full_name(name), bytes_max, take)
    }

    fn get_part(&self, name: &str, part: Range<u64>) -> Result<Option<Bytes>, Error> {
        self.parent.get_part(&self.full_name(name), part)
    }

    fn list(&self, directory: &str, after: &str) -> Result<Vec<String>, Error> {
        self.parent.list(&self.full_name(directory), after)
    }

    fn list_dated(&self, directory: &str) -> Result<Vec<Dated>, Error> {
        self.parent.list_dated(&self.full_name(directory))
    }

    fn remove(&self, name: &str) -> Result<(), Error> {
        self.parent.remove(&self.full_name(name))
    }

    fn folders(&self, directory: &str) -> Result<Vec<String>, Error> {
        self.parent.folders(&self.full_name(directory))
    }

    fn remove_own(&self, directory: &str, names: host::OwnNames) -> Result<(), Error> {
        self.parent.remove_own(&self.full_name(directory), names)
    }

    fn remove_folder(&self, directory: &str) -> Result<(), Error> {
        self.parent.remove_folder(&self.full_name(directory))
    }
}
