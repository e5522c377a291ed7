//! Reads what the journal copies from a directory.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

use host::{Disk, File, Kind, if_there};

use crate::error::Error;
use crate::site::card::Card;
use crate::site::dir::{CARD, ERASURES, GROUPS, LOG, MARKS, MEMBERS, OFFSETS, REMOVED};
use crate::site::journal::image::{Content, DataFile, EDGE_BYTES};

/// The small files and folders of a log that cannot be made again.
const OF_LOG: [&str; 6] = ["metadata", "joining.json", "follows", "transid", "transid.first", "transid.role"];

/// A longer file is none of ours.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// Returns the small files of a folder of the image. A card that the disk has damaged does not replace the one before.
pub(super) fn small_files(
    disk: &Disk,
    folder: &str,
    card: Option<Content>,
) -> Result<BTreeMap<String, Content>, Error> {
    let names: Vec<String> = match folder {
        "" => vec![GROUPS.to_owned(), MEMBERS.to_owned()],
        _ if folder.starts_with(REMOVED) => vec![CARD.to_owned()],
        _ => OF_LOG
            .iter()
            .map(|name| format!("{LOG}/{name}"))
            .chain([CARD, ERASURES, MARKS, OFFSETS].map(str::to_owned))
            .collect(),
    };
    let mut files = BTreeMap::new();
    names.into_iter().try_for_each(|name| add_below(disk, Path::new(folder), name, &mut files))?;
    if files.get(CARD).is_none_or(|own| Card::decode(&own.0).is_err()) {
        files.extend(card.map(|card| (CARD.to_owned(), card)));
    }
    Ok(files)
}

fn add_below(
    disk: &Disk,
    folder: &Path,
    name: String,
    files: &mut BTreeMap<String, Content>,
) -> Result<(), Error> {
    let path = folder.join(&name);
    match if_there(disk.stat(&path))?.map(|stat| stat.kind) {
        Some(Kind::File) => {
            let content =
                if_there(disk.open_file(&path))?.map(|file| file.read_all(FILE_BYTES_MAX)).transpose()?;
            files.extend(content.map(|content| (name, Content(content))));
        }
        Some(Kind::Dir) => {
            for entry in disk.list(&path)?.iter().filter(|entry| !host::is_unpublished(&entry.name)) {
                add_below(disk, folder, format!("{name}/{}", entry.name.to_string_lossy()), files)?;
            }
        }
        _ => {}
    }
    Ok(())
}

pub(super) fn path_of(folder: &str, file: &DataFile) -> PathBuf {
    [folder, LOG, &file.path].into_iter().collect()
}

/// Opens a data file. It fails if a trim has removed it, or another log has taken the place of its own.
pub(super) fn open(disk: &Disk, folder: &str, file: &DataFile) -> Result<File, Error> {
    let (path, mut head) = (path_of(folder, file), vec![0; file.head.0.len()]);
    let opened = disk.open_file(&path)?;
    opened.read_exact_at(&mut head, 0)?;
    (head == file.head.0)
        .then_some(opened)
        .ok_or_else(|| Error::Later(format!("{} was replaced", path.display())))
}

/// Returns the checksum of the last bytes before a place in a file.
pub(super) fn edge_at(file: &File, end: u64) -> Result<u32, Error> {
    let Range { start, end } = end.saturating_sub(EDGE_BYTES)..end;
    let mut bytes = vec![0; usize::try_from(end - start).unwrap_or(0)];
    file.read_exact_at(&mut bytes, start)?;
    Ok(crc32fast::hash(&bytes))
}

/// Returns whether a disk's file goes at least as far as the journal's, with the same bytes at its end.
pub(super) fn continues(disk: &Disk, folder: &str, file: &DataFile) -> bool {
    open(disk, folder, file)
        .and_then(|opened| edge_at(&opened, file.end()))
        .is_ok_and(|edge| edge == file.edge)
}

/// Returns whether a disk's file has all bytes that the journal has of it.
pub(super) fn has_all(disk: &Disk, folder: &str, file: &DataFile) -> bool {
    open(disk, folder, file).is_ok_and(|opened| {
        file.placed().all(|(at, extent)| {
            let mut bytes = vec![0; usize::try_from(extent.len).unwrap_or(0)];
            opened.read_exact_at(&mut bytes, at).is_ok() && crc32fast::hash(&bytes) == extent.crc
        })
    })
}
