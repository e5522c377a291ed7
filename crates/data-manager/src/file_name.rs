//! Validates the names of a chunk's files, which come from untrusted descriptors and become paths on disk. A valid
//! name means the same on every file system, and cannot escape its directory. Pure.

use crate::on_disk::layout;
use crate::text::quoted;

/// The maximum number of files in a chunk.
pub const FILES_MAX: usize = 64;

/// The longest file name, in bytes.
pub(crate) const NAME_BYTES_MAX: usize = 128;

/// Names that are reserved for the data manager's own files in a chunk's directory, with or without an extension.
const RESERVED: [&str; 2] = [layout::MANIFEST, layout::PARTS];

/// Checks the names of all files of a chunk. The error has the first invalid name and the rule that it
/// breaks.
pub(crate) fn check_file_names<'a>(names: impl Iterator<Item = &'a str>) -> Result<(), String> {
    let mut earlier_names: arrayvec::ArrayVec<&str, FILES_MAX> = arrayvec::ArrayVec::new();
    for name in names {
        check_file_name(name)?;
        if let Some(earlier_name) =
            earlier_names.iter().find(|earlier_name| earlier_name.eq_ignore_ascii_case(name))
        {
            let rule = "is the same file on a case-insensitive file system";
            return Err(format!("file name {} {rule} as {}", quoted(name), quoted(earlier_name)));
        }
        if earlier_names.try_push(name).is_err() {
            return Err(format!("a chunk has at most {FILES_MAX} files; {} is one more", quoted(name)));
        }
    }
    if earlier_names.is_empty() {
        return Err("a chunk has at least one file".to_string());
    }
    Ok(())
}

/// Validates a single file name.
///
/// # Errors
/// Returns the name and the rule that it breaks.
pub fn check_file_name(name: &str) -> Result<(), String> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    let stem = name.split('.').next().unwrap_or(name);
    let rules = [
        (name.is_empty(), "is empty"),
        (name.len() > NAME_BYTES_MAX, "has more than 128 bytes"),
        (!name.bytes().all(is_plain), "has a character that is not one of A-Z a-z 0-9 . _ -"),
        (name.starts_with('.'), "begins with a dot"),
        (name.ends_with('.'), "ends with a dot"),
        (
            RESERVED.iter().any(|reserved| matches_reserved(name, reserved)),
            "is reserved for internal files (_chunk.json, _parts)",
        ),
        (is_windows_device(stem), "is a device on Windows"),
    ];
    match rules.into_iter().find(|(is_broken, _)| *is_broken) {
        Some((_, rule)) => Err(format!("file name {} {rule}", quoted(name))),
        None => Ok(()),
    }
}

/// Returns whether `name` is `reserved`, with or without an extension. Case is ignored.
fn matches_reserved(name: &str, reserved: &str) -> bool {
    name.split_at_checked(reserved.len()).is_some_and(|(head, tail)| {
        head.eq_ignore_ascii_case(reserved) && (tail.is_empty() || tail.starts_with('.'))
    })
}

/// Returns whether Windows reserves this name (without its extension) for a device, like `NUL` or `COM1`.
fn is_windows_device(stem: &str) -> bool {
    let is_one_of =
        |name: &str, devices: &[&str]| devices.iter().any(|device| name.eq_ignore_ascii_case(device));
    let without_port_number = stem.strip_suffix(|last| matches!(last, '1'..='9'));
    is_one_of(stem, &["CON", "PRN", "AUX", "NUL"])
        || without_port_number.is_some_and(|kind| is_one_of(kind, &["COM", "LPT"]))
}

#[cfg(test)]
#[path = "../tests/unit/file_name.rs"]
mod tests;
