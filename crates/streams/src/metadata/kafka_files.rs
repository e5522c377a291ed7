//! The small files that only the Kafka listener needs: offset indexes, committed offsets, and group membership.
//!
//! Each file has a checksum, and a damaged file is treated as missing. The logs provide a fallback for all of them.

use std::io;
use std::path::Path;

use chunk_store::checksum;
use host::if_there;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::Error;
use crate::metadata::dir::{
    ChangeScope, MEMBERS, OFFSET_INDEX_FILE, OFFSETS, StreamsDir, stream_path, to_json,
};

impl StreamsDir {
    pub(crate) fn offset_index<T: DeserializeOwned>(&self, table: &str) -> Option<T> {
        serde_json::from_slice(&self.read_checked(&stream_path(table, OFFSET_INDEX_FILE)).ok()??).ok()
    }

    pub(crate) fn save_offset_index(&self, table: &str, index: &impl Serialize) -> Result<(), Error> {
        let result = self
            .disk()
            .publish_file(&stream_path(table, OFFSET_INDEX_FILE), &checksum::add(&to_json(index)?));
        self.mark_dirty_after(ChangeScope::Table(table), result)
    }

    pub(crate) fn offsets<T: DeserializeOwned>(
        &self,
        table: &str,
        consumer: &str,
    ) -> Result<Option<T>, Error> {
        let bytes = self.read_checked(&stream_path(table, OFFSETS).join(format!("{consumer}.json")))?;
        Ok(bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()))
    }

    /// Saves a group's partition offsets. `None` deletes the file.
    pub(crate) fn save_offsets(
        &self,
        table: &str,
        consumer: &str,
        offsets: Option<&impl Serialize>,
    ) -> Result<(), Error> {
        let bytes = offsets.map(to_json).transpose()?;
        let result = self.put_checked(&stream_path(table, OFFSETS), consumer, bytes.as_deref());
        self.mark_dirty_after(ChangeScope::Table(table), result)
    }

    pub(crate) fn members(&self) -> Vec<Vec<u8>> {
        let entries = self.disk().list(Path::new(MEMBERS)).unwrap_or_default();
        let published = entries.iter().filter(|entry| !host::is_unpublished(&entry.name));
        published.filter_map(|entry| self.read_checked(&Path::new(MEMBERS).join(&entry.name)).ok()?).collect()
    }

    /// Saves a group's membership state, which must be a JSON object. `None` deletes the file.
    pub(crate) fn save_members(&self, consumer: &str, members: Option<&[u8]>) -> Result<(), Error> {
        if members.is_some() && if_there(self.disk().stat(Path::new(MEMBERS)))?.is_none() {
            self.create_private_folder(MEMBERS)?;
        }
        self.mark_dirty_after(ChangeScope::Root, self.put_checked(Path::new(MEMBERS), consumer, members))
    }

    fn read_checked(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        let Some(bytes) = self.read(path)? else { return Ok(None) };
        Ok(checksum::strip("", &bytes).ok().map(|payload| payload.to_vec()))
    }

    fn put_checked(&self, folder: &Path, consumer: &str, bytes: Option<&[u8]>) -> io::Result<()> {
        let disk = self.disk();
        let path = folder.join(format!("{consumer}.json"));
        let Some(bytes) = bytes else {
            if if_there(disk.remove_file(&path))?.is_some() {
                disk.sync_dir(folder)?;
            }
            return Ok(());
        };
        if if_there(disk.stat(folder))?.is_none() {
            disk.create_dir_all(folder)?;
        }
        disk.publish_file(&path, &checksum::add(bytes))
    }
}
