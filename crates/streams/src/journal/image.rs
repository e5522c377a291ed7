//! `Image`: the state of the data directory as recorded in the journal, and the edits that change it. Pure.

use std::collections::BTreeMap;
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
    /// In an edit, the file offset of the first new extent. It places the extents if earlier edits are lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) grows_at: Option<u64>,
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
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) state: ExtentState,
}

/// What is known about the copy of an extent in the bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ExtentState {
    #[default]
    Intact,
    /// Its object is missing or damaged. The extent keeps its location, because somebody may put the object back.
    Lost,
    /// An operator has accepted its loss, so its bytes are zeros.
    GivenUp,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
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
                    let mut extents = log.files.remove(&number).map_or_default(|existing| existing.extents);
                    extents.extend(file.extents);
                    log.files.insert(number, DataFile { extents, grows_at: None, ..file });
                }
            }
        }
    }

    /// Prepares the image for an edit that follows lost edits, so that its extents get their true offsets. Bytes that
    /// are unknown become a lost extent of the object `missing`.
    pub(crate) fn align_with(&mut self, edit: &Edit, missing: ObjectId) {
        let Edit::Log { folder, gone, grown, .. } = edit else { return };
        let log = self.0.entry(folder.clone()).or_default().log.get_or_insert_default();
        for (number, new) in grown.iter().filter(|(number, _)| !gone.contains(number)) {
            let Some(offset) = new.grows_at else { continue };
            let file = log.files.remove(number).filter(|file| file.head == new.head);
            let mut file =
                file.unwrap_or_else(|| DataFile { extents: Vec::new(), grows_at: None, ..new.clone() });
            while file.replicated_len() > offset {
                file.extents.pop();
            }
            let len = offset - file.replicated_len();
            if len > 0 {
                let state = ExtentState::Lost;
                file.extents.push(Extent {
                    source: missing,
                    at: 0,
                    len,
                    crc: 0,
                    packed: None,
                    shared: true,
                    state,
                });
            }
            log.files.insert(*number, file);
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

    pub(crate) fn extents(&self) -> impl Iterator<Item = &Extent> {
        self.data_files().flat_map(|(.., file)| &file.extents)
    }

    pub(crate) fn has_lost_extents(&self) -> bool {
        self.data_files().any(|(.., file)| file.has_lost_extents())
    }

    /// Returns the bucket objects that hold bytes of any replicated data file, once for each extent.
    pub(crate) fn referenced_objects(&self) -> impl Iterator<Item = ObjectId> {
        self.extents().filter(|extent| extent.state != ExtentState::GivenUp).map(|extent| extent.source)
    }

    pub(crate) fn mark_lost(&mut self, is_lost: impl Fn(&Extent) -> bool) {
        self.change_states(ExtentState::Intact, ExtentState::Lost, |_, extent| is_lost(extent));
    }

    /// Records that the bucket has a lost extent again.
    pub(crate) fn mark_found(&mut self, found: Extent) {
        self.change_states(ExtentState::Lost, ExtentState::Intact, |_, extent| {
            extent.has_same_location(found)
        });
    }

    /// Accepts the loss of a folder's lost extents.
    pub(crate) fn give_up(&mut self, folder: &str) {
        self.change_states(ExtentState::Lost, ExtentState::GivenUp, |other, _| other == folder);
    }

    fn change_states(&mut self, from: ExtentState, to: ExtentState, applies: impl Fn(&str, &Extent) -> bool) {
        for (name, folder) in &mut self.0 {
            let files = folder.log.iter_mut().flat_map(|log| log.files.values_mut());
            for extent in files.flat_map(|file| &mut file.extents) {
                if extent.state == from && applies(name, extent) {
                    extent.state = to;
                }
            }
        }
    }

    /// Replaces the leading extents (uploaded byte ranges) `old` of a data file by `new`, into which a checkpoint has
    /// compacted them. Does nothing if the file has been deleted or replaced meanwhile.
    pub(crate) fn replace_extents(&mut self, folder: &str, number: u64, old: &[Extent], new: &[Extent]) {
        let log = self.0.get_mut(folder).and_then(|folder| folder.log.as_mut());
        let Some(file) = log.and_then(|log| log.files.get_mut(&number)) else { return };
        let Some(current) = file.extents.get(..old.len()) else { return };
        if !current.iter().zip(old).all(|(current, old)| current.has_same_location(*old)) {
            return;
        }
        // An operator may have accepted a loss while the checkpoint ran.
        let given_up = |new: &Extent| {
            current
                .iter()
                .find(|current| current.state == ExtentState::GivenUp && current.has_same_location(*new))
        };
        let new: Vec<Extent> = new.iter().map(|new| *given_up(new).unwrap_or(new)).collect();
        file.extents.splice(..old.len(), new);
    }
}

impl Extent {
    pub(crate) fn has_same_location(self, other: Extent) -> bool {
        (self.source, self.at, self.len) == (other.source, other.at, other.len)
    }

    /// Returns the byte range that this piece of a data file occupies in its bucket object.
    pub(crate) fn range_in_object(self) -> Range<u64> {
        self.at..self.at.saturating_add(self.packed.unwrap_or(self.len))
    }
}

impl LogImage {
    /// Returns whether a restore may leave a data file in the bucket, to be fetched on demand.
    ///
    /// It may not if opening the log reads the file, which holds for the last file, for each one before a gap in the
    /// file numbers, and for each one before a file that has lost its beginning. A file is also always restored if some
    /// of its bytes are in a bucket object shared with other files.
    pub(crate) fn can_fetch_lazily(&self, number: u64, file: &DataFile) -> bool {
        let next_begins = self.files.get(&(number + 1)).and_then(|next| next.extents.first());
        next_begins.is_some_and(|extent| extent.state == ExtentState::Intact)
            && !file.extents.iter().any(|extent| extent.shared && extent.state == ExtentState::Intact)
    }
}

impl DataFile {
    /// Returns how many bytes of the file are replicated.
    pub(crate) fn replicated_len(&self) -> u64 {
        self.extents.iter().map(|extent| extent.len).sum()
    }

    pub(crate) fn has_lost_extents(&self) -> bool {
        self.extents.iter().any(|extent| extent.state == ExtentState::Lost)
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
        let is_shared = |extent: &Extent| extent.shared && extent.state == ExtentState::Intact;
        let Some(mut kept) = self.extents.iter().position(is_shared) else {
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
            state: ExtentState::Intact,
        };
        let mut file = DataFile {
            path: String::new(),
            head: HexBytes::default(),
            len: 0,
            edge: 0,
            extents: Vec::new(),
            grows_at: None,
        };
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
