//! The folders of *diverged logs*: earlier states of a local stream, with records that the stream may lack.
//!
//! `strays/<table>.<n>` is one such stream folder. `strays/<table>.0` exists while the stream's log is being joined with its
//! table, so that the next start continues. Whatever is in it is an unfinished copy.

use std::path::Path;

use host::if_exists;
use rtrans::{Log, Reader, TransId};
use serde::de::DeserializeOwned;

use crate::error::Error;
use crate::metadata::StreamMetadata;
use crate::metadata::dir::{
    DIVERGED, ERASURES, LOG, METADATA_FILE, REPLACEMENT_MARKER, STREAMS, StreamsDir, stream_folder,
    stream_path,
};

#[derive(Debug)]
pub(crate) struct DivergedLog<T> {
    pub(crate) metadata: StreamMetadata,
    pub(crate) erasures: Vec<T>,
    pub(crate) log: Reader,
    /// Whether it is a renumbered copy that an earlier version made, and that the store may not know.
    pub(crate) is_unregistered: bool,
}

impl StreamsDir {
    /// Returns the tables that have a diverged log or an unfinished join.
    pub(crate) fn diverged_tables(&self) -> Result<Vec<String>, Error> {
        Ok(self.diverged_folders()?.iter().map(|name| split_name(name).0.to_owned()).collect())
    }

    /// Returns the names of a table's diverged logs, oldest first.
    pub(crate) fn diverged_logs(&self, table: &str) -> Result<Vec<String>, Error> {
        let entries = if_exists(self.disk().list(Path::new(DIVERGED)))?.unwrap_or_default();
        let mut names = Vec::new();
        for name in entries.into_iter().filter_map(|entry| entry.name.into_string().ok()) {
            if split_name(&name).0 == table
                && name != marker_of(table)
                && self.is_own_folder(DIVERGED, &name)?
            {
                names.push(name);
            }
        }
        names.sort_by_key(|name| split_name(name).1);
        Ok(names)
    }

    fn diverged_folders(&self) -> Result<Vec<String>, Error> {
        if if_exists(self.disk().stat(Path::new(DIVERGED)))?.is_none() {
            return Ok(Vec::new());
        }
        self.own_folders(DIVERGED)
    }

    /// Moves a local stream out of the way of a restore from the journal.
    pub(crate) fn move_to_diverged(&self, table: &str) -> Result<(), Error> {
        if if_exists(self.disk().stat(&stream_folder(table)))?.is_none() {
            return Ok(());
        }
        self.create_private_folder(DIVERGED)?;
        self.move_stream(STREAMS, table, DIVERGED, &self.next_name(table)?)
    }

    /// Copies a stream to a diverged log, with the data files from the record `first` on. The rename is the commit point.
    pub(crate) fn copy_to_diverged(&self, table: &str, log: &Log, first: TransId) -> Result<(), Error> {
        let end = |log: &Reader| log.place(log.next_id());
        if let Some(newest) = self.diverged_logs(table)?.last()
            && let Ok(copy) =
                self.log_location_at(&Path::new(DIVERGED).join(newest).join(LOG), table).open_reader()
            && end(&copy) == end(log.reader())
            && !copy.is_absent(first)
        {
            // An earlier attempt has failed after this step.
            return Ok(());
        }
        let folder = Path::new(DIVERGED).join(marker_of(table));
        self.delete_stream_folder(&folder)?;
        self.begin_join(table)?;
        if let Err(error) = self.copy_stream(table, log, first, &folder) {
            let _frees_a_full_disk = self.delete_stream_folder(&folder);
            return Err(error);
        }
        self.move_stream(DIVERGED, &marker_of(table), DIVERGED, &self.next_name(table)?)
    }

    fn copy_stream(&self, table: &str, log: &Log, first: TransId, folder: &Path) -> Result<(), Error> {
        log.copy_from(first, self.disk(), &folder.join(LOG))?;
        for name in [ERASURES, METADATA_FILE] {
            if let Some(bytes) = self.read(&stream_path(table, name))? {
                self.disk().publish_file(&folder.join(name), &bytes)?;
            }
        }
        Ok(())
    }

    fn next_name(&self, table: &str) -> Result<String, Error> {
        let last = self.diverged_logs(table)?.last().map_or(0, |name| split_name(name).1);
        Ok(format!("{table}.{}", last + 1))
    }

    pub(crate) fn begin_join(&self, table: &str) -> Result<(), Error> {
        self.create_private_folder(DIVERGED)?;
        Ok(self.disk().create_dir_all(&Path::new(DIVERGED).join(marker_of(table)))?)
    }

    pub(crate) fn is_joining(&self, table: &str) -> bool {
        self.disk().stat(&Path::new(DIVERGED).join(marker_of(table))).is_ok()
    }

    pub(crate) fn end_join(&self, table: &str) -> Result<(), Error> {
        self.remove_diverged(&marker_of(table))
    }

    pub(crate) fn open_diverged<T: DeserializeOwned>(&self, name: &str) -> Result<DivergedLog<T>, Error> {
        let folder = Path::new(DIVERGED).join(name);
        let metadata = self.metadata_at(&folder.join(METADATA_FILE)).map_err(|error| error.source)?;
        let metadata = metadata.ok_or_else(|| Error::data_dir(format!("it has no {METADATA_FILE}")))?;
        let renumbered = self.read_erasures(&folder.join(LOG).join(REPLACEMENT_MARKER))?;
        let is_unregistered = renumbered.is_some();
        let erasures = renumbered.or(self.read_erasures(&folder.join(ERASURES))?).unwrap_or_default();
        let log = self.log_location_at(&folder.join(LOG), &metadata.name).open_reader()?;
        Ok(DivergedLog { metadata, erasures, log, is_unregistered })
    }

    /// Deletes a diverged log. It is renamed first, so that no start takes its remains for a damaged log.
    pub(crate) fn remove_diverged(&self, name: &str) -> Result<(), Error> {
        let folder = Path::new(DIVERGED).join(name);
        let marker = Path::new(DIVERGED).join(marker_of(split_name(name).0));
        if if_exists(self.disk().stat(&folder))?.is_none() {
            return Ok(());
        }
        if folder != marker {
            self.delete_stream_folder(&marker)?;
            self.rename_folder(&folder, &marker)?;
            self.disk().sync_dir(Path::new(DIVERGED))?;
        }
        self.delete_stream_folder(&marker)?;
        Ok(self.disk().sync_dir(Path::new(DIVERGED))?)
    }

    /// Keeps a diverged log that has the only copy of some records, and reports why.
    pub(crate) fn set_diverged_aside(&self, name: &str, reason: &Error) -> Result<(), Error> {
        let path = self.set_aside_from(DIVERGED, name)?;
        tracing::warn!(table = split_name(name).0, "{reason}, so its log was moved to {}", path.display());
        Ok(())
    }
}

fn marker_of(table: &str) -> String {
    format!("{table}.0")
}

/// Returns the table and the number in the name of a diverged log. Earlier versions gave it no number.
pub(super) fn split_name(name: &str) -> (&str, u64) {
    let numbered = name.split_once('.').and_then(|(table, number)| Some((table, number.parse().ok()?)));
    numbered.unwrap_or((name, 0))
}
