//! Prints results to stdout as a table, JSON or JSON Lines, and messages to stderr.

use std::borrow::Cow;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::slice;
use std::sync::OnceLock;

use anstream::{AutoStream, ColorChoice};
use clap::builder::styling::{AnsiColor, Style};
use host::Clock;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::termios::tcgetwinsize;
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::args::OutputFormat;
use crate::process::exit::{CommandError, CommandResult, Exit};
use crate::process::secrets::redact_passwords;
use crate::terminal::notes::Notes;
use crate::terminal::table::{ColumnKind, Row, Table};
use crate::text::timestamp::format_timestamp;

const BOLD: Style = Style::new().bold();
const ERROR: Style = AnsiColor::Red.on_default().bold();
const HINT: Style = AnsiColor::Cyan.on_default().bold();
const NOTE: Style = AnsiColor::Yellow.on_default().bold();

/// The width of a terminal that reports none, such as a serial console.
const DEFAULT_TERMINAL_WIDTH: usize = 80;

/// Sets for the whole process whether colours are used.
pub fn set_color_choice(when: clap::ColorChoice) {
    let choice = match when {
        clap::ColorChoice::Auto => ColorChoice::Auto,
        clap::ColorChoice::Always => ColorChoice::Always,
        clap::ColorChoice::Never => ColorChoice::Never,
    };
    choice.write_global();
}

static JSON_LOGS: OnceLock<()> = OnceLock::new();

/// Enables JSON logging for the whole process: each line on stderr becomes a JSON object, for log collectors.
pub fn enable_json_logs() {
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

/// Prints several results in the given format. `cells` returns the cells of a table's row. A table that is wider than
/// the terminal wraps its text, or turns vertical.
pub fn print_rows<R: Serialize>(
    format: OutputFormat,
    headings: &[&str],
    rows: &[R],
    cells: impl Fn(&R) -> Vec<String>,
) -> CommandResult<Exit> {
    print_as(format, rows, rows, |out| {
        let rows: Vec<_> = rows.iter().map(cells).collect();
        match terminal_width() {
            Some(width) if PlainTable::of(headings, &rows).width() > width => {
                write_fitted_table(out, width, headings, rows)
            }
            _ => write_table(out, heading_style(), headings, &rows),
        }
    })
}

/// Like [`print_rows`], but with one line for each row at any terminal width, for output that has to fit on one screen.
pub fn print_compact_rows<R: Serialize>(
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
pub fn print_object<R: Serialize>(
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
pub fn print_lines<R: Serialize>(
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
pub struct OutputWriter {
    out: BufWriter<Box<dyn Write + Send>>,
    is_finished: bool,
    /// The format in which results are printed.
    pub format: OutputFormat,
    /// How many results were printed.
    pub count: u64,
}

impl std::fmt::Debug for OutputWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OutputWriter")
            .field("format", &self.format)
            .field("count", &self.count)
            .finish_non_exhaustive()
    }
}

impl OutputWriter {
    /// Prints to stdout.
    pub fn new(format: OutputFormat) -> OutputWriter {
        OutputWriter::with_writer(io::stdout(), format)
    }

    /// Prints to `out` instead of stdout.
    pub fn with_writer(out: impl Write + Send + 'static, format: OutputFormat) -> OutputWriter {
        OutputWriter { out: BufWriter::new(Box::new(out)), is_finished: false, format, count: 0 }
    }

    /// Prints to the server's log instead of stdout, for a job that runs inside the server.
    pub fn to_notes(notes: &Notes) -> OutputWriter {
        OutputWriter::with_writer(notes.clone(), OutputFormat::Table)
    }

    /// Prints and flushes one result: `line` in the text formats, or `row` as JSON.
    pub fn print_line<R: Serialize>(&mut self, row: &R, line: &str) -> CommandResult<()> {
        self.write(|| row, |out, _| out.write_all(format!("{line}\n").as_bytes()))?;
        self.flush()
    }

    /// Prints and flushes one result, as a table row or as JSON. The header is printed before the first row.
    pub fn print_row<R: Serialize>(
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
    pub fn write<R: Serialize>(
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

    /// Writes out the buffered results, and leaves a JSON array open.
    pub fn flush(&mut self) -> CommandResult<()> {
        self.out.flush().map_err(|error| stdout_error(&error))
    }

    /// Closes the JSON array, if there is one, and flushes. Unlike `drop`, this reports write errors.
    pub fn finish(&mut self) -> CommandResult<()> {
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
pub fn print(write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> CommandResult<Exit> {
    let mut out = BufWriter::new(io::stdout().lock());
    write(&mut out).map_err(|error| stdout_error(&error))?;
    out.flush().map_err(|error| stdout_error(&error))?;
    Ok(Exit::Done)
}

/// Returns the number of columns if stdout is a terminal.
pub(crate) fn terminal_width() -> Option<usize> {
    let columns = || tcgetwinsize(io::stdout()).ok().map(|size| size.ws_col).filter(|columns| *columns > 0);
    io::stdout().is_terminal().then(|| columns().map_or(DEFAULT_TERMINAL_WIDTH, usize::from))
}

/// Fails like a write if stdout is a pipe whose reader has exited.
pub(super) fn ensure_stdout_open() -> CommandResult<()> {
    let stdout = io::stdout();
    let mut polled = [PollFd::new(&stdout, PollFlags::HUP)];
    let is_polled = poll(&mut polled, Some(&Timespec::default())).is_ok();
    if is_polled && polled.iter().any(|fd| fd.revents().intersects(PollFlags::ERR | PollFlags::HUP)) {
        return Err(stdout_error(&io::ErrorKind::BrokenPipe.into()));
    }
    Ok(())
}

/// Converts an error from writing to stdout.
pub(super) fn stdout_error(error: &io::Error) -> CommandError {
    match error.kind() {
        // The reader of the pipe has exited, as `head` does. The command ends without a message.
        io::ErrorKind::BrokenPipe => CommandError::new(Exit::PipeClosed, ""),
        _ => CommandError::io("writing to stdout", error),
    }
}

/// Formats an optional number for a table, as `none` if it is missing.
pub fn or_none(number: Option<impl ToString>) -> String {
    number.map_or_else(|| "none".to_owned(), |number| number.to_string())
}

/// Prints a line on stderr, with passwords redacted. Write errors are ignored.
pub fn print_message(line: &str) {
    let _ignored = writeln!(anstream::stderr().lock(), "{}", redact_passwords(line));
}

/// Reports on stderr why the program has failed.
pub fn print_error(failure: &CommandError) {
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
pub fn exit_with_usage(error: &clap::Error) -> ! {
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
pub fn escape_control(text: &str) -> Cow<'_, str> {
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

pub(super) fn stdout_has_color() -> bool {
    AutoStream::choice(&io::stdout()) != ColorChoice::Never
}

/// Returns the style for headings: bold if stdout supports colours.
pub(super) fn heading_style() -> Style {
    if stdout_has_color() { BOLD } else { Style::new() }
}

/// The layout of a table with one line for each row. Each column is padded to its widest cell, and lines have no
/// trailing spaces. Scripts depend on this form, in which a width counts characters.
pub(super) struct PlainTable {
    headings: Vec<String>,
    widths: Vec<usize>,
}

impl PlainTable {
    const GAP: usize = 2;

    pub(super) fn new<'a>(headings: impl Iterator<Item = &'a str>) -> PlainTable {
        let (headings, widths) =
            headings.map(|heading| (heading.to_owned(), heading.chars().count())).unzip();
        PlainTable { headings, widths }
    }

    fn of(headings: &[&str], rows: &[Vec<String>]) -> PlainTable {
        let mut table = PlainTable::new(headings.iter().copied());
        for row in rows {
            table.measure(&row.iter().map(|cell| escape_control(cell)).collect::<Vec<_>>());
        }
        table
    }

    /// Widens the columns for a row of escaped cells.
    pub(super) fn measure(&mut self, cells: &[Cow<'_, str>]) {
        for (width, cell) in self.widths.iter_mut().zip(cells) {
            *width = (*width).max(cell.chars().count());
        }
    }

    fn width(&self) -> usize {
        self.widths.iter().map(|width| width + Self::GAP).sum::<usize>().saturating_sub(Self::GAP)
    }

    pub(super) fn write_header(&self, out: &mut dyn Write, bold: Style) -> io::Result<()> {
        writeln!(out, "{bold}{}{bold:#}", self.line(self.headings.iter()))
    }

    /// Writes a row of escaped cells.
    pub(super) fn write_row(
        &self,
        out: &mut dyn Write,
        cells: impl Iterator<Item = impl AsRef<str>>,
    ) -> io::Result<()> {
        writeln!(out, "{}", self.line(cells))
    }

    fn line(&self, cells: impl Iterator<Item = impl AsRef<str>>) -> String {
        let mut line = String::new();
        let mut padding = 0;
        for (cell, width) in cells.zip(&self.widths) {
            // `format!` panics at a width above 65,535.
            line.push_str(&" ".repeat(padding));
            line.push_str(cell.as_ref());
            padding = width.saturating_sub(cell.as_ref().chars().count()) + Self::GAP;
        }
        line.truncate(line.trim_end().len());
        line
    }
}

fn write_table(out: &mut dyn Write, bold: Style, headings: &[&str], rows: &[Vec<String>]) -> io::Result<()> {
    if rows.is_empty() {
        return Ok(());
    }
    let table = PlainTable::of(headings, rows);
    table.write_header(out, bold)?;
    rows.iter().try_for_each(|row| table.write_row(out, row.iter().map(|cell| escape_control(cell))))
}

/// Writes a table within `width`. Only columns with spaces wrap, so that ids, paths and URLs can be copied.
fn write_fitted_table(
    out: &mut dyn Write,
    width: usize,
    headings: &[&str],
    rows: Vec<Vec<String>>,
) -> io::Result<()> {
    let columns = headings.iter().enumerate().map(|(index, heading)| {
        let has_spaces = rows.iter().filter_map(|row| row.get(index)).any(|cell| cell.contains(' '));
        (*heading, if has_spaces { ColumnKind::Text } else { ColumnKind::Unbroken })
    });
    let mut table = Table::new(columns, width, stdout_has_color());
    let rows: Vec<Row> = rows.into_iter().map(|row| row.into_iter().map(Some).collect()).collect();
    table.write_rows(out, &rows)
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
    fn a_cell_may_have_any_length() {
        let long = "x".repeat(70_000);
        let text = table(&[vec![long.clone(), "ready".into()]]);
        assert_eq!(text, format!("ID{}STATE\n{long}  ready\n", " ".repeat(70_000)));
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
