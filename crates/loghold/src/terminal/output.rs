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
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::secrets::without_passwords;
use crate::terminal::notes::Notes;
use crate::text::timestamp::show_time;

const BOLD: Style = Style::new().bold();
const ERROR: Style = AnsiColor::Red.on_default().bold();
const HINT: Style = AnsiColor::Cyan.on_default().bold();
const NOTE: Style = AnsiColor::Yellow.on_default().bold();

/// Sets for the whole process whether colours are used.
pub(crate) fn use_colors(when: clap::ColorChoice) {
    let choice = match when {
        clap::ColorChoice::Auto => ColorChoice::Auto,
        clap::ColorChoice::Always => ColorChoice::Always,
        clap::ColorChoice::Never => ColorChoice::Never,
    };
    choice.write_global();
}

static SAYS_JSON: OnceLock<()> = OnceLock::new();

/// Makes each line on stderr a JSON object, for programs that collect logs. This applies to the whole
/// process.
pub(crate) fn say_json() {
    // This may be called more than once.
    let _said = SAYS_JSON.set(());
}

pub(crate) fn says_json() -> bool {
    SAYS_JSON.get().is_some()
}

/// Returns a message as one JSON object with the time.
pub(crate) fn json_line(level: &str, message: &str, more: Map<String, Value>) -> String {
    let time = show_time(Clock::system().wall());
    let mut line = json!({ "time": time, "level": level, "message": message });
    if let Some(fields) = line.as_object_mut() {
        fields.extend(more);
    }
    line.to_string()
}

/// Prints several results in the given format. `cells` returns the cells of a table's row.
pub(crate) fn print_rows<R: Serialize>(
    format: OutputFormat,
    headings: &[&str],
    rows: &[R],
    cells: impl Fn(&R) -> Vec<String>,
) -> Outcome<Exit> {
    print_as(format, rows, rows, |out| {
        write_table(out, heading_style(), headings, &rows.iter().map(cells).collect::<Vec<_>>())
    })
}

/// Prints one result: as a line for each of its parts, or as an object.
pub(crate) fn print_object<R: Serialize>(
    format: OutputFormat,
    object: &R,
    parts: impl FnOnce() -> Vec<(&'static str, String)>,
) -> Outcome<Exit> {
    print_as(format, object, slice::from_ref(object), |out| {
        let parts = parts();
        let width = parts.iter().map(|(name, _)| name.chars().count()).max().unwrap_or(0);
        let bold = heading_style();
        parts
            .iter()
            .try_for_each(|(name, value)| writeln!(out, "{bold}{name:<width$}{bold:#}  {}", plain(value)))
    })
}

/// Prints results as lines of text, for people and scripts alike, or as objects in the JSON formats.
pub(crate) fn print_lines<R: Serialize>(
    format: OutputFormat,
    rows: &[R],
    line: impl Fn(&R) -> Vec<u8>,
) -> Outcome<Exit> {
    print_as(format, rows, rows, |out| {
        rows.iter().try_for_each(|row| {
            out.write_all(&line(row))?;
            out.write_all(b"\n")
        })
    })
}

/// Prints `all` as one JSON document, `rows` as a line of JSON each, or what `text` writes.
fn print_as<R: Serialize>(
    format: OutputFormat,
    all: &(impl Serialize + ?Sized),
    rows: &[R],
    text: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> Outcome<Exit> {
    print(|out| match format {
        OutputFormat::Table => text(out),
        OutputFormat::Json => {
            serde_json::to_writer_pretty(&mut *out, all)?;
            out.write_all(b"\n")
        }
        OutputFormat::Jsonl | OutputFormat::Raw => rows.iter().try_for_each(|row| write_json_line(out, row)),
    })
}

/// Prints results one by one through a buffer: as one array in JSON, or below one heading in a table. The
/// array ends with the stream, so that it is whole also after a failure or a signal.
pub(crate) struct Stream {
    out: BufWriter<Box<dyn Write + Send>>,
    is_ended: bool,
    pub(crate) format: OutputFormat,
    /// How many results were printed.
    pub(crate) count: u64,
}

impl Stream {
    pub(crate) fn new(format: OutputFormat) -> Stream {
        Stream::to(io::stdout(), format)
    }

    /// Prints to `out` instead of stdout.
    pub(crate) fn to(out: impl Write + Send + 'static, format: OutputFormat) -> Stream {
        Stream { out: BufWriter::new(Box::new(out)), is_ended: false, format, count: 0 }
    }

    /// For a command that runs inside `serve`: its results are reported as notes.
    pub(crate) fn to_notes(notes: &Notes) -> Stream {
        Stream::to(notes.clone(), OutputFormat::Table)
    }

    /// Prints a result at once: as a line of text, for people and scripts alike.
    pub(crate) fn print_line<R: Serialize>(&mut self, row: &R, line: &str) -> Outcome<()> {
        self.write(|| row, |out, _| out.write_all(format!("{line}\n").as_bytes()))?;
        self.flush()
    }

    /// Prints a result at once: as a row of a table.
    pub(crate) fn print_row<R: Serialize>(
        &mut self,
        headings: &[&str],
        row: &R,
        cells: impl Fn(&R) -> Vec<String>,
    ) -> Outcome<()> {
        let text = |out: &mut dyn Write, is_first: bool| {
            let mut table = Vec::new();
            write_table(&mut table, heading_style(), headings, &[cells(row)])?;
            let mut lines = table.split_inclusive(|&byte| byte == b'\n').skip(usize::from(!is_first));
            lines.try_for_each(|line| out.write_all(line))
        };
        self.write(|| row, text)?;
        self.flush()
    }

    /// Prints what `row` returns as JSON, or what `text` writes in the other formats. `text` learns whether
    /// this is the first result.
    pub(crate) fn write<R: Serialize>(
        &mut self,
        row: impl FnOnce() -> R,
        text: impl FnOnce(&mut dyn Write, bool) -> io::Result<()>,
    ) -> Outcome<()> {
        let (out, is_first) = (&mut self.out, self.count == 0);
        self.count += 1;
        let written = match self.format {
            OutputFormat::Json => out
                .write_all(if is_first { b"[\n" } else { b",\n" })
                .and_then(|()| Ok(serde_json::to_writer(out, &row())?)),
            OutputFormat::Jsonl => write_json_line(out, &row()),
            OutputFormat::Table | OutputFormat::Raw => text(out, is_first),
        };
        written.map_err(|error| not_printed(&error))
    }

    /// Flushes what was printed, so that it can be read.
    pub(crate) fn flush(&mut self) -> Outcome<()> {
        self.out.flush().map_err(|error| not_printed(&error))
    }

    /// Ends the output, and flushes it. Unlike the end of the stream, this reports an error.
    pub(crate) fn end(&mut self) -> Outcome<()> {
        self.is_ended = true;
        let end: &[u8] = match (self.format, self.count) {
            (OutputFormat::Json, 0) => b"[]\n",
            (OutputFormat::Json, _) => b"\n]\n",
            _ => b"",
        };
        self.out.write_all(end).map_err(|error| not_printed(&error))?;
        self.flush()
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        if !self.is_ended {
            // Something else has failed before, and is reported.
            let _unprinted = self.end();
        }
    }
}

/// Writes to stdout through a buffer, byte for byte. A stream that removes colours would also remove bytes
/// from paths. Returns the exit code of a command that is done with it.
pub(crate) fn print(write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> Outcome<Exit> {
    let mut out = BufWriter::new(io::stdout().lock());
    let written = write(&mut out).and_then(|()| out.flush());
    written.map(|()| Exit::Done).map_err(|error| not_printed(&error))
}

/// Returns why results could not be written to stdout.
fn not_printed(error: &io::Error) -> Failure {
    match error.kind() {
        // The program that reads the pipe has ended, as `head` does when it has enough. That is not an error
        // to report.
        io::ErrorKind::BrokenPipe => Failure::new(Exit::PipeClosed, ""),
        _ => Failure::io("writing to stdout", error),
    }
}

/// Returns the cell for a number that may be missing.
pub(crate) fn or_none(number: Option<impl ToString>) -> String {
    number.map_or_else(|| "none".to_owned(), |number| number.to_string())
}

/// Prints a line on stderr. If stderr is closed, nobody reads it.
pub(crate) fn print_message(line: &str) {
    let _nobody_to_tell = writeln!(anstream::stderr().lock(), "{}", without_passwords(line));
}

/// Reports on stderr why the program has failed.
pub(crate) fn print_failure(failure: &Failure) {
    if failure.exit == Exit::PipeClosed {
        return;
    }
    if says_json() {
        let hint = failure.hint.iter().map(|hint| ("hint".to_owned(), json!(hint))).collect();
        return print_message(&json_line("error", &failure.message, hint));
    }
    print_message(&format!("{ERROR}error:{ERROR:#} {}", plain(&failure.message)));
    if let Some(hint) = &failure.hint {
        print_message(&format!("{HINT}hint:{HINT:#} {}", plain(hint)));
    }
}

/// Ends the program with the help, or with a mistake in the command line. Both may quote a URL of an option or a variable.
pub(crate) fn end_with_usage(error: &clap::Error) -> ! {
    let text = error.render().to_string();
    let shown = without_passwords(&text);
    if shown == text {
        error.exit();
    }
    let _nobody_to_tell =
        if error.use_stderr() { write!(io::stderr(), "{shown}") } else { write!(io::stdout(), "{shown}") };
    std::process::exit(error.exit_code())
}

/// Returns a note as a line for stderr.
pub(crate) fn note_line(text: &str) -> String {
    format!("{NOTE}note:{NOTE:#} {}", plain(text))
}

/// Returns text from elsewhere with its control characters escaped.
pub(crate) fn plain(text: &str) -> Cow<'_, str> {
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

/// Returns bold text, if stdout takes colours.
fn heading_style() -> Style {
    if AutoStream::choice(&io::stdout()) == ColorChoice::Never { Style::new() } else { BOLD }
}

/// Writes a table. Each column is as wide as its widest cell, except the last one, which is not filled up.
fn write_table(out: &mut dyn Write, bold: Style, headings: &[&str], rows: &[Vec<String>]) -> io::Result<()> {
    if rows.is_empty() {
        return Ok(());
    }
    let width_of = |text: &str| text.chars().count();
    let mut widths: Vec<usize> = headings.iter().map(|heading| width_of(heading)).collect();
    let rows: Vec<Vec<Cow<'_, str>>> =
        rows.iter().map(|row| row.iter().map(|cell| plain(cell)).collect()).collect();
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
            let mut out = Stream::to(writer, OutputFormat::Json);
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
    fn foreign_text_cannot_steer_the_terminal() {
        assert_eq!(plain("a\u{1b}[31mb\n"), "a\\u{1b}[31mb\\n");
        assert_eq!(plain("plain é"), "plain é");
    }
}
