//! Prints results to stdout as a table, JSON or JSON Lines, and messages to stderr.

use std::borrow::Cow;
use std::io::{self, BufWriter, Write};
use std::slice;
use std::sync::OnceLock;

use anstream::{AutoStream, ColorChoice};
use clap::builder::styling::{AnsiColor, Style};
use host::Clock;
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::args::OutputFormat;
use crate::process::exit::{CommandError, CommandResult, Exit};
use crate::process::secrets::redact_passwords;
use crate::terminal::notes::Notes;
use crate::text::timestamp::format_timestamp;

const BOLD: Style = Style::new().bold();
const ERROR: Style = AnsiColor::Red.on_default().bold();
const HINT: Style = AnsiColor::Cyan.on_default().bold();
const NOTE: Style = AnsiColor::Yellow.on_default().bold();

/// Sets for the whole process whether colours are used.
pub(crate) fn set_color_choice(when: clap::ColorChoice) {
    let choice = match when {
        clap::ColorChoice::Auto => ColorChoice::Auto,
        clap::ColorChoice::Always => ColorChoice::Always,
        clap::ColorChoice::Never => ColorChoice::Never,
    };
    choice.write_global();
}

static JSON_LOGS: OnceLock<()> = OnceLock::new();

/// Enables JSON logging for the whole process: each line on stderr becomes a JSON object, for log collectors.
pub(crate) fn enable_json_logs() {
    // `set` fails only if JSON logging is already enabled.
    let _already_enabled = JSON_LOGS.set(());
}

pub(crate) fn json_logs_enabled() -> bool {
    JSON_LOGS.get().is_some()
}

/// Formats a log message as one JSON object with a timestamp and the given extra fields.
pub(crate) fn json_line(level: &str, message: &str, extra_fields: Map<String, Value>) -> String {
    let time = format_timestamp(Clock::system().wall());
    let mut line = json!({ "time": time, "level": level, "message": message });
    if let Some(fields) = line.as_object_mut() {
        fields.extend(extra_fields);
    }
    line.to_string()
}

/// Prints several results in the given format. `cells` returns the cells of a table's row.
pub(crate) fn print_rows<R: Serialize>(
    format: OutputFormat,
    headings: &[&str],
    rows: &[R],
    cells: impl Fn(&R) -> Vec<String>,
) -> CommandResult<Exit> {
    print_as(format, rows, rows, |out| {
        write_table(out, heading_style(), headings, &rows.iter().map(cells).collect::<Vec<_>>())
    })
}

/// Prints one result: as aligned name-value lines in the table format, or as a JSON object.
pub(crate) fn print_object<R: Serialize>(
    format: OutputFormat,
    object: &R,
    fields: impl FnOnce() -> Vec<(&'static str, String)>,
) -> CommandResult<Exit> {
    print_as(format, object, slice::from_ref(object), |out| {
        let fields = fields();
        let width = fields.iter().map(|(name, _)| name.chars().count()).max().unwrap_or(0);
        let bold = heading_style();
        fields.iter().try_for_each(|(name, value)| {
            writeln!(out, "{bold}{name:<width$}{bold:#}  {}", escape_control(value))
        })
    })
}

/// Prints results as one plain line each in the table format, or as objects in the JSON formats.
pub(crate) fn print_lines<R: Serialize>(
    format: OutputFormat,
    rows: &[R],
    line: impl Fn(&R) -> Vec<u8>,
) -> CommandResult<Exit> {
    print_as(format, rows, rows, |out| {
        rows.iter().try_for_each(|row| {
            out.write_all(&line(row))?;
            out.write_all(b"\n")
        })
    })
}

/// Prints `document` in the JSON format, `rows` in JSON Lines, or what `text` writes in the table format.
fn print_as<R: Serialize>(
    format: OutputFormat,
    document: &(impl Serialize + ?Sized),
    rows: &[R],
    text: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> CommandResult<Exit> {
    print(|out| match format {
        OutputFormat::Table => text(out),
        OutputFormat::Json => {
            serde_json::to_writer_pretty(&mut *out, document)?;
            out.write_all(b"\n")
        }
        OutputFormat::Jsonl | OutputFormat::Raw => rows.iter().try_for_each(|row| write_json_line(out, row)),
    })
}

/// A buffered writer that prints results incrementally: as one array in JSON, or below one header row in a table.
/// Dropping it closes the array, so the output is valid JSON even after an error or a signal.
pub(crate) struct OutputWriter {
    out: BufWriter<Box<dyn Write + Send>>,
    is_finished: bool,
    pub(crate) format: OutputFormat,
    /// How many results were printed.
    pub(crate) count: u64,
}

impl OutputWriter {
    pub(crate) fn new(format: OutputFormat) -> OutputWriter {
        OutputWriter::with_writer(io::stdout(), format)
    }

    /// Prints to `out` instead of stdout.
    pub(crate) fn with_writer(out: impl Write + Send + 'static, format: OutputFormat) -> OutputWriter {
        OutputWriter { out: BufWriter::new(Box::new(out)), is_finished: false, format, count: 0 }
    }

    /// Prints to the server's log instead of stdout, for a job that runs inside the server.
    pub(crate) fn to_notes(notes: &Notes) -> OutputWriter {
        OutputWriter::with_writer(notes.clone(), OutputFormat::Table)
    }

    /// Prints and flushes one result: `line` in the text formats, or `row` as JSON.
    pub(crate) fn print_line<R: Serialize>(&mut self, row: &R, line: &str) -> CommandResult<()> {
        self.write(|| row, |out, _| out.write_all(format!("{line}\n").as_bytes()))?;
        self.flush()
    }

    /// Prints and flushes one result, as a table row or as JSON. The header is printed before the first row.
    pub(crate) fn print_row<R: Serialize>(
        &mut self,
        headings: &[&str],
        row: &R,
        cells: impl Fn(&R) -> Vec<String>,
    ) -> CommandResult<()> {
        let text = |out: &mut dyn Write, is_first: bool| {
            let mut table = Vec::new();
            write_table(&mut table, heading_style(), headings, &[cells(row)])?;
            let mut lines = table.split_inclusive(|&byte| byte == b'\n').skip(usize::from(!is_first));
            lines.try_for_each(|line| out.write_all(line))
        };
        self.write(|| row, text)?;
        self.flush()
    }

    /// Prints one result without flushing: the value of `row` in the JSON formats, or else what `text` writes. The
    /// second argument of `text` is true for the first result.
    pub(crate) fn write<R: Serialize>(
        &mut self,
        row: impl FnOnce() -> R,
        text: impl FnOnce(&mut dyn Write, bool) -> io::Result<()>,
    ) -> CommandResult<()> {
        let out = &mut self.out;
        let is_first = self.count == 0;
        self.count += 1;
        let written = match self.format {
            OutputFormat::Json => out
                .write_all(if is_first { b"[\n" } else { b",\n" })
                .and_then(|()| Ok(serde_json::to_writer(out, &row())?)),
            OutputFormat::Jsonl => write_json_line(out, &row()),
            OutputFormat::Table | OutputFormat::Raw => text(out, is_first),
        };
        written.map_err(|error| stdout_error(&error))
    }

    pub(crate) fn flush(&mut self) -> CommandResult<()> {
        self.out.flush().map_err(|error| stdout_error(&error))
    }

    /// Closes the JSON array, if there is one, and flushes. Unlike `drop`, this reports write errors.
    pub(crate) fn finish(&mut self) -> CommandResult<()> {
        self.is_finished = true;
        let end: &[u8] = match (self.format, self.count) {
            (OutputFormat::Json, 0) => b"[]\n",
            (OutputFormat::Json, _) => b"\n]\n",
            _ => b"",
        };
        self.out.write_all(end).map_err(|error| stdout_error(&error))?;
        self.flush()
    }
}

impl Drop for OutputWriter {
    fn drop(&mut self) {
        if !self.is_finished {
            // An unfinished writer is dropped only when its command is already ending for another reason, so a write
            // error is ignored.
            let _unprinted = self.finish();
        }
    }
}

/// Runs `write` on buffered stdout, and returns [`Exit::Done`]. It bypasses `anstream`, whose stripping of colour codes
/// would also remove bytes from paths.
pub(crate) fn print(write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> CommandResult<Exit> {
    let mut out = BufWriter::new(io::stdout().lock());
    write(&mut out).map_err(|error| stdout_error(&error))?;
    out.flush().map_err(|error| stdout_error(&error))?;
    Ok(Exit::Done)
}

/// Converts an error from writing to stdout.
fn stdout_error(error: &io::Error) -> CommandError {
    match error.kind() {
        // The reader of the pipe has exited, as `head` does. The command ends without a message.
        io::ErrorKind::BrokenPipe => CommandError::new(Exit::PipeClosed, ""),
        _ => CommandError::io("writing to stdout", error),
    }
}

/// Formats an optional number for a table, as `none` if it is missing.
pub(crate) fn or_none(number: Option<impl ToString>) -> String {
    number.map_or_else(|| "none".to_owned(), |number| number.to_string())
}

/// Prints a line on stderr, with passwords redacted. Write errors are ignored.
pub(crate) fn print_message(line: &str) {
    let _ignored = writeln!(anstream::stderr().lock(), "{}", redact_passwords(line));
}

/// Reports on stderr why the program has failed.
pub(crate) fn print_error(failure: &CommandError) {
    if failure.exit == Exit::PipeClosed {
        return;
    }
    if json_logs_enabled() {
        let mut hint = Map::new();
        if let Some(text) = &failure.hint {
            hint.insert("hint".to_owned(), json!(text));
        }
        return print_message(&json_line("error", &failure.message, hint));
    }
    print_message(&format!("{ERROR}error:{ERROR:#} {}", escape_control(&failure.message)));
    if let Some(hint) = &failure.hint {
        print_message(&format!("{HINT}hint:{HINT:#} {}", escape_control(hint)));
    }
}

/// Prints clap's help or usage error, and exits. Passwords are redacted, because the text may quote a URL from an
/// option or an environment variable.
pub(crate) fn exit_with_usage(error: &clap::Error) -> ! {
    let text = error.render().to_string();
    let redacted = redact_passwords(&text);
    if redacted == text {
        error.exit();
    }
    let _ignored = if error.use_stderr() {
        write!(io::stderr(), "{redacted}")
    } else {
        write!(io::stdout(), "{redacted}")
    };
    std::process::exit(error.exit_code())
}

/// Formats a message with the prefix `note:`.
pub(crate) fn note_line(text: &str) -> String {
    format!("{NOTE}note:{NOTE:#} {}", escape_control(text))
}

/// Escapes control characters, so that untrusted text cannot inject terminal escape sequences.
pub(crate) fn escape_control(text: &str) -> Cow<'_, str> {
    if text.chars().any(char::is_control) {
        text.chars()
            .flat_map(|c| if c.is_control() { c.escape_default().collect::<Vec<_>>() } else { vec![c] })
            .collect()
    } else {
        Cow::Borrowed(text)
    }
}

fn write_json_line(out: &mut (impl Write + ?Sized), row: &impl Serialize) -> io::Result<()> {
    serde_json::to_writer(&mut *out, row)?;
    out.write_all(b"\n")
}

/// Returns the style for headings: bold if stdout supports colours.
fn heading_style() -> Style {
    if AutoStream::choice(&io::stdout()) == ColorChoice::Never { Style::new() } else { BOLD }
}

/// Writes a table. Each column is padded to its widest cell, and lines have no trailing spaces.
fn write_table(out: &mut dyn Write, bold: Style, headings: &[&str], rows: &[Vec<String>]) -> io::Result<()> {
    if rows.is_empty() {
        return Ok(());
    }
    let width_of = |text: &str| text.chars().count();
    let mut widths: Vec<usize> = headings.iter().map(|heading| width_of(heading)).collect();
    let rows: Vec<Vec<Cow<'_, str>>> =
        rows.iter().map(|row| row.iter().map(|cell| escape_control(cell)).collect()).collect();
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(width_of(cell));
        }
    }
    let line = |cells: &mut dyn Iterator<Item = &str>| {
        let padded: Vec<_> = cells.zip(&widths).map(|(cell, width)| format!("{cell:<width$}")).collect();
        padded.join("  ").trim_end().to_string()
    };
    writeln!(out, "{bold}{}{bold:#}", line(&mut headings.iter().copied()))?;
    rows.iter().try_for_each(|row| writeln!(out, "{}", line(&mut row.iter().map(|cell| &**cell))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(rows: &[Vec<String>]) -> String {
        let mut out = Vec::new();
        write_table(&mut out, Style::new(), &["ID", "STATE"], rows).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn an_array_is_whole_whatever_ends_a_command() {
        for rows in 0..3 {
            let (reader, writer) = io::pipe().unwrap();
            let mut out = OutputWriter::with_writer(writer, OutputFormat::Json);
            (0..rows).for_each(|row| out.print_line(&row, "a row").unwrap());
            drop(out);
            let printed = io::read_to_string(reader).unwrap();
            assert_eq!(serde_json::from_str::<Vec<i32>>(&printed).unwrap(), (0..rows).collect::<Vec<_>>());
        }
    }

    #[test]
    fn columns_are_aligned_and_lines_do_not_end_in_blanks() {
        let rows = [vec!["0x0102".into(), "ready".into()], vec!["0x03".into(), String::new()]];
        assert_eq!(table(&rows), "ID      STATE\n0x0102  ready\n0x03\n");
    }

    #[test]
    fn a_table_without_rows_has_no_heading() {
        assert_eq!(table(&[]), "");
    }

    #[test]
    fn untrusted_text_cannot_control_the_terminal() {
        assert_eq!(escape_control("a\u{1b}[31mb\n"), "a\\u{1b}[31mb\\n");
        assert_eq!(escape_control("plain é"), "plain é");
    }
}
