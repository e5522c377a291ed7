//! Turns the body of a request into lines, each of which is a record.

use crate::error::{Error, size};
use crate::format::{Declared, Format};
use crate::packing::Packing;
use crate::records::Records;

/// Returns the records of a body, each on a line. A compressed body is recognised by its first bytes.
///
/// # Errors
/// Those of [`Records`], and [`Error::TooLarge`] if the unpacked body or its records have more than `bytes_max`.
pub fn lines(body: &[u8], declared: Declared, bytes_max: usize) -> Result<Vec<u8>, Error> {
    let unpacked = Packing::of(body).map(|packing| packing.unpack(body, bytes_max)).transpose()?;
    let body = unpacked.as_deref().unwrap_or(body);
    // `Records` would unpack it again, and without a limit.
    if Packing::of(body).is_some() {
        return Err(Error::Unsupported("the input is compressed twice: compress it only once".to_owned()));
    }
    let mut records = Records::open(body, declared, bytes_max)?;
    if records.format() == Format::Csv {
        write_all(&mut records, 0, bytes_max)?;
        records = Records::open(body, declared, bytes_max)?.knowing(records.survey());
    }
    write_all(&mut records, body.len() + 1, bytes_max)
}

/// Adds a record to lines, so that a reader which accepts CRLF gets the same bytes back.
pub fn push_line(lines: &mut Vec<u8>, record: &[u8]) {
    lines.extend_from_slice(record);
    lines.extend_from_slice(if record.ends_with(b"\r") { b"\r\n" } else { b"\n" });
}

fn write_all(records: &mut Records<'_>, bytes_expected: usize, bytes_max: usize) -> Result<Vec<u8>, Error> {
    let mut lines = Vec::with_capacity(bytes_expected);
    while let Some(record) = records.next_record()? {
        if lines.len() + record.len() > bytes_max {
            return Err(Error::TooLarge(format!(
                "the records of the body have more than {}",
                size(bytes_max)
            )));
        }
        push_line(&mut lines, record);
    }
    Ok(lines)
}
