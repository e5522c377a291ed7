//! Reads the input of `loghold log append`: lines or length-prefixed frames from stdin, or whole files.
//!
//! An oversized record is rejected before it can exhaust memory.

use std::io::{self, BufRead, ErrorKind, Read};

use api::reports::served_log::RECORD_BYTES_MAX;
use cli::args::log::AppendArguments;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::input::read_input;
use cli::terminal::notes::Notes;

/// Calls `on_record` with each input record as soon as it is read, until the input ends or `on_record` returns `false`.
///
/// The second argument of `on_record` is `false` for a final line without a line feed, which may have been truncated.
pub(crate) fn for_each_record(
    arguments: &AppendArguments,
    notes: &Notes,
    mut on_record: impl FnMut(&[u8], bool) -> CommandResult<bool>,
) -> CommandResult<()> {
    for path in &arguments.file {
        if !on_record(&read_input(path, RECORD_BYTES_MAX as usize)?, true)? {
            break;
        }
    }
    if !arguments.file.is_empty() {
        return Ok(());
    }
    let mut stdin = io::stdin().lock();
    if arguments.framed {
        return for_each_frame(&mut stdin, |record| on_record(record, true));
    }
    let mut is_first = true;
    for_each_line(&mut stdin, |line, is_terminated| {
        if arguments.skip_blank && line.trim_ascii().is_empty() {
            return Ok(true);
        }
        if is_first && (line.starts_with(b"\xff\xfe") || line.starts_with(b"\xfe\xff")) {
            notes.note(
                "the input looks like UTF-16, which cannot be split into lines: convert it with `iconv -f \
                 UTF-16 -t UTF-8`",
            );
        }
        is_first = false;
        on_record(line, is_terminated)
    })
}

/// Calls `on_record` with each line, and whether a line feed ends it.
fn for_each_line(
    input: &mut impl BufRead,
    mut on_record: impl FnMut(&[u8], bool) -> CommandResult<bool>,
) -> CommandResult<()> {
    let mut line = Vec::new();
    loop {
        line.clear();
        let bytes_max = u64::from(RECORD_BYTES_MAX).saturating_add(1);
        input.by_ref().take(bytes_max).read_until(b'\n', &mut line).map_err(|error| stdin_error(&error))?;
        if line.is_empty() {
            return Ok(());
        }
        let is_terminated = line.pop_if(|last| *last == b'\n').is_some();
        if line.len() as u64 == bytes_max {
            return Err(CommandError::usage(format!("a line is longer than {} MiB", RECORD_BYTES_MAX >> 20)));
        }
        if !on_record(&line, is_terminated)? {
            return Ok(());
        }
    }
}

fn for_each_frame(
    input: &mut impl BufRead,
    mut on_record: impl FnMut(&[u8]) -> CommandResult<bool>,
) -> CommandResult<()> {
    let mut record = Vec::new();
    loop {
        if input.fill_buf().map_err(|error| stdin_error(&error))?.is_empty() {
            return Ok(());
        }
        let mut len = [0; 4];
        input.read_exact(&mut len).map_err(|error| stdin_error(&error))?;
        let len = u32::from_le_bytes(len);
        if len > RECORD_BYTES_MAX {
            return Err(CommandError::usage(format!(
                "a frame of {len} bytes is longer than {} MiB",
                RECORD_BYTES_MAX >> 20
            ))
            .hint("--framed expects a length prefix before each record: 4 bytes, little-endian"));
        }
        record.clear();
        // The buffer grows only as bytes arrive, so a bogus length prefix allocates nothing.
        input.by_ref().take(u64::from(len)).read_to_end(&mut record).map_err(|error| stdin_error(&error))?;
        if record.len() < len as usize {
            return Err(stdin_error(&ErrorKind::UnexpectedEof.into()));
        }
        if !on_record(&record)? {
            return Ok(());
        }
    }
}

fn stdin_error(error: &io::Error) -> CommandError {
    match error.kind() {
        ErrorKind::UnexpectedEof => CommandError::usage("stdin ended in the middle of a frame"),
        _ => CommandError::new(Exit::Error, format!("reading stdin: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Records = (Vec<Vec<u8>>, Option<String>);

    fn last_has_line_feed(text: &str) -> Option<bool> {
        let mut last = None;
        let on_record = |_: &[u8], is_terminated| {
            last = Some(is_terminated);
            Ok(true)
        };
        for_each_line(&mut text.as_bytes(), on_record).unwrap();
        last
    }

    fn collect(
        read: impl FnOnce(&mut dyn FnMut(&[u8]) -> CommandResult<bool>) -> CommandResult<()>,
    ) -> Records {
        let mut records = Vec::new();
        let done = read(&mut |record| {
            records.push(record.to_vec());
            Ok(true)
        });
        (records, done.err().map(|failure| failure.message))
    }

    #[test]
    fn lines_are_records_with_or_without_a_last_line_feed() {
        let lines = |text: &str| {
            collect(|on_record| for_each_line(&mut text.as_bytes(), |line, _| on_record(line))).0
        };
        assert_eq!(lines(""), Vec::<Vec<u8>>::new());
        assert_eq!(lines("a\nb"), [b"a", b"b"]);
        assert_eq!(lines("a\n\nb\r\n"), [b"a".as_slice(), b"", b"b\r"]);
        assert_eq!((last_has_line_feed("a\n"), last_has_line_feed("a\nb")), (Some(true), Some(false)));
    }

    #[test]
    fn frames_are_records_and_a_partial_one_is_rejected() {
        let frames = |bytes: &[u8]| collect(|on_record| for_each_frame(&mut { bytes }, on_record));
        assert_eq!(frames(b"\x02\0\0\0ab\0\0\0\0"), (vec![b"ab".to_vec(), Vec::new()], None));
        let (records, error) = frames(b"\x01\0\0\0a\x05\0\0\0bcd");
        assert_eq!(
            (records, error.unwrap().as_str()),
            (vec![b"a".to_vec()], "stdin ended in the middle of a frame")
        );
        assert!(frames(b"\xff\xff\xff\xff").1.unwrap().contains("longer than 1024 MiB"));
    }
}
