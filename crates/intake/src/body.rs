//! Converts a request body into newline-delimited records.

use std::borrow::Cow;

use encoding_rs::UTF_8;

use crate::batch_path::BatchPath;
use crate::compression::Compression;
use crate::csv::ColumnTypes;
use crate::error::{Error, format_limit};
use crate::fast_path::accepts_all_lines;
use crate::format::{DeclaredFormat, Format};
use crate::records::RecordReader;

/// Returns the records of a body, one per line. Compression is detected from the magic bytes. A borrowed result is
/// always the whole, unchanged body.
///
/// # Errors
/// The errors of [`RecordReader`], and [`Error::TooLarge`] if the decompressed body or its records exceed `bytes_max`.
pub fn lines(body: &[u8], declared: DeclaredFormat, bytes_max: usize) -> Result<Cow<'_, [u8]>, Error> {
    let body = decompressed(body, bytes_max)?;
    if body.len() > bytes_max || !is_plain_ndjson(&body, declared) {
        return split_records(&body, declared, bytes_max).map(Cow::Owned);
    }
    // Always end with a line feed. An idempotent append is deduplicated by a digest of these bytes, which must not
    // depend on whether the sender ended its last line.
    Ok(if body.ends_with(b"\n") { body } else { [&body, &b"\n"[..]].concat().into() })
}

/// The first of two steps that convert a CSV body for an existing table: judges the columns. Also returns the warnings of
/// [`RecordReader::warnings`].
///
/// # Errors
/// Those of [`lines`].
pub fn survey_csv(
    body: &[u8],
    declared: DeclaredFormat,
    bytes_max: usize,
) -> Result<(ColumnTypes, Vec<String>), Error> {
    let body = decompressed(body, bytes_max)?;
    let mut records = open(&body, declared, bytes_max)?;
    while records.check_record()?.is_some() {}
    Ok((records.column_types(), records.warnings()))
}

/// The second step after [`survey_csv`]: returns the records, one per line.
///
/// # Errors
/// Those of [`lines`].
pub fn csv_lines(
    body: &[u8],
    declared: DeclaredFormat,
    types: ColumnTypes,
    bytes_max: usize,
) -> Result<Vec<u8>, Error> {
    let body = decompressed(body, bytes_max)?;
    collect_lines(&mut open(&body, declared, bytes_max)?.with_column_types(types), body.len() + 1, bytes_max)
}

/// Unwraps batches: each input line is a JSON object with an array at `path`, and each array element becomes an output
/// line.
///
/// # Errors
/// [`Error::Malformed`] if a line has no array at `path`; [`Error::TooLarge`] if the result exceeds `bytes_max`.
pub fn unwrap_batches(lines: &[u8], path: &BatchPath, bytes_max: usize) -> Result<Vec<u8>, Error> {
    let mut records = RecordReader::open(lines, Format::JsonOrLines.into(), lines.len())?
        .with_batch_path(path.clone(), bytes_max)?;
    collect_lines(&mut records, lines.len(), bytes_max)
}

/// Returns whether a body is already NDJSON that the validator in `fast_path` accepts, so that it can be used without
/// copying.
fn is_plain_ndjson(body: &[u8], declared: DeclaredFormat) -> bool {
    matches!(declared.format, Format::Json | Format::JsonOrLines | Format::Unknown)
        && declared.charset.is_none_or(|charset| charset == UTF_8)
        && body.starts_with(b"{\"")
        && accepts_all_lines(body)
        && simdutf8::basic::from_utf8(body).is_ok()
}

fn decompressed(body: &[u8], bytes_max: usize) -> Result<Cow<'_, [u8]>, Error> {
    Ok(match Compression::detect(body) {
        Some(compression) => Cow::Owned(compression.decompress(body, bytes_max)?),
        None => Cow::Borrowed(body),
    })
}

fn open(body: &[u8], declared: DeclaredFormat, bytes_max: usize) -> Result<RecordReader<'_>, Error> {
    // The body is already decompressed. Reject a second layer of compression, which `RecordReader` would decompress
    // without a size limit.
    if Compression::detect(body).is_some() {
        return Err(Error::Unsupported("the input is compressed twice: compress it only once".to_owned()));
    }
    RecordReader::open(body, declared, bytes_max)
}

fn split_records(body: &[u8], declared: DeclaredFormat, bytes_max: usize) -> Result<Vec<u8>, Error> {
    let mut records = open(body, declared, bytes_max)?;
    if records.format() == Format::Csv {
        // Read CSV twice: the first pass only infers the column types from all rows, and the second converts the rows
        // with those types.
        while records.check_record()?.is_some() {}
        records = RecordReader::open(body, declared, bytes_max)?.with_column_types(records.column_types());
    }
    collect_lines(&mut records, body.len() + 1, bytes_max)
}

/// Appends a record and a line ending. A record that ends in CR gets CRLF, so that a reader which strips CRLF gets the
/// same bytes back.
pub fn push_line(lines: &mut Vec<u8>, record: &[u8]) {
    lines.extend_from_slice(record);
    lines.extend_from_slice(if record.ends_with(b"\r") { b"\r\n" } else { b"\n" });
}

fn collect_lines(
    records: &mut RecordReader<'_>,
    capacity: usize,
    bytes_max: usize,
) -> Result<Vec<u8>, Error> {
    let mut lines = Vec::with_capacity(capacity);
    while let Some(record) = records.next_record()? {
        if lines.len() + record.len() > bytes_max {
            return Err(Error::TooLarge(format!(
                "the records in the body, converted to JSON lines, total more than {}",
                format_limit(bytes_max)
            )));
        }
        push_line(&mut lines, record);
    }
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use encoding_rs::WINDOWS_1252;

    use super::*;

    #[test]
    fn a_body_that_is_divided_already_gives_what_dividing_it_would() {
        let body = "{\"a\":[1, 2.5]}\n{ \"é\": {\"c\":\"d\\n\"}}\n".as_bytes();
        let formats = [Format::Json, Format::JsonOrLines, Format::Unknown, Format::Csv, Format::Lines];
        let mut kinds = formats.map(DeclaredFormat::from).to_vec();
        kinds.push(DeclaredFormat { format: Format::Json, charset: Some(WINDOWS_1252) });
        let mut bodies: Vec<Vec<u8>> = (0..=body.len()).map(|len| body[..len].to_vec()).collect();
        for (at, byte) in (0..body.len()).flat_map(|at| (0..=255).map(move |byte| (at, byte))) {
            bodies.extend([0, 1].map(|removed| [&body[..at], &[byte], &body[at + removed..]].concat()));
        }
        for (body, declared) in bodies.iter().flat_map(|body| kinds.iter().map(move |kind| (body, *kind))) {
            for limit in [body.len(), body.len().saturating_sub(2)] {
                let found = lines(body, declared, limit).map(Cow::into_owned);
                assert_eq!(
                    found,
                    split_records(body, declared, limit),
                    "{} as {declared:?}",
                    body.escape_ascii()
                );
            }
        }
        assert_matches!(lines(body, Format::Json.into(), body.len()), Ok(Cow::Borrowed(_)));
    }
}
