//! `Image`: the state of the data directory as recorded in the journal, and the edits that change it. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::metadata::dir::ChangeScope;

/// The key of the data directory's root folder in an [`Image`], the directory's replicated state.
pub(crate) const ROOT_FOLDER: &str = "";

/// A bucket transfer below this size is dominated by latency, so such transfers run with a higher concurrency.
pub(crate) const SMALL_TRANSFER_BYTES: u64 = 2 << 20;

/// The replicated folders by path: `streams/<table>`, `removed/<table>` or [`ROOT_FOLDER`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Image(pub(super) BTreeMap<String, FolderImage>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FolderImage {
    /// The full contents of the small files (all but the log's data files and `tail`), by relative path.
    pub(crate) files: BTreeMap<String, HexBytes>,
    pub(crate) log: Option<LogImage>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogImage {
    /// The id after the log's last record.
    pub(crate) next: u64,
    pub(crate) tail: HexBytes,
    /// The data files by number.
    pub(crate) files: BTreeMap<u64, DataFile>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DataFile {
    /// The data file's path, relative to the log's directory.
    pub(crate) path: String,
    /// The first bytes of the file, which identify it uniquely.
    pub(crate) head: HexBytes,
    /// The length on disk, including preallocated space.
    pub(crate) len: u64,
    /// The CRC of the last [`EDGE_BYTES`] replicated bytes. A local file that has the same bytes there is taken to
    /// continue the replicated one.
    pub(crate) edge: u32,
    /// Where the bucket stores the file's replicated bytes, as contiguous ranges from file offset 0.
    pub(crate) extents: Vec<Extent>,
}

pub(crate) const EDGE_BYTES: u64 = 4 << 10;

/// A byte range of a data file, and its location in the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Extent {
    #[serde(rename = "in")]
    pub(crate) source: ObjectId,
    /// The offset of this byte range in the bucket object `source`.
    pub(crate) at: u64,
    /// The length of this byte range in the data file, before compression.
    pub(crate) len: u64,
    /// The CRC of the uncompressed bytes.
    pub(crate) crc: u32,
    /// The compressed length of this byte range in its bucket object. `None` if it is stored uncompressed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) packed: Option<u64>,
    /// Whether the bucket object that holds this byte range may also contain bytes of other data files. A checkpoint
    /// rewrites such ranges, so that their objects can be deleted.
    pub(crate) shared: bool,
}

/// An extent (a replicated byte range of a log's data file) with its offset in that file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlacedExtent {
    pub(crate) file_offset: u64,
    pub(crate) extent: Extent,
}

/// The position of an entry in the journal. Positions are ordered by claim first, like an epoch and a sequence number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct JournalPosition {
    /// The number of the ownership claim under which the journal entry was written.
    pub(crate) claim: u64,
    /// The number of the journal entry, which starts at 1 in each ownership claim.
    pub(crate) number: u64,
}

/// Identifies a bucket object that contains bytes of log data files: a journal entry, or a separate part object that
/// was uploaded for one. Stored as `[claim, number, part]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "[u64; 3]", into = "[u64; 3]")]
pub(crate) struct ObjectId {
    pub(crate) position: JournalPosition,
    pub(crate) part: u64,
}

/// Bytes that are serialized as a hexadecimal string.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HexBytes(pub(super) Vec<u8>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Edit {
    /// Deletes a folder.
    Drop { folder: String },
    /// Replaces a folder's small files, such as metadata and consumer positions. `None` deletes a file.
    Files { folder: String, files: BTreeMap<String, Option<HexBytes>> },
    /// Deletes the log data files in `gone`. Then appends the extents (uploaded byte ranges) in `grown` to their files,
    /// creating files as needed.
    Log { folder: String, next: u64, tail: HexBytes, gone: Vec<u64>, grown: BTreeMap<u64, DataFile> },
}

/// Returns whether a replicated folder is the data directory's root, or else the table that it belongs to.
pub(crate) fn scope_of_folder(folder: &str) -> ChangeScope<'_> {
    match folder.split_once('/') {
        Some((_, table)) => ChangeScope::Table(table),
        None => ChangeScope::Root,
    }
}

impl JournalPosition {
    /// The position before all entries.
    pub(crate) const ZERO: JournalPosition = JournalPosition { claim: 0, number: 0 };

    /// Returns the position of the same claim's next entry.
    pub(crate) fn next(self) -> JournalPosition {
        JournalPosition { claim: self.claim, number: self.number + 1 }
    }
}

impl ObjectId {
    /// The part number of an `ObjectId` that refers to a journal entry itself, rather than to a separate part object.
    pub(crate) const ENTRY_PART: u64 = 0;
}

impl From<[u64; 3]> for ObjectId {
    fn from([claim, number, part]: [u64; 3]) -> ObjectId {
        ObjectId { position: JournalPosition { claim, number }, part }
    }
}

impl From<ObjectId> for [u64; 3] {
    fn from(id: ObjectId) -> [u64; 3] {
        [id.position.claim, id.position.number, id.part]
    }
}

impl Image {
    pub(crate) fn apply(&mut self, edit: Edit) {
        match edit {
            Edit::Drop { folder } => {
                self.0.remove(&folder);
            }
            Edit::Files { folder, files } => {
                let existing = &mut self.0.entry(folder).or_default().files;
                for (name, content) in files {
                    match content {
                        Some(content) => existing.insert(name, content),
                        None => existing.remove(&name),
                    };
                }
            }
            Edit::Log { folder, next, tail, gone, grown } => {
                let log = self.0.entry(folder).or_default().log.get_or_insert_default();
                log.next = next;
                log.tail = tail;
                for number in gone {
                    log.files.remove(&number);
                }
                for (number, file) in grown {
                    let mut extents =
                        log.files.remove(&number).map(|existing| existing.extents).unwrap_or_default();
                    extents.extend(file.extents);
                    log.files.insert(number, DataFile { extents, ..file });
                }
            }
        }
    }

    /// Returns the edit that makes a folder's replicated small files (metadata, consumer positions) equal to `current`,
    /// or `None` if they are equal already.
    pub(crate) fn diff_small_files(&self, folder: &str, current: BTreeMap<String, HexBytes>) -> Option<Edit> {
        let no_files = BTreeMap::new();
        let replicated = self.0.get(folder).map_or(&no_files, |folder| &folder.files);
        let mut files = BTreeMap::new();
        for name in replicated.keys() {
            if !current.contains_key(name) {
                files.insert(name.clone(), None);
            }
        }
        for (name, content) in current {
            if replicated.get(&name) != Some(&content) {
                files.insert(name, Some(content));
            }
        }
        (!files.is_empty()).then(|| Edit::Files { folder: folder.to_owned(), files })
    }

    pub(crate) fn log(&self, folder: &str) -> Option<&LogImage> {
        self.0.get(folder)?.log.as_ref()
    }

    /// Returns each data file with its folder and its number.
    pub(crate) fn data_files(&self) -> impl Iterator<Item = (&str, u64, &DataFile)> {
        let logs = self.0.iter().filter_map(|(name, folder)| Some((name.as_str(), folder.log.as_ref()?)));
        logs.flat_map(|(name, log)| log.files.iter().map(move |(number, file)| (name, *number, file)))
    }

    /// Returns the bucket objects that hold bytes of any replicated data file.
    pub(crate) fn referenced_objects(&self) -> BTreeSet<ObjectId> {
        self.data_files().flat_map(|(.., file)| &file.extents).map(|extent| extent.source).collect()
    }

    /// Replaces the leading extents (uploaded byte ranges) `old` of a data file by `new`, into which a checkpoint has
    /// compacted them. Does nothing if the file has been deleted or replaced meanwhile.
    pub(crate) fn replace_extents(&mut self, folder: &str, number: u64, old: &[Extent], new: &[Extent]) {
        if let Some(folder) = self.0.get_mut(folder)
            && let Some(log) = &mut folder.log
            && let Some(file) = log.files.get_mut(&number)
            && file.extents.starts_with(old)
        {
            file.extents.splice(..old.len(), new.iter().copied());
        }
    }
}

impl Extent {
    /// Returns the byte range that this piece of a data file occupies in its bucket object.
    pub(crate) fn range_in_object(self) -> Range<u64> {
        self.at..self.at.saturating_add(self.packed.unwrap_or(self.len))
    }
}

impl LogImage {
    /// Returns whether a restore may leave a data file in the bucket, to be fetched on demand.
    ///
    /// It may not if opening the log reads the file, which holds for the last file and for each one before a gap in the
    /// file numbers. A file is also always restored if some of its bytes are in a bucket object shared with other
    /// files.
    pub(crate) fn can_fetch_lazily(&self, number: u64, file: &DataFile) -> bool {
        self.files.contains_key(&(number + 1)) && !file.extents.iter().any(|extent| extent.shared)
    }
}

impl DataFile {
    /// Returns how many bytes of the file are replicated.
    pub(crate) fn replicated_len(&self) -> u64 {
        self.extents.iter().map(|extent| extent.len).sum()
    }

    pub(crate) fn placed_extents(&self) -> impl Iterator<Item = PlacedExtent> {
        let mut next_offset = 0;
        self.extents.iter().map(move |&extent| {
            let file_offset = next_offset;
            next_offset += extent.len;
            PlacedExtent { file_offset, extent }
        })
    }

    /// Returns how many of the file's leading extents (uploaded byte ranges) a checkpoint leaves as they are. Its
    /// compaction is size-tiered: it merges the extents in objects shared with other files, and each preceding extent
    /// that is at most twice as long as the merged result. So a slow stream has few objects, and each byte is rewritten
    /// only a few times.
    pub(crate) fn extents_to_keep(&self) -> usize {
        let Some(mut kept) = self.extents.iter().position(|extent| extent.shared) else {
            return self.extents.len();
        };
        let mut merged_len: u64 = self.extents.iter().skip(kept).map(|extent| extent.len).sum();
        for extent in self.extents.iter().take(kept).rev() {
            if extent.len > 2 * merged_len {
                break;
            }
            kept -= 1;
            merged_len += extent.len;
        }
        kept
    }
}

impl Serialize for HexBytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&hex::encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for HexBytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<HexBytes, D::Error> {
        hex::decode(String::deserialize(deserializer)?).map(HexBytes).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_id_is_stored_as_an_array() {
        let id = ObjectId { position: JournalPosition { claim: 1, number: 2 }, part: 3 };
        assert_eq!(serde_json::to_string(&id).unwrap(), "[1,2,3]");
        assert_eq!(serde_json::from_str::<ObjectId>("[1,2,3]").unwrap(), id);
    }

    #[test]
    fn a_file_that_grows_slowly_has_few_extents_and_its_bytes_are_copied_a_few_times() {
        let extent = |len, shared| Extent {
            source: ObjectId::from([1, 1, 1]),
            at: 8,
            len,
            crc: 0,
            packed: None,
            shared,
        };
        let mut file =
            DataFile { path: String::new(), head: HexBytes::default(), len: 0, edge: 0, extents: Vec::new() };
        let mut copied = 0;
        for _ in 0..4096 {
            file.extents.push(extent(1, true));
            let merged_len: u64 = file.extents.drain(file.extents_to_keep()..).map(|extent| extent.len).sum();
            file.extents.push(extent(merged_len, false));
            copied += merged_len;
            assert!(file.extents.len() <= 12);
        }
        assert_eq!((file.replicated_len(), file.extents_to_keep()), (4096, file.extents.len()));
        assert!(copied < 12 * 4096, "{copied}");
    }
}
