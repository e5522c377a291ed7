//! Tells the files of a newer version from corrupt ones.

use std::path::Path;

use host::Disk;
use versioned::Format;

use crate::error::Error;

/// Returns [`Error::NewerFormat`] if the file at `path` has a version that this program does not read yet.
pub(crate) fn ensure_not_newer(format: Format, version: u16, disk: &Disk, path: &Path) -> Result<(), Error> {
    let checked = format.ensure_not_newer(version.into());
    checked.map_err(|newer| Error::NewerFormat { path: disk.root().join(path), what: newer.to_string() })
}
