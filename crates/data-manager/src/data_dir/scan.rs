//! Finds the chunks in a data directory by walking it, and checks that their files are complete. This rebuilds a lost
//! index, and discovers chunks that somebody has copied in.
//!
//! A chunk in the data manager's own (*native*) layout has a manifest. A *foreign* chunk, which another program such
//! as SQD wrote in its own layout, has none.

use std::path::{Path, PathBuf};
use std::{io, vec};

use host::{Disk, Entry, Kind};
use sha2::{Digest, Sha256};

use crate::data_chunk::{ChunkId, dataset_id, hex_id};
use crate::data_dir::manifest::Manifest;
use crate::file_name::{FILES_MAX, check_file_names};
use crate::io_errors::{invalid, proves_corruption};
use crate::on_disk::layout::{self, ChunkKey, ForeignChunk, ForeignDataset};
use crate::on_disk::record::Record;

/// The native layout has four levels of directories, and the others have fewer.
const DEPTH_MAX: usize = 4;

/// A depth-first iterator over the directories that may be chunks.
#[derive(Debug)]
pub(crate) struct Walk {
    disk: Disk,
    /// The stack of directories from the root to the current one, each with its unvisited entries.
    stack: Vec<(PathBuf, vec::IntoIter<Entry>)>,
}

/// A directory with the path of a chunk.
#[derive(Debug)]
pub(crate) struct Candidate {
    pub(crate) path: PathBuf,
    /// The id of the chunk that belongs there.
    pub(crate) id: ChunkId,
    /// `None` in the native layout.
    foreign: Option<ForeignChunk>,
}

/// The result of a check of a directory.
#[derive(Debug)]
pub(crate) enum Inspection {
    /// A complete chunk. Its `sequence` (the order of publication) is 0, and is set by the caller.
    Chunk(Record),
    /// A corrupt chunk, with the reason.
    Damaged(String),
    /// Anything else, such as an incomplete chunk of another program. It is left alone.
    Other,
}

impl Walk {
    pub(crate) fn begin(disk: &Disk) -> io::Result<Walk> {
        let root = (PathBuf::new(), disk.list(Path::new(""))?.into_iter());
        Ok(Walk { disk: disk.clone(), stack: vec![root] })
    }
}

impl Iterator for Walk {
    type Item = Candidate;

    fn next(&mut self) -> Option<Candidate> {
        loop {
            let depth = self.stack.len();
            let (parent, entries) = self.stack.last_mut()?;
            let Some(entry) = entries.next() else {
                self.stack.pop();
                continue;
            };

            // A new file system has a directory `lost+found`, which only root may read.
            let is_skipped =
                entry.name.as_encoded_bytes().starts_with(b".") || (depth == 1 && entry.name == "lost+found");
            if entry.kind != Kind::Dir || is_skipped {
                continue;
            }

            let path = parent.join(&entry.name);
            if let Some((id, foreign)) = identify(&path) {
                return Some(Candidate { path, id, foreign });
            }
            if depth == DEPTH_MAX {
                continue;
            }
            match self.disk.list(&path) {
                Ok(entries) => self.stack.push((path, entries.into_iter())),
                // The directory has disappeared in the meantime, or may not be read. The data manager can do nothing
                // about either.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => {
                    tracing::warn!(%error, "chunks of a directory that cannot be read are not found");
                }
            }
        }
    }
}

/// Parses the path of a chunk in any known layout. Returns `None` for other paths.
fn identify(path: &Path) -> Option<(ChunkId, Option<ForeignChunk>)> {
    if let Some(ChunkKey { id, .. }) = layout::parse_chunk_path(path) {
        return Some((id, None));
    }
    let chunk = layout::parse_seed_path(path).or_else(|| layout::parse_sqd_path(path))?;
    Some((id_of(&chunk), Some(chunk)))
}

/// Checks whether a directory is a complete chunk. File contents are not read.
pub(crate) fn inspect(disk: &Disk, dir: u16, candidate: &Candidate) -> Inspection {
    let Candidate { path, id, foreign } = candidate;
    if let Some(chunk) = foreign {
        return inspect_foreign(disk, dir, candidate, chunk).map_or(Inspection::Other, Inspection::Chunk);
    }
    let is_empty = || disk.list(path).is_ok_and(|entries| entries.is_empty());
    match inspect_native(disk, dir, path) {
        Ok(record) => Inspection::Chunk(record),
        Err(error) if proves_corruption(&error) || is_empty() => Inspection::Damaged(error.to_string()),
        // Somebody may still be copying the chunk, or the disk cannot be reached.
        Err(error) => {
            tracing::warn!(chunk = hex_id(id), %error, "skipping an incomplete chunk directory");
            Inspection::Other
        }
    }
}

fn inspect_native(disk: &Disk, dir: u16, path: &Path) -> io::Result<Record> {
    let manifest = Manifest::read(disk, path)?;
    let record = manifest.record(dir, 0);
    if record.path() != path {
        return Err(invalid(format!("the manifest in {} belongs to another chunk", path.display())));
    }
    check_sizes(disk, path, &manifest)?;
    Ok(record)
}

/// Checks that a chunk in the index exists, and that its files have the right lengths.
pub(crate) fn check(disk: &Disk, record: &Record) -> io::Result<()> {
    // Retries once, because the error may be transient.
    check_once(disk, record).or_else(|_| check_once(disk, record))
}

fn check_once(disk: &Disk, record: &Record) -> io::Result<()> {
    let path = record.path();
    if record.foreign_path.is_some() {
        check_foreign(disk, &path, record)
    } else {
        Manifest::read(disk, &path).and_then(|manifest| check_sizes(disk, &path, &manifest))
    }
}

/// Checks that every file in a manifest exists and has the right length.
fn check_sizes(disk: &Disk, path: &Path, manifest: &Manifest) -> io::Result<()> {
    for file in &manifest.files {
        let stat = disk.stat(&path.join(&file.name))?;
        ensure_regular_file(stat.kind, &file.name)?;
        if stat.len != file.size {
            let name = &file.name;
            let size = file.size;
            let len = stat.len;
            return Err(invalid(format!("{name} should have {size} bytes, and has {len} bytes")));
        }
    }
    Ok(())
}

/// Returns `NotFound` if a path is not a regular file. This does not prove corruption, because the file may come back.
fn ensure_regular_file(kind: Kind, name: &str) -> io::Result<()> {
    if kind == Kind::File {
        return Ok(());
    }
    Err(io::Error::new(io::ErrorKind::NotFound, format!("{name} is not a regular file")))
}

/// Checks that every file of another program's chunk exists, and that their total size is the same as when
/// the chunk was found. The length of each file is not known.
fn check_foreign(disk: &Disk, path: &Path, record: &Record) -> io::Result<()> {
    let mut bytes = 0u64;
    let files = disk.measure(path)?;
    for name in record.names.split('/') {
        let file = files.iter().find(|(file_name, _)| file_name == name);
        let (_, stat) = file
            .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, format!("the file {name} is missing")))?;
        ensure_regular_file(stat.kind, name)?;
        bytes = bytes.saturating_add(stat.len);
    }
    if bytes != record.bytes {
        return Err(invalid(format!("its files should have {} bytes, and have {bytes}", record.bytes)));
    }
    Ok(())
}

fn inspect_foreign(disk: &Disk, dir: u16, candidate: &Candidate, chunk: &ForeignChunk) -> Option<Record> {
    let files = disk.measure(&candidate.path).ok()?;
    let mut names = Vec::new();
    let mut bytes = 0u64;
    for (name, stat) in &files {
        names.push(name.to_str().filter(|_| stat.kind == Kind::File)?);
        bytes = bytes.checked_add(stat.len)?;
    }

    if names.len() > FILES_MAX || check_file_names(names.iter().copied()).is_err() {
        return None;
    }
    // SQD's writers write this file last, so without it the chunk is incomplete.
    let is_sqd = matches!(chunk.dataset, ForeignDataset::Name(_));
    if is_sqd && !names.contains(&"blocks.parquet") {
        return None;
    }

    Some(Record {
        id: candidate.id,
        dataset_id: match &chunk.dataset {
            ForeignDataset::Id(id) => *id,
            ForeignDataset::Name(name) => dataset_id(name),
        },
        block_range: chunk.range.clone(),
        bytes,
        names: names.join("/").into(),
        dir,
        sequence: 0,
        foreign_path: Some(candidate.path.to_str()?.into()),
    })
}

/// Returns the id for a chunk of another program: the SHA-256 of dataset and path, with a zero byte in
/// between.
fn id_of(chunk: &ForeignChunk) -> ChunkId {
    let dataset = match &chunk.dataset {
        ForeignDataset::Id(id) => hex_id(id),
        ForeignDataset::Name(name) => name.clone(),
    };
    Sha256::new_with_prefix(dataset).chain_update([0]).chain_update(&chunk.label).finalize().into()
}
