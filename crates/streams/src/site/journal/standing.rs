//! `Standing`: how a directory relates to its journal. It is the file `journal`, which is overwritten in place, so that a
//! full disk can write it.

use std::io;
use std::path::Path;

use host::{Disk, if_there};

use crate::error::Error;
use crate::site::dir::StreamsDir;

const FILE: &str = "journal";
const MAGIC: &[u8; 8] = b"LOGHSTA1";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Standing {
    /// The claim and the number of the last entry that the directory has begun to put. If the journal has a later one, this is
    /// an old copy, or another daemon has gone on.
    pub(super) end: (u64, u64),
    /// Whether the journal has all that was acknowledged here, so that the directory can be given up.
    pub(super) is_covered: bool,
}

impl Standing {
    /// That of a directory without records.
    pub(super) const EMPTY: Standing = Standing { end: (0, 0), is_covered: true };

    /// A file that is missing or torn says the least.
    pub(super) fn of(dir: &StreamsDir) -> Result<Standing, Error> {
        let mut bytes = [0; 32];
        if let Some(file) = if_there(dir.disk().open_file(Path::new(FILE)))? {
            file.read_up_to_at(&mut bytes, 0)?;
        }
        let [_, claim, number, [flag, ..]] = bytes.as_chunks::<8>().0 else { return Err(Error::Interrupted) };
        let read = Standing {
            end: (u64::from_le_bytes(*claim), u64::from_le_bytes(*number)),
            is_covered: *flag == 1,
        };
        if read.encode() == bytes {
            return Ok(read);
        }
        Ok(Standing { is_covered: dir.tables()?.is_empty() && dir.removals()?.is_empty(), ..Standing::EMPTY })
    }

    pub(super) fn save(self, disk: &Disk) -> io::Result<()> {
        match if_there(disk.edit_file(Path::new(FILE)))? {
            Some(file) => file.write_all_at(&self.encode(), 0).and_then(|()| file.sync()),
            None => disk.publish_written(Path::new(FILE), |file| {
                file.overwrite_in_place();
                file.write_all_at(&self.encode(), 0)
            }),
        }
    }

    fn encode(self) -> Vec<u8> {
        let mut bytes = [*MAGIC, self.end.0.to_le_bytes(), self.end.1.to_le_bytes()].concat();
        bytes.extend(u32::from(self.is_covered).to_le_bytes());
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        bytes
    }
}
