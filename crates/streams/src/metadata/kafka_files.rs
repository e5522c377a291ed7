//! The small files that only the Kafka listener needs: offset indexes, committed offsets, and group membership.
//!
//! Each file has a checksum, and a damaged file is treated as missing. An index is then rebuilt, and a group
//! continues at the position of its consumer, which is never ahead of its offsets.

use std::io;
use std::path::Path;

use chunk_store::checksum;
use host::if_exists;
use rtrans::Place;
use serde::Serialize;
use serde::de::DeserializeOwned;
use versioned::Format;

use crate::error::Error;
use crate::log::group_name::is_group_consumer;
use crate::log::group_offsets::StoredOffsets;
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

    /// Returns the consumer names of the groups that have an offsets file.
    pub(crate) fn consumers_with_offsets(&self, table: &str) -> Result<Vec<String>, Error> {
        Ok(self.consumers_in(&stream_path(table, OFFSETS))?)
    }

    pub(crate) fn offsets(&self, table: &str, consumer: &str) -> Result<Option<StoredOffsets>, Error> {
        let path = stream_path(table, OFFSETS).join(format!("{consumer}.json"));
        self.disk().ensure_exact_name(&path)?;
        // Its keys tell the first two versions apart.
        self.read_intact(Format::new("group offsets file", 2), &path)
    }

    /// Saves a group's partition offsets. `None` deletes the file.
    pub(crate) fn save_offsets(
        &self,
        table: &str,
        consumer: &str,
        offsets: Option<&StoredOffsets>,
    ) -> Result<(), Error> {
        let bytes = offsets.map(to_json).transpose()?;
        let result = self.put_checked(&stream_path(table, OFFSETS), consumer, bytes.as_deref());
        self.mark_dirty_after(ChangeScope::Table(table), result)
    }

    /// Copies a group's offsets file, of any version, into a backup. Returns the last record that the log had when the
    /// file was written.
    pub(crate) fn copy_offsets(
        &self,
        to: &StreamsDir,
        table: &str,
        consumer: &str,
    ) -> Result<Option<Place>, Error> {
        let folder = stream_path(table, OFFSETS);
        let bytes = self.read_checked(&folder.join(format!("{consumer}.json")))?;
        to.put_checked(&folder, consumer, bytes.as_deref())?;
        Ok(to.offsets(table, consumer)?.and_then(|stored| stored.as_of()))
    }

    pub(crate) fn members(&self) -> Vec<Vec<u8>> {
        let entries = self.disk().list(Path::new(MEMBERS)).unwrap_or_default();
        let published = entries.iter().filter(|entry| !host::is_unpublished(&entry.name));
        published.filter_map(|entry| self.read_checked(&Path::new(MEMBERS).join(&entry.name)).ok()?).collect()
    }

    /// Saves a group's membership state, which must be a JSON object. `None` deletes the file.
    pub(crate) fn save_members(&self, consumer: &str, members: Option<&[u8]>) -> Result<(), Error> {
        if members.is_some() && if_exists(self.disk().stat(Path::new(MEMBERS)))?.is_none() {
            self.create_private_folder(MEMBERS)?;
        }
        self.mark_dirty_after(ChangeScope::Root, self.put_checked(Path::new(MEMBERS), consumer, members))
    }

    /// Copies the membership state of all groups into a backup.
    pub(crate) fn copy_members(&self, to: &StreamsDir) -> Result<(), Error> {
        for consumer in self.consumers_in(Path::new(MEMBERS))? {
            let members = self.read_checked(&Path::new(MEMBERS).join(format!("{consumer}.json")))?;
            match to.save_members(&consumer, members.as_deref()) {
                // The group's members join again.
                Err(error) if error.is_name_collision() => {
                    tracing::warn!(%error, "skipped the members of a group");
                }
                saved => saved?,
            }
        }
        Ok(())
    }

    fn consumers_in(&self, folder: &Path) -> io::Result<Vec<String>> {
        let entries = if_exists(self.disk().list(folder))?.unwrap_or_default();
        let names = entries.iter().filter_map(|entry| entry.name.to_str()?.strip_suffix(".json"));
        Ok(names.filter(|name| is_group_consumer(name)).map(str::to_owned).collect())
    }

    fn read_checked(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        self.disk().ensure_exact_name(path)?;
        let Some(bytes) = self.read(path)? else { return Ok(None) };
        Ok(checksum::strip(&bytes).ok().map(|payload| payload.to_vec()))
    }

    fn put_checked(&self, folder: &Path, consumer: &str, bytes: Option<&[u8]>) -> io::Result<()> {
        let disk = self.disk();
        let path = folder.join(format!("{consumer}.json"));
        disk.ensure_exact_name(&path)?;
        let Some(bytes) = bytes else {
            if if_exists(disk.remove_file(&path))?.is_some() {
                disk.sync_dir(folder)?;
            }
            return Ok(());
        };
        if if_exists(disk.stat(folder))?.is_none() {
            disk.create_dir_all(folder)?;
        }
        disk.publish_file(&path, &checksum::add(bytes))
    }
}
