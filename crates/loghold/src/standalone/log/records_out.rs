//! Writes records to stdout as a table, as JSON, or as raw bytes.

use std::io::{self, Write};

use api::reports::record::report;
use cli::args::OutputFormat;
use cli::args::log::PrintArguments;
use cli::process::exit::{CommandError, CommandResult};
use cli::terminal::output::{OutputWriter, escape_control};
use cli::text::timestamp::format_timestamp;
use rtrans::Record;
use sealer::Envelope;

/// How many characters of a record the table shows.
const PREVIEW_CHARS_MAX: usize = 120;

/// Creates the output writer for records. Fails if `--framed` is used without `-o raw`.
pub(crate) fn record_writer(format: OutputFormat, print: PrintArguments) -> CommandResult<OutputWriter> {
    if print.framed && format != OutputFormat::Raw {
        return Err(CommandError::usage("--framed applies only to raw output").hint("add -o raw"));
    }
    Ok(OutputWriter::new(format))
}

/// Prints a record. `is_single` means that only this record was requested, by its id: the raw format then writes
/// exactly its bytes, without a line feed.
pub(crate) fn print_record(
    out: &mut OutputWriter,
    record: &Record,
    print: PrintArguments,
    is_single: bool,
) -> CommandResult<()> {
    let id = record.id;
    let bytes = Envelope::value_of(record.type_no, &record.bytes);
    let is_raw = out.format == OutputFormat::Raw;
    if print.ids {
        return out.write(|| id.get(), |out, _| writeln!(out, "{id}"));
    }
    let text = |out: &mut dyn Write, is_first| {
        if is_raw {
            if print.framed {
                out.write_all(&u32::try_from(bytes.len()).map_err(io::Error::other)?.to_le_bytes())?;
            }
            out.write_all(bytes)?;
            return out.write_all(if is_single || print.framed { b"" } else { b"\n" });
        }
        if is_first {
            writeln!(out, "{:>10}  {:>10}  {:<27}  {:>8}  RECORD", "ID", "TYPE", "TIME", "BYTES")?;
        }
        let time = record.appended_at.map_or_else(|| "-".to_string(), format_timestamp);
        let id = id.get();
        let type_no = record.type_no.0;
        let len = bytes.len();
        writeln!(out, "{id:>10}  {type_no:>10}  {time:<27}  {len:>8}  {}", preview(bytes))
    };
    out.write(|| report(record), text)
}

/// Returns the beginning of a record as printable text.
fn preview(bytes: &[u8]) -> String {
    let head = bytes.get(..bytes.len().min(PREVIEW_CHARS_MAX * 4)).unwrap_or_default();
    let text = String::from_utf8_lossy(head);
    let plain = escape_control(&text);
    let mut shown: String = plain.chars().take(PREVIEW_CHARS_MAX).collect();
    if shown.len() < plain.len() || head.len() < bytes.len() {
        shown.push('…');
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_record_is_cut_and_says_so() {
        assert_eq!(preview(b"short\n"), "short\\n");
        let long = preview(&[b'x'; 1000]);
        assert!(long.ends_with("x…") && long.chars().count() == PREVIEW_CHARS_MAX + 1, "{long}");
    }
}
