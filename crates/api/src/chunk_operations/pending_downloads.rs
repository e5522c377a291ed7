//! The downloads that other processes have requested from `serve`, and that have not finished. They are persisted in a
//! file, so that they resume after a restart.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Mutex;

use cli::process::input::read_if_exists;
use data_manager::DataManagerImpl;
use data_manager::assignment::Priority;
use data_manager::descriptor::{Descriptor, INPUT_BYTES_MAX, parse_descriptors};
use data_manager::status::ChunkState;
use host::{Disk, locked};

/// The name of the file of pending downloads, in the first data directory. Each line is a chunk descriptor.
const FILE: &str = ".wanted";

/// The file of pending downloads, from which `serve` resumes them after a restart.
#[derive(Debug)]
pub struct PendingDownloads {
    disk: Disk,
    /// Serializes the read-modify-write cycles of the file of pending downloads.
    file_lock: Mutex<()>,
}

impl PendingDownloads {
    /// Opens the data directory that contains the file. Does not read the file yet.
    pub fn open(data_dir: &Path) -> io::Result<PendingDownloads> {
        Ok(PendingDownloads { disk: Disk::open(data_dir)?, file_lock: Mutex::default() })
    }

    /// Persists downloads before they are requested from the data manager. An entry with the same chunk id is replaced.
    pub fn add(&self, descriptors: &[Descriptor]) -> io::Result<()> {
        self.update(|pending| {
            let is_kept =
                |entry: &&Descriptor| !descriptors.iter().any(|descriptor| descriptor.id == entry.id);
            pending.iter().filter(is_kept).chain(descriptors).cloned().collect()
        })
    }

    /// Requests the downloads that were pending at the last shutdown. A chunk that the data manager now rejects is no
    /// longer kept as pending.
    pub fn resume(&self, manager: &DataManagerImpl) -> io::Result<()> {
        for entry in self.read()? {
            manager.note_dataset(entry.dataset.text());
            match manager.download_with(entry.chunk(), Priority(entry.priority)) {
                // A disk error does not mean that the chunk is invalid. Return before `prune`, so that its download
                // stays pending.
                Err(error) if error.kind() == data_manager::ErrorKind::Io => {
                    return Err(io::Error::other(error));
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot resume the download of a previously requested chunk");
                }
                Ok(()) => {}
            }
        }
        self.prune(manager)
    }

    /// Removes the pending downloads whose chunks are ready or no longer wanted.
    pub fn prune(&self, manager: &DataManagerImpl) -> io::Result<()> {
        let is_pending = |entry: &Descriptor| {
            manager
                .status(entry.id)
                .is_some_and(|status| status.is_wanted && status.state != ChunkState::Ready)
        };
        self.update(|pending| pending.iter().filter(|entry| is_pending(entry)).cloned().collect())
    }

    fn update(&self, change: impl FnOnce(&[Descriptor]) -> Vec<Descriptor>) -> io::Result<()> {
        let _guard = locked(&self.file_lock);
        let before = self.read()?;
        let after = change(&before);
        if after == before {
            return Ok(());
        }
        if after.is_empty() {
            return self.disk.remove_file(Path::new(FILE));
        }
        let lines = after.iter().map(serde_json::to_string).collect::<Result<Vec<_>, _>>()?;
        self.disk.publish_file(Path::new(FILE), lines.join("\n").as_bytes())
    }

    fn read(&self) -> io::Result<Vec<Descriptor>> {
        let text = read_if_exists(&self.disk, Path::new(FILE), INPUT_BYTES_MAX + 1)?;
        let Some(text) = text else { return Ok(Vec::new()) };
        parse_descriptors(&text)
            .map_err(|problem| io::Error::new(ErrorKind::InvalidData, format!("{FILE}: {problem}")))
    }
}
