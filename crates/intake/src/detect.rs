//! Detects the format of input from its first bytes.

use crate::error::Error;
use crate::json::JsonReader;
use crate::window::{TARGET_BUFFER_BYTES, Window};

/// The magic bytes of unsupported formats that people commonly send, each with advice for the error message.
const UNSUPPORTED_FORMATS: [(&[u8], &str); 11] = [
    (b"PK\x03\x04", "a ZIP archive or an Excel workbook: extract it, or save the sheet as CSV"),
    (b"\xd0\xcf\x11\xe0", "an Excel workbook: save the sheet as CSV"),
    (b"PAR1\x15", "a Parquet file: load it with `loghold append NAME FILE`, not piped or compressed"),
    (b"ARROW1\0", "a Feather or Arrow file: convert it to Parquet"),
    (b"Obj\x01", "an Avro file: convert it to Parquet or JSON"),
    (b"\xfd7zXZ", "compressed with xz: decompress it, or use gzip or zstd"),
    (b"BZh91AY", "compressed with bzip2: decompress it, or use gzip or zstd"),
    (b"\x04\x22\x4d\x18", "compressed with LZ4: decompress it, or use gzip or zstd"),
    (b"\x1f\x8b", "compressed twice: compress it only once"),
    (b"```", "inside a Markdown code fence: remove the lines with ```"),
    (b"<?xml", "XML: convert it to JSON"),
];

/// How many leading bytes of the input are checked for binary content. Input counts as binary if its first line has a
/// NUL, or if these bytes have more than two. Text may have a stray NUL.
const BINARY_CHECK_BYTES: usize = 512;

/// The tags with which web pages begin.
const HTML_TAGS: [&str; 15] = [
    "!doctype", "br", "p", "link", "center", "html", "head", "body", "meta", "title", "script", "style",
    "div", "h1", "table",
];

const TAR_MAGIC_AT: usize = 257;

/// Fails if the decoded input is binary, or in a known unsupported format.
pub(crate) fn ensure_text(head: &[u8]) -> Result<(), Error> {
    let head = head.get(..BINARY_CHECK_BYTES).unwrap_or(head);
    let is_binary = memchr::memchr2(0, b'\n', head).is_some_and(|first| head.get(first) == Some(&0))
        || memchr::memchr_iter(0, head).count() > 2;
    let recognized = UNSUPPORTED_FORMATS
        .iter()
        .find(|(magic, _)| head.starts_with(magic))
        .map(|(_, description)| *description);
    let binary = match head.get(TAR_MAGIC_AT..) {
        Some([b'u', b's', b't', b'a', b'r', ..]) => "a tar archive: extract it",
        _ if head.starts_with(b"ORC") => "an ORC file: convert it to Parquet",
        _ => {
            "binary, or text in UTF-32 or in UTF-16 without a byte order mark: send UTF-8, or name the encoding, as with \
              `loghold append --encoding utf-16le`"
        }
    };
    match recognized.or(is_binary.then_some(binary)) {
        Some(description) => Err(Error::Unsupported(format!("the input is {description}"))),
        None => Ok(()),
    }
}

/// Returns whether the input begins like a web page, such as the login page that a failed download has saved.
pub(crate) fn is_html(head: &[u8]) -> bool {
    let Some(tag) = head.trim_ascii_start().strip_prefix(b"<") else { return false };
    tag.starts_with(b"!--")
        || HTML_TAGS.iter().any(|name| match tag.split_at_checked(name.len()) {
            Some((start, _)) if !start.eq_ignore_ascii_case(name.as_bytes()) => false,
            // Some exports name their columns like `<TITLE>,<DATE>`.
            Some((_, [b'>', b',' | b';' | b'\t' | b'|', ..])) | None => false,
            Some((_, rest)) => {
                rest.first().is_some_and(|next| b">/".contains(next) || next.is_ascii_whitespace())
            }
        })
}

/// Returns whether `head` has a complete line that is not blank.
pub(crate) fn has_line(head: &[u8]) -> bool {
    head.trim_ascii_start().contains(&b'\n')
}

/// Returns whether the input is meant to be JSON. A leading bracket is not enough, because log lines such as `[INFO]
/// ready` have one too.
pub(crate) fn is_json(head: &[u8]) -> bool {
    let head = head.trim_ascii_start();
    let second = head.get(1..).unwrap_or_default().trim_ascii_start().first();
    match (head.first(), second) {
        (Some(b'{'), Some(b'"' | b'}') | None) | (Some(b'['), Some(b'{') | None) | (Some(0x1e), _) => true,
        (Some(b'['), _) => {
            let line = head.split(|byte| *byte == b'\n').next().unwrap_or_default();
            let mut window = Window::new(Box::new(line), 2 * TARGET_BUFFER_BYTES);
            let mut json = JsonReader::default();
            loop {
                match json.next(&mut window) {
                    Ok(Some(_)) => {}
                    Ok(None) => return true,
                    // A parse error at the very end of the first line only means that the JSON array continues on the
                    // next line, so the input still counts as JSON.
                    Err(_) => return window.peek().is_none(),
                }
            }
        }
        _ => false,
    }
}
