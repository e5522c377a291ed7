//! The file `remote.json` of a restored stream, which says where the bucket has the data files that were not
//! downloaded. Without it, a directory that outlives the journal's checkpoints could not find these files, and its own
//! first checkpoint would delete them.

use std::collections::BTreeMap;
use std::path::Path;

use chunk_store::checksum;
use serde::{Deserialize, Serialize};
use versioned::Format;

use crate::error::Error;
use crate::journal::image::{DataFile, Extent, ExtentState, Image, PlacedExtent};
use crate::journal::local;
use crate::journal::object::ObjectName;
use crate::journal::store::JournalStore;
use crate::metadata::dir::{STREAMS, StreamsDir, to_json};

pub(super) const FILE: &str = "remote.json";

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct StandIns {
    pub(super) files: BTreeMap<u64, DataFile>,
}

impl StandIns {
    pub(super) fn encode(&self) -> Result<Vec<u8>, Error> {
        Ok(checksum::add(&to_json(self)?))
    }

    fn read(dir: &StreamsDir, folder: &str) -> Result<StandIns, Error> {
        Ok(dir
            .read_intact(Format::new("stand-in list", 1), &Path::new(folder).join(FILE))?
            .unwrap_or_default())
    }
}

/// Reduces a salvaged image to the data files that exist only in the bucket. The disk has a better copy of the rest.
pub(super) fn retain_stand_ins(dir: &StreamsDir, image: &mut Image) {
    for (folder, replicated) in &mut image.0 {
        if let Some(log) = &mut replicated.log {
            log.files.retain(|_, file| local::is_stand_in(dir.disk(), folder, file));
        }
    }
}

/// Adds the data files that the directory expects in the bucket, and that `image` lacks.
pub(super) fn add_missing(dir: &StreamsDir, store: &JournalStore, image: &mut Image) -> Result<(), Error> {
    for table in dir.tables()? {
        let folder = format!("{STREAMS}/{table}");
        let mut expected = StandIns::read(dir, &folder)?.files;
        expected.retain(|_, file| local::is_stand_in(dir.disk(), &folder, file));
        expected.retain(|number, file| {
            let known = image.log(&folder).and_then(|log| log.files.get(number));
            !known.is_some_and(|known| {
                known.head == file.head && known.replicated_len() >= file.replicated_len()
            })
        });
        if expected.is_empty() {
            continue;
        }
        // The image is older than the directory, so its other files may be incomplete too. They are uploaded again.
        let log = image.0.entry(folder.clone()).or_default().log.get_or_insert_default();
        log.files.retain(|_, file| local::is_stand_in(dir.disk(), &folder, file));
        for (number, mut file) in expected {
            if let Some(known) = log.files.remove(&number).filter(|known| known.head == file.head) {
                file.extents = continue_extents(store, known, &file)?;
            }
            log.files.insert(number, file);
        }
    }
    Ok(())
}

/// Returns the extents of `whole`, of which an older journal has the beginning `known`. The restore of that journal
/// has probably removed the objects of `whole`, and then the older ones are the only copy of that beginning.
fn continue_extents(store: &JournalStore, known: DataFile, whole: &DataFile) -> Result<Vec<Extent>, Error> {
    let known_len = known.replicated_len();
    let mut rest =
        whole.placed_extents().skip_while(|placed| placed.file_offset + placed.extent.len <= known_len);
    let Some(PlacedExtent { file_offset, extent }) = rest.next() else { return Ok(known.extents) };
    if store.exists(ObjectName::from_id(extent.source))? {
        return Ok(whole.extents.clone());
    }
    let remainder = Extent { len: file_offset + extent.len - known_len, state: ExtentState::Lost, ..extent };
    Ok(known.extents.into_iter().chain([remainder]).chain(rest.map(|placed| placed.extent)).collect())
}
