//! Keeps the streams of a data directory that a journal may lack, as a data directory of their own.
//!
//! A server that starts on that directory with `--take-over` appends its records to the store's streams.

use std::path::{Path, PathBuf};

use host::if_exists;

use crate::error::Error;
use crate::metadata::dir::{SET_ASIDE, STREAMS, StreamsDir};
use crate::metadata::identity::IDENTITY;

/// No table has a dot in its name, so this prefix cannot collide with a single stream that was set aside.
const PREFIX: &str = "data.";

impl StreamsDir {
    /// Moves all streams into a data directory below `set-aside`. `id` names the directory's last claim, so that an
    /// interrupted move continues in the same place.
    pub(crate) fn set_history_aside(&self, id: &str) -> Result<(), Error> {
        let tables = self.tables()?;
        if tables.is_empty() {
            return Ok(());
        }
        let disk = self.disk();
        let id: String = id.chars().filter(char::is_ascii_alphanumeric).take(16).collect();
        let mut target = Path::new(SET_ASIDE).join(format!("{PREFIX}{id}"));
        let is_taken =
            |target: &Path| tables.iter().any(|table| disk.stat(&target.join(STREAMS).join(table)).is_ok());
        while is_taken(&target) {
            target.as_mut_os_string().push("_");
        }
        self.create_private_folder(SET_ASIDE)?;
        disk.create_dir_all(&target.join(STREAMS))?;
        if let Some(identity) = self.read(Path::new(IDENTITY))? {
            disk.publish_file(&target.join(IDENTITY), &identity)?;
        }
        for table in &tables {
            self.rename_folder(&Path::new(STREAMS).join(table), &target.join(STREAMS).join(table))?;
        }
        disk.sync_dir(&target.join(STREAMS))?;
        disk.sync_dir(Path::new(STREAMS))?;
        warn(&self.root().join(target));
        Ok(())
    }

    /// Returns the data directories that [`StreamsDir::set_history_aside`] has created.
    pub(crate) fn histories_set_aside(&self) -> Result<Vec<PathBuf>, Error> {
        let entries = if_exists(self.disk().list(Path::new(SET_ASIDE)))?.unwrap_or_default();
        let own = entries.into_iter().filter(|entry| entry.name.to_string_lossy().starts_with(PREFIX));
        Ok(own.map(|entry| self.root().join(SET_ASIDE).join(entry.name)).collect())
    }

    /// Repeats the advice for streams that were set aside earlier, because no erasure reaches them.
    pub(crate) fn warn_about_histories_set_aside(&self) {
        self.histories_set_aside().unwrap_or_default().iter().for_each(|path| warn(path));
    }
}

fn warn(path: &Path) {
    tracing::warn!(
        "{0} has streams with records that the store may lack, because the store was restored, replaced or \
         corrupted. To append those records to the store's streams, stop the namespace's servers, run `loghold \
         serve {0} --take-over` with your usual options, and stop it again. Unless that run warns of a log that \
         it could not append completely, then remove the directory, because erasures do not apply to it",
        path.display()
    );
}
