//! Validation of paths below the root of a disk, against path traversal.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use crate::errors::invalid;

/// Returns the path with its plain components only. The empty path is the root.
///
/// Absolute paths, `..` and zero bytes are `InvalidInput`, because none of them can name something inside the
/// root.
pub(crate) fn checked_relative(path: &Path) -> io::Result<PathBuf> {
    let mut clean = PathBuf::with_capacity(path.as_os_str().len());
    for component in path.components() {
        match component {
            Component::Normal(name) if name.as_bytes().contains(&0) => {
                return Err(invalid("a name contains a zero byte"));
            }
            Component::Normal(name) => clean.push(name),
            Component::CurDir => {}
            Component::ParentDir => return Err(invalid("`..` would leave the root")),
            Component::RootDir | Component::Prefix(_) => {
                return Err(invalid("the path is not relative to the root"));
            }
        }
    }
    Ok(clean)
}

/// Returns the directory that contains an entry, and the entry's name. The root has neither and is
/// `InvalidInput`.
pub(crate) fn split(path: &Path) -> io::Result<(&Path, &OsStr)> {
    match (path.parent(), path.file_name()) {
        (Some(parent), Some(name)) => Ok((parent, name)),
        _ => Err(invalid("the root itself cannot be created, moved or removed")),
    }
}

/// Returns whether some file system treats these names as the same: they differ at most in ASCII case, and in
/// trailing dots, which FAT and exFAT drop.
pub fn may_collide(one: impl AsRef<OsStr>, other: impl AsRef<OsStr>) -> bool {
    let [one, other] = [one.as_ref(), other.as_ref()].map(OsStr::to_string_lossy);
    one.trim_end_matches('.').eq_ignore_ascii_case(other.trim_end_matches('.'))
}

/// Returns whether NFS or libfuse has given this name to a file that was deleted while it is open.
pub(crate) fn is_deleted_open_file(name: &[u8]) -> bool {
    let number = name.strip_prefix(b".nfs").or_else(|| name.strip_prefix(b".fuse_hidden"));
    number.is_some_and(|digits| digits.len() >= 16 && digits.iter().all(u8::is_ascii_hexdigit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_may_collide_by_case_and_trailing_dots() {
        assert!(may_collide("billing", "Billing..") && may_collide("a.", "a"));
        assert!(!may_collide(".a", "a") && !may_collide("a.b", "ab"));
    }

    #[test]
    fn a_path_inside_keeps_its_plain_components_only() {
        for (given, clean) in
            [("a/b", "a/b"), ("./a//b/.", "a/b"), ("a/", "a"), ("", ""), (".", ""), ("...", "...")]
        {
            assert_eq!(checked_relative(Path::new(given)).unwrap(), Path::new(clean), "{given:?}");
        }
    }

    #[test]
    fn a_path_that_may_leave_the_root_is_refused() {
        for given in ["..", "a/../b", "a/..", "/", "/a", "a\0b"] {
            assert_eq!(
                checked_relative(Path::new(given)).unwrap_err().kind(),
                io::ErrorKind::InvalidInput,
                "{given:?}"
            );
        }
    }
}
