//! `Staging`: builds the folders of a restore in a staging directory.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use bytes::Bytes;

use crate::error::Error;
use crate::journal::image::{
    DataFile, Extent, ExtentState, FolderImage, LogImage, ObjectId, PlacedExtent, SMALL_TRANSFER_BYTES,
};
use crate::journal::load::catch_damage;
use crate::journal::local;
use crate::journal::object::{ObjectName, extract_extent};
use crate::journal::restore::Restore;
use crate::journal::stand_ins::{self, StandIns};
use crate::metadata::dir::LOG;
use crate::threads::parallel_map;

pub(super) const STAGING: &str = "restoring";

/// With more files than this, one sync of the file system is faster than an fsync per file.
const SYNCS_MAX: usize = 512;

/// The file with a log's parameters, without which the log cannot be opened.
const LOG_PARAMETERS: &str = "metadata";

/// The directories and files that a restore has created, and the extents (byte ranges of data files) that it still has
/// to download.
pub(super) struct Staging<'a> {
    restore: Restore<'a>,
    dirs: BTreeSet<PathBuf>,
    files: Vec<PathBuf>,
    /// The byte ranges to download, grouped by bucket object so that each object is downloaded once.
    downloads: BTreeMap<ObjectId, Vec<ExtentTarget<'a>>>,
}

/// A byte range to download from the bucket, and the data file that it belongs to.
struct ExtentTarget<'a> {
    folder: &'a str,
    file: &'a DataFile,
    placed: PlacedExtent,
}

/// What the downloads have revealed about lost extents.
#[derive(Debug, Default)]
pub(super) struct Downloaded {
    /// The extents that the bucket could not supply.
    pub(super) lost: Vec<Extent>,
    /// The extents that were marked as lost, and that the bucket has again.
    pub(super) found: Vec<Extent>,
    /// The folders whose local logs have supplied lost extents.
    pub(super) with_local_bytes: BTreeSet<String>,
}

impl<'a> Staging<'a> {
    pub(super) fn new(restore: Restore<'a>) -> Result<Staging<'a>, Error> {
        restore.dir.create_private_folder(STAGING)?;
        Ok(Staging { restore, dirs: BTreeSet::new(), files: Vec::new(), downloads: BTreeMap::new() })
    }

    /// Creates the files of a folder, and queues the downloads of its log.
    pub(super) fn add_folder(&mut self, name: &'a str, folder: &'a FolderImage) -> Result<(), Error> {
        let staged = Path::new(STAGING).join(name);
        for (file, content) in &folder.files {
            self.restore.dir.disk().ensure_exact_name(&staged.join(file))?;
            self.create(staged.join(file))?.write_all_at(&content.0, 0)?;
        }
        let Some(log) = &folder.log else { return Ok(()) };
        self.add_log(name, log)?;
        // A journal that was salvaged without its checkpoint has only the small files that have changed since.
        if !folder.files.contains_key(&format!("{LOG}/{LOG_PARAMETERS}")) {
            let parameters = self.restore.dir.file_of_new_log(&staged, LOG_PARAMETERS, self.restore.clock)?;
            self.create(staged.join(LOG).join(LOG_PARAMETERS))?.write_all_at(&parameters, 0)?;
        }
        Ok(())
    }

    /// Creates a file and its missing parent directories.
    fn create(&mut self, path: PathBuf) -> Result<host::File, Error> {
        let disk = self.restore.dir.disk();
        let parents: Vec<&Path> =
            path.ancestors().skip(1).take_while(|parent| *parent != Path::new(STAGING)).collect();
        for parent in parents.into_iter().rev() {
            if self.dirs.insert(parent.to_owned()) {
                disk.create_dir(parent)?;
            }
        }
        let file = disk.create_file(&path)?;
        self.files.push(path);
        Ok(file)
    }

    /// Creates the files of a log, and queues their downloads. Old data files get only a stand-in and are fetched on
    /// demand, so that the duration of a failover does not depend on the log's retention.
    fn add_log(&mut self, folder: &'a str, log: &'a LogImage) -> Result<(), Error> {
        let disk = self.restore.dir.disk();
        let staged = Path::new(STAGING).join(folder);
        self.create(staged.join(LOG).join("tail"))?.write_all_at(&log.tail.0, 0)?;

        let mut remote = StandIns::default();
        for (&number, file) in &log.files {
            let created = self.create(staged_path(folder, file))?;
            let needs_local_bytes = file.has_lost_extents()
                && local::open_data_file(disk, folder, file).is_ok()
                && !local::is_stand_in(disk, folder, file);
            if log.can_fetch_lazily(number, file) && !needs_local_bytes {
                created.write_all_at(&rtrans::stand_in(&file.head.0, file.len), 0)?;
                remote.files.insert(number, file.clone());
                continue;
            }

            created.overwrite_in_place();
            created.preallocate(file.len)?;
            // The head identifies the file even if its first extent is lost.
            created.write_all_at(&file.head.0, 0)?;
            for placed in file.placed_extents().filter(|placed| placed.extent.state != ExtentState::GivenUp) {
                self.downloads.entry(placed.extent.source).or_default().push(ExtentTarget {
                    folder,
                    file,
                    placed,
                });
            }
        }

        if !remote.files.is_empty() {
            self.create(staged.join(stand_ins::FILE))?.write_all_at(&remote.encode()?, 0)?;
        }
        Ok(())
    }

    /// Downloads all queued extents into their files. Small bucket objects go first, with a higher concurrency.
    pub(super) fn download(&self, cached: &BTreeMap<ObjectId, Bytes>) -> Result<Downloaded, Error> {
        let store = self.restore.store;
        let (small, large): (Vec<_>, Vec<_>) = self.downloads.iter().partition(|(_, targets)| {
            targets.iter().map(|target| target.placed.extent.len).sum::<u64>() < SMALL_TRANSFER_BYTES
        });
        let mut all = Downloaded::default();
        for (threads, objects) in [(store.small_concurrency, small), (2 * store.large_concurrency, large)] {
            let results = parallel_map(threads, &objects, |&(id, targets)| {
                (self.restore.heartbeat)();
                let object = match cached.get(id) {
                    Some(object) => object.clone(),
                    None => catch_damage(store.get(ObjectName::from_id(*id)))?.unwrap_or_default(),
                };
                self.write_extents(&object, targets)
            })?;
            for downloaded in results {
                all.lost.extend(downloaded.lost);
                all.found.extend(downloaded.found);
                all.with_local_bytes.extend(downloaded.with_local_bytes);
            }
        }
        Ok(all)
    }

    fn write_extents(&self, object: &Bytes, targets: &[ExtentTarget<'_>]) -> Result<Downloaded, Error> {
        let disk = self.restore.dir.disk();
        let mut downloaded = Downloaded::default();
        for &ExtentTarget { folder, file, placed } in targets {
            let mut bytes = extract_extent(placed.extent, object);
            if bytes.is_none() {
                downloaded.lost.push(placed.extent);
                bytes = local::read_extent(disk, folder, file, placed).map(Bytes::from);
                downloaded.with_local_bytes.extend(bytes.is_some().then(|| folder.to_owned()));
            } else if placed.extent.state == ExtentState::Lost {
                downloaded.found.push(placed.extent);
            }
            if let Some(bytes) = bytes {
                disk.edit_file(&staged_path(folder, file))?.write_all_at(&bytes, placed.file_offset)?;
            }
        }
        Ok(downloaded)
    }

    pub(super) fn sync(&self) -> Result<(), Error> {
        let disk = self.restore.dir.disk();
        if self.files.len() > SYNCS_MAX && disk.try_sync_all()? {
            return Ok(());
        }
        parallel_map(self.restore.store.small_concurrency, &self.files, |path| {
            (self.restore.heartbeat)();
            Ok(disk.edit_file(path)?.sync()?)
        })?;
        for dir in &self.dirs {
            disk.sync_dir(dir)?;
        }
        Ok(())
    }
}

fn staged_path(folder: &str, file: &DataFile) -> PathBuf {
    Path::new(STAGING).join(local::path_of(folder, file))
}
