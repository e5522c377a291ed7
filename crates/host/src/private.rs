//! Keeps the other users of the machine out of a directory.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

/// A directory that passes on its group and lets that group write is meant for the whole group, as a volume with an `fsGroup` is.
const FOR_GROUP: u32 = 0o2020;

/// Lets only the owner of a directory enter it, and its group if it is meant for that.
///
/// # Errors
/// If it does not exist, or is open to others and belongs to another user.
pub fn make_private(dir: &Path) -> io::Result<()> {
    let mode = fs::metadata(dir)?.permissions().mode() & 0o7777;
    let private = mode & if mode & FOR_GROUP == FOR_GROUP { 0o7770 } else { 0o7700 };
    if private == mode { Ok(()) } else { fs::set_permissions(dir, Permissions::from_mode(private)) }
}

/// Takes from a directory each permission for its group and for others that `original` lacks.
///
/// # Errors
/// If one of them does not exist, or `dir` needs a change and belongs to another user.
pub fn restrict_like(dir: &Path, original: &Path) -> io::Result<()> {
    let own = fs::metadata(dir)?;
    let original = fs::metadata(original)?;
    let for_others = original.mode() & 0o007;
    // To the original, the members of another group are others.
    let for_group = if own.gid() == original.gid() { original.mode() & 0o070 } else { for_others << 3 };
    let mode = own.mode() & 0o7777;
    let restricted = mode & (0o7700 | for_group | for_others);
    if restricted == mode { Ok(()) } else { fs::set_permissions(dir, Permissions::from_mode(restricted)) }
}
