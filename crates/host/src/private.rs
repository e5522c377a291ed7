//! Keeps the other users of the machine out of a directory.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

/// The setgid and group-write bits. A directory with both is shared with its group, like a Kubernetes volume with an
/// `fsGroup`.
const FOR_GROUP: u32 = 0o2020;

/// Restricts a directory to its owner, and to its group if the directory is setgid and group-writable.
///
/// # Errors
/// If it does not exist, or is open to others and belongs to another user.
pub fn make_private(dir: &Path) -> io::Result<()> {
    let mode = fs::metadata(dir)?.permissions().mode() & 0o7777;
    let private = mode & if mode & FOR_GROUP == FOR_GROUP { 0o7770 } else { 0o7700 };
    if private == mode { Ok(()) } else { fs::set_permissions(dir, Permissions::from_mode(private)) }
}

/// Removes from `dir` each permission for the group and for others that `original` lacks.
///
/// # Errors
/// If one of them does not exist, or `dir` needs a change and belongs to another user.
pub fn restrict_like(dir: &Path, original: &Path) -> io::Result<()> {
    let own = fs::metadata(dir)?;
    let original = fs::metadata(original)?;
    let for_others = original.mode() & 0o007;
    // If the groups differ, the members of this directory's group count as others for the original.
    let for_group = if own.gid() == original.gid() { original.mode() & 0o070 } else { for_others << 3 };
    let mode = own.mode() & 0o7777;
    let restricted = mode & (0o7700 | for_group | for_others);
    if restricted == mode { Ok(()) } else { fs::set_permissions(dir, Permissions::from_mode(restricted)) }
}
