//! `Wishes`: chunks that other processes have asked `serve` to fetch, and that are not here yet. They are
//! kept in a file, and the next start continues with them.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Mutex;

use data_manager::Hold;
use data_manager::assignment::Priority;
use data_manager::descriptor::{Descriptor, INPUT_BYTES_MAX, parse_descriptors};
use data_manager::status::ChunkState;
use host::{Disk, locked};

use crate::process::input::read_if_there;

/// The file's name in the first data directory. Each line is a descriptor.
const FILE: &str = ".wanted";

#[derive(Debug)]
pub(crate) struct Wishes {
    disk: Disk,
    /// Held while the file is read and replaced.
    turn: Mutex<()>,
}

impl Wishes {
    pub(crate) fn open(data_dir: &Path) -> io::Result<Wishes> {
        Ok(Wishes { disk: Disk::open(data_dir)?, turn: Mutex::default() })
    }

    /// Notes chunks that are about to be requested from the hold.
    pub(crate) fn add(&self, descriptors: &[Descriptor]) -> io::Result<()> {
        self.change(|wishes| {
            let is_new = |wish: &&Descriptor| !descriptors.iter().any(|descriptor| descriptor.id == wish.id);
            wishes.iter().filter(is_new).chain(descriptors).cloned().collect()
        })
    }

    /// Requests the chunks that were noted before this start. One that the hold now refuses is not requested
    /// again.
    pub(crate) fn resume(&self, hold: &Hold) -> io::Result<()> {
        for wish in self.read()? {
            hold.note_dataset(wish.dataset.text());
            match hold.download_with(wish.chunk(), Priority(wish.priority)) {
                // A failed disk says nothing about the chunk, so its note has to stay.
                Err(error) if error.kind() == data_manager::ErrorKind::Io => {
                    return Err(io::Error::other(error));
                }
                Err(error) => tracing::warn!(%error, "a chunk that was asked for before is not fetched"),
                Ok(()) => {}
            }
        }
        self.settle(hold)
    }

    /// Removes the notes of chunks that are here, or that nobody wants any more.
    pub(crate) fn settle(&self, hold: &Hold) -> io::Result<()> {
        let is_open = |wish: &Descriptor| {
            hold.status(wish.id).is_some_and(|status| status.is_wanted && status.state != ChunkState::Ready)
        };
        self.change(|wishes| wishes.iter().filter(|wish| is_open(wish)).cloned().collect())
    }

    fn change(&self, change: impl FnOnce(&[Descriptor]) -> Vec<Descriptor>) -> io::Result<()> {
        let _turn = locked(&self.turn);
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
        let text = read_if_there(&self.disk, Path::new(FILE), INPUT_BYTES_MAX + 1)?;
        let Some(text) = text else { return Ok(Vec::new()) };
        parse_descriptors(&text)
            .map_err(|what| io::Error::new(ErrorKind::InvalidData, format!("{FILE}: {what}")))
    }
}
