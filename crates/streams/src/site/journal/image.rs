//! `Image`: a directory of streams as the journal has it, and the edits that lead from one image to the next. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The folders by their paths. The empty one is the directory itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Image(pub(super) BTreeMap<String, Folder>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Folder {
    /// Its small files, whole.
    pub(super) files: BTreeMap<String, Content>,
    pub(super) log: Option<LogImage>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LogImage {
    /// The id after its last record.
    pub(super) next: u64,
    pub(super) tail: Content,
    /// By their numbers.
    pub(super) files: BTreeMap<u64, DataFile>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DataFile {
    /// In its log's directory.
    pub(super) path: String,
    /// Its first bytes, which no other file has.
    pub(super) head: Content,
    /// Its length on a disk, with the room for more records.
    pub(super) len: u64,
    /// The checksum of the last [`EDGE_BYTES`] that the journal has. It shows whether a disk's file continues this one.
    pub(super) edge: u32,
    /// Its bytes from the first on.
    pub(super) extents: Vec<Extent>,
}

pub(super) const EDGE_BYTES: u64 = 4 << 10;

/// Some bytes of a data file, and where they are in the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Extent {
    #[serde(rename = "in")]
    pub(super) source: Source,
    pub(super) at: u64,
    /// The length and the checksum of the bytes as the data file has them.
    pub(super) len: u64,
    pub(super) crc: u32,
    /// Their length in the object, if they are compressed there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) packed: Option<u64>,
    /// Whether its object may have bytes of other files. A checkpoint takes such extents out, so that the object can go.
    pub(super) shared: bool,
}

/// An object with bytes: the number of its owner's claim, that of an entry, and a part. Part 0 is the entry itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Source(pub(super) u64, pub(super) u64, pub(super) u64);

/// Bytes, which JSON has as hexadecimal digits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Content(pub(super) Vec<u8>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Edit {
    /// The folder is gone.
    Drop { folder: String },
    /// These small files have changed, or are gone.
    Files { folder: String, files: BTreeMap<String, Option<Content>> },
    /// The log loses the files that are `gone`. Then each file that it has gets more extents, and the others are added.
    Log { folder: String, next: u64, tail: Content, gone: Vec<u64>, grown: BTreeMap<u64, DataFile> },
}

impl Image {
    pub(super) fn apply(&mut self, edit: Edit) {
        match edit {
            Edit::Drop { folder } => drop(self.0.remove(&folder)),
            Edit::Files { folder, files } => {
                let known = &mut self.0.entry(folder).or_default().files;
                for (name, content) in files {
                    match content {
                        Some(content) => known.insert(name, content),
                        None => known.remove(&name),
                    };
                }
            }
            Edit::Log { folder, next, tail, gone, grown } => {
                let log = self.0.entry(folder).or_default().log.get_or_insert_default();
                (log.next, log.tail) = (next, tail);
                for number in gone {
                    log.files.remove(&number);
                }
                for (number, file) in grown {
                    let mut extents =
                        log.files.remove(&number).map(|known| known.extents).unwrap_or_default();
                    extents.extend(file.extents);
                    log.files.insert(number, DataFile { extents, ..file });
                }
            }
        }
    }

    /// Returns the edit that gives a folder these small files, unless it has them.
    pub(super) fn edit_of_files(&self, folder: &str, now: BTreeMap<String, Content>) -> Option<Edit> {
        let none = BTreeMap::new();
        let known = self.0.get(folder).map_or(&none, |known| &known.files);
        let mut files: BTreeMap<_, _> =
            known.keys().filter(|name| !now.contains_key(*name)).map(|name| (name.clone(), None)).collect();
        let changed = now.into_iter().filter(|(name, content)| known.get(name) != Some(content));
        files.extend(changed.map(|(name, content)| (name, Some(content))));
        (!files.is_empty()).then(|| Edit::Files { folder: folder.to_owned(), files })
    }

    pub(super) fn log(&self, folder: &str) -> Option<&LogImage> {
        self.0.get(folder)?.log.as_ref()
    }

    /// Returns each data file with its folder and its number.
    pub(super) fn data_files(&self) -> impl Iterator<Item = (&str, u64, &DataFile)> {
        let logs = self.0.iter().filter_map(|(name, folder)| Some((name.as_str(), folder.log.as_ref()?)));
        logs.flat_map(|(name, log)| log.files.iter().map(move |(number, file)| (name, *number, file)))
    }

    /// Returns the objects that it needs.
    pub(super) fn sources(&self) -> BTreeSet<Source> {
        self.data_files().flat_map(|(.., file)| &file.extents).map(|extent| extent.source).collect()
    }

    /// Gives a file other extents for the same bytes, if it still begins with the old ones.
    pub(super) fn replace_extents(&mut self, (folder, number): (&str, u64), old: &[Extent], new: &[Extent]) {
        let file = self.0.get_mut(folder).and_then(|folder| folder.log.as_mut()?.files.get_mut(&number));
        if let Some(file) = file.filter(|file| file.extents.starts_with(old)) {
            file.extents.splice(..old.len(), new.iter().copied());
        }
    }
}

impl Extent {
    /// Returns its place in its object.
    pub(super) fn stored(self) -> Range<u64> {
        self.at..self.at.saturating_add(self.packed.unwrap_or(self.len))
    }
}

impl LogImage {
    /// Returns whether a start can do without the bytes of a file. A log reads its last file when it is opened, and each one
    /// before a gap in the numbers.
    pub(super) fn may_lack(&self, number: u64, file: &DataFile) -> bool {
        self.files.contains_key(&(number + 1)) && !file.extents.iter().any(|extent| extent.shared)
    }
}

impl DataFile {
    /// Returns how many of its bytes the journal has.
    pub(super) fn end(&self) -> u64 {
        self.extents.iter().map(|extent| extent.len).sum()
    }

    /// Returns each extent with its place in the file.
    pub(super) fn placed(&self) -> impl Iterator<Item = (u64, Extent)> {
        self.extents
            .iter()
            .scan(0, |place, extent| Some((std::mem::replace(place, *place + extent.len), *extent)))
    }

    /// Returns how many extents a checkpoint leaves as they are. It joins the shared ones, and earlier ones that are not much
    /// longer. So a slow stream has few objects, and each byte is copied only a few times.
    pub(super) fn settled(&self) -> usize {
        let Some(mut kept) = self.extents.iter().position(|extent| extent.shared) else {
            return self.extents.len();
        };
        let mut joined: u64 = self.extents.iter().skip(kept).map(|extent| extent.len).sum();
        for extent in self.extents.iter().take(kept).rev() {
            if extent.len > 2 * joined {
                break;
            }
            (kept, joined) = (kept - 1, joined + extent.len);
        }
        kept
    }
}

impl Serialize for Content {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&hex::encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Content {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Content, D::Error> {
        hex::decode(String::deserialize(from)?).map(Content).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_grows_slowly_has_few_extents_and_its_bytes_are_copied_a_few_times() {
        let extent =
            |len, shared| Extent { source: Source(1, 1, 1), at: 8, len, crc: 0, packed: None, shared };
        let mut file =
            DataFile { path: String::new(), head: Content::default(), len: 0, edge: 0, extents: Vec::new() };
        let mut copied = 0;
        for _ in 0..4096 {
            file.extents.push(extent(1, true));
            let joined: u64 = file.extents.drain(file.settled()..).map(|extent| extent.len).sum();
            file.extents.push(extent(joined, false));
            copied += joined;
            assert!(file.extents.len() <= 12);
        }
        assert_eq!((file.end(), file.settled()), (4096, file.extents.len()));
        assert!(copied < 12 * 4096, "{copied}");
    }
}
