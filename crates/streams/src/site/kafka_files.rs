//! The small files of the directory that only Kafka's clients need: marks, offsets, and the members of groups.
//!
//! Each has a checksum, and one that is damaged counts as missing. The logs can stand in for all of them.

use std::io;
use std::path::Path;

use chunk_store::checksum;
use host::if_there;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::Error;
use crate::site::dir::{MARKS, MEMBERS, OFFSETS, StreamsDir, json, of_stream};

impl StreamsDir {
    pub(crate) fn marks<T: DeserializeOwned>(&self, table: &str) -> Option<T> {
        serde_json::from_slice(&self.read_checked(&of_stream(table, MARKS)).ok()??).ok()
    }

    pub(crate) fn save_marks(&self, table: &str, marks: &impl Serialize) -> Result<(), Error> {
        self.touching(
            table,
            self.disk().publish_file(&of_stream(table, MARKS), &checksum::add(&json(marks)?)),
        )
    }

    pub(crate) fn offsets<T: DeserializeOwned>(
        &self,
        table: &str,
        consumer: &str,
    ) -> Result<Option<T>, Error> {
        let bytes = self.read_checked(&of_stream(table, OFFSETS).join(format!("{consumer}.json")))?;
        Ok(bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()))
    }

    /// `None` removes the file.
    pub(crate) fn save_offsets(
        &self,
        table: &str,
        consumer: &str,
        offsets: Option<&impl Serialize>,
    ) -> Result<(), Error> {
        let bytes = offsets.map(json).transpose()?;
        self.touching(table, self.put_checked(&of_stream(table, OFFSETS), consumer, bytes.as_deref()))
    }

    pub(crate) fn members(&self) -> Vec<Vec<u8>> {
        let entries = self.disk().list(Path::new(MEMBERS)).unwrap_or_default();
        let published = entries.iter().filter(|entry| !host::is_unpublished(&entry.name));
        published.filter_map(|entry| self.read_checked(&Path::new(MEMBERS).join(&entry.name)).ok()?).collect()
    }

    /// The bytes are a JSON object. `None` removes the file.
    pub(crate) fn save_members(&self, consumer: &str, members: Option<&[u8]>) -> Result<(), Error> {
        if members.is_some() && if_there(self.disk().stat(Path::new(MEMBERS)))?.is_none() {
            self.make_folder(MEMBERS)?;
        }
        self.touching("", self.put_checked(Path::new(MEMBERS), consumer, members))
    }

    fn read_checked(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        Ok(self.read(path)?.and_then(|bytes| Some(checksum::strip("", &bytes).ok()?.to_vec())))
    }

    fn put_checked(&self, folder: &Path, consumer: &str, bytes: Option<&[u8]>) -> io::Result<()> {
        let (disk, path) = (self.disk(), folder.join(format!("{consumer}.json")));
        let Some(bytes) = bytes else {
            return if_there(disk.remove_file(&path))?.map_or(Ok(()), |()| disk.sync_dir(folder));
        };
        if if_there(disk.stat(folder))?.is_none() {
            disk.create_dir_all(folder)?;
        }
        disk.publish_file(&path, &checksum::add(bytes))
    }
}
