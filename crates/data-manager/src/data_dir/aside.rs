//! Clears a path that the data manager reserves in a data directory, if something that it did not create is there:
//! for instance, a file where it needs a directory. That file is renamed and never deleted, because it may be a
//! user's.

use std::io;
use std::path::Path;

use host::Disk;

/// The maximum number of suffixes to try.
const ASIDE_MAX: u32 = 1_024;

/// Durably renames the file or directory at `path` to `<path>.aside-N`, and logs a warning.
pub(crate) fn move_aside(disk: &Disk, path: &Path) -> io::Result<()> {
    let parent = path.parent().unwrap_or(Path::new(""));
    for number in 1..=ASIDE_MAX {
        // The data manager uses no such name itself. Only a suffix is added, so a dot file stays a dot file.
        let aside = path.with_added_extension(format!("aside-{number}"));
        match disk.rename(path, &aside) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(error),
            Ok(()) => {
                disk.sync_dir(parent)?;
                let path = disk.root().join(path);
                let aside = disk.root().join(aside);
                tracing::warn!(path = %path.display(), aside = %aside.display(), "a foreign file at a reserved path was moved aside");
                return Ok(());
            }
        }
    }
    let reason = format!("{} was moved aside too many times: remove the earlier copies", path.display());
    Err(io::Error::new(io::ErrorKind::AlreadyExists, reason))
}
