//! Reads the local files that the journal replicates, and compares them with their replicated state (`Image`).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use host::{Disk, File, Kind, if_exists};

use crate::error::Error;
use crate::journal::image::{DataFile, EDGE_BYTES, ExtentState, HexBytes, PlacedExtent, ROOT_FOLDER};
use crate::journal::object::EXTENT_BYTES_MAX;
use crate::metadata::StreamMetadata;
use crate::metadata::dir::{
    ERASURES, GROUPS, LOG, MEMBERS, METADATA_FILE, OFFSET_INDEX_FILE, OFFSETS, REMOVED,
};

/// The small files and folders of a log that cannot be rebuilt from its data files.
const LOG_SMALL_FILES: [&str; 6] =
    ["metadata", "joining.json", "follows", "transid", "transid.first", "transid.role"];

/// The read limit for a replicated file other than a log's data files, such as stream metadata. Loghold writes none
/// that is larger.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// Reads a folder's small files (metadata, consumer positions), which the journal replicates whole. If the local stream
/// metadata is missing or damaged, `replicated_metadata` takes its place, so that the journal keeps the good copy.
pub(super) fn small_files(
    disk: &Disk,
    folder: &str,
    replicated_metadata: Option<HexBytes>,
) -> Result<BTreeMap<String, HexBytes>, Error> {
    let names: Vec<String> = if folder == ROOT_FOLDER {
        vec![GROUPS.to_owned(), MEMBERS.to_owned()]
    } else if folder.starts_with(REMOVED) {
        vec![METADATA_FILE.to_owned()]
    } else {
        let in_log = LOG_SMALL_FILES.iter().map(|name| format!("{LOG}/{name}"));
        // An erased id enters the metadata before it leaves its request, so this order cannot miss it.
        in_log.chain([ERASURES, METADATA_FILE, OFFSET_INDEX_FILE, OFFSETS].map(str::to_owned)).collect()
    };
    let mut files = BTreeMap::new();
    for name in names {
        read_recursively(disk, Path::new(folder), name, &mut files)?;
    }
    let has_valid_metadata =
        files.get(METADATA_FILE).is_some_and(|content| StreamMetadata::decode(&content.0).is_ok());
    if !has_valid_metadata && let Some(metadata) = replicated_metadata {
        files.insert(METADATA_FILE.to_owned(), metadata);
    }
    Ok(files)
}

/// Adds a file, or all files below a directory, to `files`. Skips the temporary files of unfinished atomic writes.
fn read_recursively(
    disk: &Disk,
    folder: &Path,
    name: String,
    files: &mut BTreeMap<String, HexBytes>,
) -> Result<(), Error> {
    let path = folder.join(&name);
    match if_exists(disk.stat(&path))?.map(|stat| stat.kind) {
        Some(Kind::File) => {
            if let Some(file) = if_exists(disk.open_file(&path))? {
                files.insert(name, HexBytes(file.read_all(FILE_BYTES_MAX)?));
            }
        }
        Some(Kind::Dir) => {
            for entry in disk.list(&path)?.iter().filter(|entry| !host::is_unpublished(&entry.name)) {
                read_recursively(disk, folder, format!("{name}/{}", entry.name.to_string_lossy()), files)?;
            }
        }
        _ => {}
    }
    Ok(())
}

pub(super) fn path_of(folder: &str, file: &DataFile) -> PathBuf {
    [folder, LOG, &file.path].into_iter().collect()
}

/// Opens a local data file, and checks by its first bytes that it is the expected one. Fails if the file was trimmed,
/// or its log was replaced by another.
pub(super) fn open_data_file(disk: &Disk, folder: &str, file: &DataFile) -> Result<File, Error> {
    let path = path_of(folder, file);
    let opened = disk.open_file(&path)?;
    let mut head = vec![0; file.head.0.len()];
    opened.read_exact_at(&mut head, 0)?;
    if head != file.head.0 {
        return Err(Error::unavailable(format!("{} was replaced", path.display())));
    }
    Ok(opened)
}

/// Returns the CRC of the [`EDGE_BYTES`] before the offset `end`.
pub(super) fn edge_crc(file: &File, end: u64) -> Result<u32, Error> {
    let start = end.saturating_sub(EDGE_BYTES);
    let mut bytes = vec![0; usize::try_from(end - start).unwrap_or(0)];
    file.read_exact_at(&mut bytes, start)?;
    Ok(crc32fast::hash(&bytes))
}

/// Returns whether the local file is at least as long as the replicated one, and matches its last bytes. If some of
/// those are lost, the local file may have zeros in their place, and only its head is compared.
pub(super) fn matches_edge(disk: &Disk, folder: &str, file: &DataFile) -> bool {
    let Ok(opened) = open_data_file(disk, folder, file) else { return false };
    let end = file.replicated_len();
    let is_edge_lost = file.placed_extents().any(|PlacedExtent { file_offset, extent }| {
        extent.state != ExtentState::Intact && file_offset + extent.len + EDGE_BYTES > end
    });
    edge_crc(&opened, end).is_ok_and(|crc| crc == file.edge || is_edge_lost)
}

/// Returns whether a local data file matches the checksum of every byte range that the journal has of it.
pub(super) fn matches_all_extents(disk: &Disk, folder: &str, file: &DataFile) -> bool {
    let Ok(opened) = open_data_file(disk, folder, file) else { return false };
    let mut intact = file.placed_extents().filter(|placed| placed.extent.state == ExtentState::Intact);
    intact.all(|placed| read_verified(&opened, placed).is_some())
}

/// Returns the bytes of an extent if the local data file has them.
pub(super) fn read_extent(
    disk: &Disk,
    folder: &str,
    file: &DataFile,
    placed: PlacedExtent,
) -> Option<Vec<u8>> {
    read_verified(&open_data_file(disk, folder, file).ok()?, placed)
}

fn read_verified(file: &File, PlacedExtent { file_offset, extent }: PlacedExtent) -> Option<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(extent.len.min(EXTENT_BYTES_MAX)).ok()?];
    file.read_exact_at(&mut bytes, file_offset).ok()?;
    (crc32fast::hash(&bytes) == extent.crc).then_some(bytes)
}

/// Returns whether the directory has only a stand-in for a data file, so that its bytes are only in the bucket.
pub(super) fn is_stand_in(disk: &Disk, folder: &str, file: &DataFile) -> bool {
    let stand_in_len = rtrans::stand_in(&file.head.0, file.len).len() as u64;
    open_data_file(disk, folder, file).is_ok_and(|opened| opened.len().is_ok_and(|len| len == stand_in_len))
}
