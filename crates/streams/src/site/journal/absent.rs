//! Fetches the old files of a log from the journal, when somebody reads their records.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};

use chunk_store::Store;
use host::locked;
use rtrans::AbsentFiles;

use crate::error::Error;
use crate::site::dir::STREAMS;
use crate::site::journal::image::Image;
use crate::site::journal::shelf::Shelf;

/// The files of all logs of an image.
#[derive(Clone, Debug)]
pub(crate) struct OldFiles {
    pub(super) shelf: Shelf,
    pub(super) image: Arc<Mutex<Image>>,
    /// Held while an extent is in memory, so that many consumers take no more than one.
    pub(super) turn: Arc<Mutex<()>>,
    /// The files whose last fetch has met a damaged object, by their folders and numbers.
    pub(super) damaged: Arc<Mutex<BTreeMap<(String, u64), Damage>>>,
}

/// The head of a file, which tells it from one of a later stream with the same folder, and what is wrong with it.
type Damage = (Vec<u8>, Error);

#[derive(Debug)]
struct OfLog(OldFiles, String);

impl OldFiles {
    /// Reads the journal of a daemon that may be running.
    pub(crate) fn read(store: &Store, namespace: &str) -> Result<OldFiles, Error> {
        let shelf = Shelf::new(store, namespace, 1)?;
        let after = shelf.list()?.base().map_or(0, |base| base.place().0) + 1;
        let image = shelf.read(after, &|| ())?.unwrap_or_default().image;
        Ok(OldFiles {
            shelf,
            image: Arc::new(Mutex::new(image)),
            turn: Arc::default(),
            damaged: Arc::default(),
        })
    }

    /// Says which damage a reader has met in a file that its log still has. It waits for nothing.
    pub(super) fn damage(&self) -> Option<String> {
        let damaged = locked(&self.damaged).clone();
        let is_kept = |(folder, number): &(String, u64), head: &[u8]| {
            let image = locked(&self.image);
            image.log(folder).and_then(|log| log.files.get(number)).is_some_and(|file| file.head.0 == head)
        };
        let ((folder, _), (_, error)) = damaged.iter().find(|(file, (head, _))| is_kept(file, head))?;
        Some(format!("old records of {folder} cannot be fetched from the bucket: {error}"))
    }

    pub(crate) fn of(&self, table: &str) -> Arc<dyn AbsentFiles> {
        Arc::new(OfLog(self.clone(), format!("{STREAMS}/{table}")))
    }
}

impl AbsentFiles for OfLog {
    fn fetch(&self, number: u64, head: &[u8], into: &mut dyn io::Write) -> io::Result<()> {
        let OfLog(OldFiles { shelf, image, turn, damaged }, folder) = self;
        let file = locked(image).log(folder).and_then(|log| log.files.get(&number).cloned());
        let unknown = || {
            io::Error::other(
                "old records are only in the journal, which has not been read yet or has lost them",
            )
        };
        for extent in file.filter(|file| file.head.0 == head).ok_or_else(unknown)?.extents {
            let _turn = locked(turn);
            let failed = |error: Error| {
                if matches!(error, Error::Tables(sealer::Error::Damaged { .. })) {
                    locked(damaged).insert((folder.clone(), number), (head.to_vec(), error.clone()));
                }
                io::Error::other(format!("old records cannot be fetched from the bucket: {error}"))
            };
            into.write_all(&shelf.get_extent(extent).map_err(failed)?)?;
        }
        locked(damaged).remove(&(folder.clone(), number));
        Ok(())
    }
}
