//! Reads a whole input file, or all of stdin, with a size limit that is enforced before memory fills up.

use std::io::{self, Read};
use std::path::Path;

use encoding_rs::Encoding;
use host::{Disk, if_exists};

use crate::process::exit::{CommandError, CommandResult};

/// Reads a file, or stdin if the path is `-`.
pub fn read_input(path: &Path, bytes_max: usize) -> CommandResult<Vec<u8>> {
    let shown = display_name(path);
    let bytes = if path.as_os_str() == "-" {
        read_bounded(io::stdin().lock(), bytes_max)
    } else {
        open(path).and_then(|file| read_file(file, bytes_max))
    };
    let bytes = bytes.map_err(|error| CommandError::io(format!("reading {shown}"), &error))?;
    bytes.ok_or_else(|| CommandError::usage(format!("{shown} is larger than {} MiB", bytes_max >> 20)))
}

/// Like [`read_input`], but strips a byte order mark and converts UTF-16 to UTF-8.
pub fn read_text(path: &Path, bytes_max: usize) -> CommandResult<Vec<u8>> {
    read_input(path, bytes_max).map(as_utf8)
}

/// Reads a file of keys or tokens. Users sometimes pass the secret itself instead of a path, so the error omits a
/// missing path that looks like a secret.
pub fn read_secrets(path: &Path, bytes_max: usize) -> CommandResult<Vec<u8>> {
    let name = path.to_string_lossy();
    let may_be_secret =
        name.contains(':') || (name.len() >= 16 && !name.starts_with('/') && !name.contains('.'));
    read_text(path, bytes_max).map_err(|failure| match open(path) {
        Err(error) if may_be_secret && error.kind() == io::ErrorKind::NotFound => {
            CommandError::io("reading the key or token file", &error)
                .hint("the option expects a file name, not the secret itself")
        }
        _ => failure,
    })
}

/// Reads up to `bytes_max` bytes of a file. Returns `None` if the file does not exist.
pub fn read_if_exists(disk: &Disk, path: &Path, bytes_max: usize) -> io::Result<Option<Vec<u8>>> {
    let Some(file) = if_exists(disk.open_file(path))? else { return Ok(None) };
    file.read_all(bytes_max as u64).map(Some)
}

/// Strips the byte order mark that Windows editors and spreadsheets write, and converts UTF-16 to UTF-8.
pub fn as_utf8(bytes: Vec<u8>) -> Vec<u8> {
    let text = Encoding::for_bom(&bytes).and_then(|(encoding, mark)| {
        let text = encoding.decode_without_bom_handling_and_without_replacement(bytes.get(mark..)?)?;
        Some(text.into_owned())
    });
    text.map_or(bytes, String::into_bytes)
}

/// Returns a path for use in messages, with `stdin` for `-`.
pub fn display_name(path: &Path) -> String {
    if path.as_os_str() == "-" { "stdin".to_string() } else { path.display().to_string() }
}

/// Opens a file that the user named, for reading.
#[expect(clippy::disallowed_methods, reason = "the user's own file is no part of the hold's disk")]
pub fn open(path: &Path) -> io::Result<std::fs::File> {
    std::fs::File::open(path)
}

/// Reads a file, or returns `None` if it exceeds `bytes_max`. An oversized regular file is rejected without being read.
fn read_file(file: std::fs::File, bytes_max: usize) -> io::Result<Option<Vec<u8>>> {
    let len = usize::try_from(file.metadata()?.len()).unwrap_or(usize::MAX);
    if len > bytes_max { Ok(None) } else { read_bounded(file, bytes_max) }
}

/// Reads to the end, or returns `None` if the input exceeds `bytes_max`.
fn read_bounded(reader: impl Read, bytes_max: usize) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = Vec::new();
    let limit = u64::try_from(bytes_max).unwrap_or(u64::MAX).saturating_add(1);
    reader.take(limit).read_to_end(&mut bytes)?;
    Ok((bytes.len() <= bytes_max).then_some(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_the_same_however_it_was_saved() {
        let text = "{\"a\": \"é😀\"}";
        let marked = [b"\xef\xbb\xbf", text.as_bytes()].concat();
        let little = [vec![0xff, 0xfe], text.encode_utf16().flat_map(u16::to_le_bytes).collect()].concat();
        let big = [vec![0xfe, 0xff], text.encode_utf16().flat_map(u16::to_be_bytes).collect()].concat();
        for saved in [text.as_bytes().to_vec(), marked, little, big] {
            assert_eq!(as_utf8(saved), text.as_bytes());
        }
        // Invalid UTF-16 after a byte order mark is returned unchanged.
        assert_eq!(as_utf8(vec![0xff, 0xfe, 0]), [0xff, 0xfe, 0]);
        assert_eq!(as_utf8(vec![0xff, 0xfe, 0, 0xd8]), [0xff, 0xfe, 0, 0xd8]);
    }
}
