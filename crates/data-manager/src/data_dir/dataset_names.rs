//! `DatasetNames`: remembers the names of datasets, so that reports can show them. The rest of the data manager uses
//! only a dataset's id, the SHA-256 of its name, from which the name cannot be recovered.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Mutex;

use host::{Disk, if_exists};

use crate::data_chunk::{DatasetId, dataset_id};
use crate::data_dir::reading::read_text;
use crate::dataset::Dataset;
use crate::on_disk::layout;
use crate::sync::lock;

/// The maximum number of names that are stored.
const NAMES_MAX: usize = 10_000;
const FILE_BYTES_MAX: u64 = 4 << 20;

/// The known names. They are stored in a data directory, one per line.
#[derive(Debug)]
pub(crate) struct DatasetNames {
    /// Where the names are stored. `None` if nothing may be written.
    disk: Option<Disk>,
    /// Locked for lookups, and while a new name is stored.
    names: Mutex<BTreeMap<DatasetId, String>>,
}

impl DatasetNames {
    /// Reads the names in a data directory. New names are written there only if `is_owned` is set. An unreadable file
    /// counts as empty, and names are added again as they are used.
    pub(crate) fn read(disk: Option<&Disk>, is_owned: bool) -> DatasetNames {
        let text = disk.map(|disk| read_text(disk, Path::new(layout::NAMES), FILE_BYTES_MAX));
        let text = text.unwrap_or_default();
        let names = text.lines().take(NAMES_MAX).map(|name| (dataset_id(name), name.to_owned())).collect();
        DatasetNames { disk: disk.filter(|_| is_owned).cloned(), names: Mutex::new(names) }
    }

    pub(crate) fn of(&self, id: &DatasetId) -> Option<String> {
        lock(&self.names).get(id).cloned()
    }

    /// Stores a name, unless it is invalid, or is really a hexadecimal id.
    pub(crate) fn register(&self, name: &str) {
        let id = dataset_id(name);
        let mut names = lock(&self.names);
        // A million chunks may have the same dataset, so this looks for a known name first.
        let is_new = !names.contains_key(&id) && names.len() < NAMES_MAX;
        if is_new && Dataset::parse(name).is_ok_and(|dataset| dataset.id == id) {
            names.insert(id, name.to_owned());
            // If this fails, a later run stores the name when it is used again.
            let _unwritten = self.disk.as_ref().map(|disk| append(disk, name));
        }
    }
}

/// Appends a name to the file. A crash may leave a partial line, which is harmless, because it matches no dataset's id.
fn append(disk: &Disk, name: &str) -> io::Result<()> {
    let path = Path::new(layout::NAMES);
    let file = match if_exists(disk.edit_file(path))? {
        Some(file) => file,
        None => disk.create_file(path)?,
    };
    let end = file.len()?;
    let mut last_byte = *b"\n";
    if let Some(last_offset) = end.checked_sub(1) {
        file.read_exact_at(&mut last_byte, last_offset)?;
    }
    let separator = if last_byte == *b"\n" { "" } else { "\n" };
    file.write_all_at(format!("{separator}{name}\n").as_bytes(), end)
}

#[cfg(test)]
mod tests {
    use host::sim::SimDisk;

    use super::*;

    #[test]
    fn a_name_is_known_to_the_next_run_and_an_id_is_none() {
        let disk = SimDisk::new(1).disk();
        disk.create_dir(Path::new(layout::CATALOGUE)).unwrap();
        let names = DatasetNames::read(Some(&disk), true);
        let id = crate::data_chunk::hex_id(&dataset_id("weather"));
        for name in ["weather", "", "s3://blocks of ü", "two\nlines", id.as_str(), "weather"] {
            names.register(name);
        }
        let again = DatasetNames::read(Some(&disk), false);
        assert_eq!(again.of(&dataset_id("weather")).as_deref(), Some("weather"));
        assert_eq!(again.of(&dataset_id("s3://blocks of ü")).as_deref(), Some("s3://blocks of ü"));
        assert_eq!(again.names.lock().unwrap().len(), 2);
        again.register("seen");
        assert_eq!(again.of(&dataset_id("seen")).as_deref(), Some("seen"));
        assert_eq!(DatasetNames::read(Some(&disk), true).of(&dataset_id("seen")), None, "it only looks");
        let file = disk.edit_file(Path::new(layout::NAMES)).unwrap();
        file.write_all_at(b"tor", file.len().unwrap()).unwrap();
        DatasetNames::read(Some(&disk), true).register("whole");
        assert_eq!(
            read_text(&disk, Path::new(layout::NAMES), FILE_BYTES_MAX),
            "weather\ns3://blocks of ü\ntor\nwhole\n"
        );
    }
}
