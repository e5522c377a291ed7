//! Name patterns for the files that Loghold creates in the data directory and the store. Any other file there is
//! *foreign*, and is never deleted or overwritten.

use std::path::{Path, PathBuf};

use host::{Disk, OwnNames, if_exists};
use sealer::Store;

use crate::error::Error;
use crate::metadata::definitions::{self, DEFINITIONS, STORE_FOLDER};
use crate::metadata::dir::{DIVERGED, GROUPS, LOG, MEMBERS, NEXT_LOG, REMOVED, SET_ASIDE, STREAMS};
use crate::metadata::identity::{IDENTITY, STORE};

/// The files that Loghold creates in a stream's folder, outside its logs.
pub(crate) const STREAM_FILES: OwnNames = OwnNames(&[
    "stream.json",
    "erasures.json",
    "marks.json",
    "remote.json",
    "offsets/kafka*.json",
    "working.*.#",
]);

pub(crate) const LOG_FILES: OwnNames = OwnNames(&[
    "LOCK",
    "metadata",
    "tail",
    "fetched",
    "follows",
    "joining.json",
    "transid/*",
    "transid.first/*",
    "transid.lock/*",
    "transid.role/*/*",
    "#/data.#",
    "#/data.#.damaged",
    "#/index.#",
]);

/// A spill file has a name only for a moment, while it is empty, and only on some file systems.
pub(crate) const SPILL_FILES: OwnNames = OwnNames(&["query-#-#"]);

pub(crate) const MEMBER_FILES: OwnNames = OwnNames(&["kafka*.json"]);

/// The files that Loghold creates in a table's folder in the store. The patterns require zero-padded sequence numbers,
/// so that a user's file such as `2024.json` does not match.
pub(crate) const TABLE_FILES: OwnNames = OwnNames(&[
    "metadata/v#.metadata.json",
    "metadata/version-hint.text",
    "chunks/#-#-%/**",
    "chunks/#-#-%-e#/**",
    "manifests/0000#.json",
    "manifests/columns-#.json",
    "checkpoints/#/0000#.jsonl",
    "timelines/%-#*",
    "epochs/0000#.json",
    "epochs/recent",
    "upkeep/epoch.json",
    "upkeep/clock.json",
    "upkeep/limits.json",
    "upkeep/repair.json",
    "set-aside/#-*.json",
    "bases/0000#.json",
    "bases/0000#-%-#.zst",
    "check/%-#",
    "iceberg/records/metadata/v#.metadata.json",
    "iceberg/records/metadata/version-hint.text",
    "iceberg/records/metadata/snap-#.avro",
    "iceberg/records/metadata/snap-#-%.avro",
    "iceberg/records/metadata/m-%.avro",
    "iceberg/records/metadata/m-%.#.avro",
    "iceberg/records/metadata/earlier-states-are-not-kept.avro",
    "fleet/wishes.json",
    "fleet/workers/*.json",
    "fleet/planners/last.json",
    "fleet/leaving/*",
    "fleet/paused/*",
    "fleet/plans/0000#.json",
    "fleet/shares/#/*-%.json",
]);

/// Likewise, without the first two, for a folder whose `metadata` is another program's.
pub(crate) const TABLE_FILES_BESIDE_METADATA: OwnNames = OwnNames(TABLE_FILES.0.split_at(2).1);

/// Checks a data directory before its first use: fails if files that Loghold did not create occupy the names that a
/// server needs. Writes nothing.
///
/// # Errors
/// [`Error::Invalid`], which names one such entry; those of the disk.
pub fn ensure_no_foreign_entries(dir: &Path, has_store: bool) -> Result<(), Error> {
    let Some(disk) = if_exists(Disk::open_existing(dir))? else { return Ok(()) };
    match foreign_entries(&disk, has_store)?.first() {
        Some(path) => Err(Error::Invalid(format!(
            "Loghold did not create {}, and needs that path for its own files: move it, or choose another directory",
            dir.join(path).display()
        ))),
        None => Ok(()),
    }
}

/// Returns the entries of a data directory that Loghold did not create, but whose names it needs. The leftovers of a
/// failed first start do not count, nor do the streams of a directory that has lost its identity file.
fn foreign_entries(disk: &Disk, has_store: bool) -> Result<Vec<PathBuf>, Error> {
    let exists = |name: &str| if_exists(disk.stat(Path::new(name))).map(|stat| stat.is_some());
    if exists(IDENTITY)? {
        return Ok(Vec::new());
    }
    let mut foreign = disk.foreign_entries(Path::new(MEMBERS), MEMBER_FILES)?;
    foreign.extend(disk.foreign_entries(Path::new(DEFINITIONS), OwnNames(&[definitions::FILE]))?);
    for folder in [STREAMS, REMOVED, DIVERGED, SET_ASIDE] {
        for entry in disk.foreign_entries(Path::new(folder), OwnNames(&[]))? {
            foreign.extend(foreign_in_stream(disk, &entry)?);
        }
    }
    if disk.is_foreign_lock(Path::new("LOCK"))? {
        foreign.push("LOCK".into());
    }
    for name in [GROUPS, "journal", "lineage.json", "restoring"] {
        if exists(name)? && !exists(REMOVED)? {
            foreign.push(name.into());
        }
    }
    if has_store {
        // Open the store's directory separately, because it may be a mount point or a symbolic link.
        if let Some(store) = if_exists(Disk::open_existing(&disk.root().join(STORE)))? {
            foreign.extend(foreign_in_store(&store)?.iter().map(|path| Path::new(STORE).join(path)));
        }
    }
    Ok(foreign)
}

fn foreign_in_store(store: &Disk) -> Result<Vec<PathBuf>, Error> {
    let entries = store.list(Path::new(""))?;
    if !entries.iter().any(|entry| entry.name == "_claims" || entry.name == "_streams") {
        let others = entries.iter().filter(|entry| entry.name != "lost+found");
        return Ok(others.map(|entry| PathBuf::from(&entry.name)).collect());
    }
    let mut foreign = store.foreign_entries(
        Path::new("_claims"),
        OwnNames(&["*/0000#.json", "*/certificate-%", "*/challenge-%"]),
    )?;
    foreign.extend(store.foreign_entries(Path::new("_streams"), OwnNames(&["*/*/0000#.json"]))?);
    foreign.extend(store.foreign_entries(Path::new(STORE_FOLDER), OwnNames(&["*/0000#.json"]))?);
    Ok(foreign)
}

pub(crate) fn foreign_in_stream(disk: &Disk, folder: &Path) -> Result<Vec<PathBuf>, Error> {
    let mut foreign = Vec::new();
    for entry in disk.foreign_entries(folder, STREAM_FILES)? {
        if entry == folder.join(LOG) || entry == folder.join(NEXT_LOG) {
            foreign.extend(disk.foreign_entries(&entry, LOG_FILES)?);
        } else {
            foreign.push(entry);
        }
    }
    Ok(foreign)
}

/// Checks a namespace before its first claim: fails if it has objects that Loghold did not create.
pub(crate) fn ensure_unused_namespace(store: &Store, namespace: &str) -> Result<(), Error> {
    let mut folders = vec![
        (format!("_claims/{namespace}"), OwnNames(&["0000#.json", "certificate-%", "challenge-%"])),
        (format!("_streams/{namespace}"), OwnNames(&["*/0000#.json"])),
        (format!("{STORE_FOLDER}/{namespace}"), OwnNames(&["0000#.json"])),
    ];
    let tables = store.place().folders(namespace)?;
    folders.extend(tables.iter().map(|table| (format!("{namespace}/{table}"), TABLE_FILES)));
    for (folder, names) in folders {
        if let Some(path) = first_foreign_object(&store.below(&folder), "", names)? {
            return Err(Error::Invalid(format!(
                "Loghold did not create {folder}/{path} in the store, and needs that path for its tables: add a \
                 prefix to --store, or choose another --namespace"
            )));
        }
    }
    Ok(())
}

fn first_foreign_object(store: &Store, dir: &str, names: OwnNames) -> Result<Option<String>, Error> {
    let path_of = |name: String| if dir.is_empty() { name } else { format!("{dir}/{name}") };
    let mut objects = store.place().list(dir, "")?.into_iter().map(path_of);
    if let Some(object) = objects.find(|object| !names.has_file(object)) {
        return Ok(Some(object));
    }
    for folder in store.place().folders(dir)?.into_iter().map(path_of) {
        if !names.has_dir(&folder) {
            return Ok(Some(folder));
        }
        if !names.has_tree(&folder)
            && let Some(object) = first_foreign_object(store, &folder, names)?
        {
            return Ok(Some(object));
        }
    }
    Ok(None)
}
