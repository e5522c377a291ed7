//! What a load says and does about lines of text: it recognizes their format, and suggests or sets the pin that parses them.

use api::reports::columns::{ColumnType, Comparison};
use cli::terminal::notes::Notes;
use intake::Format;
use quantity::shell_word;
use sealer::Pin;
use text_fields::LineFormat;

use crate::load::files::note_names;
use crate::load::input::Input;
use crate::load::options::{LoadOptions, ParseOption, TEXT};

/// The state of the table's column for lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TextColumn {
    /// The table has no values at all, so a pin rewrites nothing.
    InNewTable,
    Absent,
    Unparsed,
    /// A person has chosen what happens to lines.
    Pinned,
}

/// What the first lines of the load's new inputs show.
#[derive(Debug, Default)]
pub(super) struct TextSurvey {
    /// The format that most lines of an input have, with the number of those lines.
    best: Option<(LineFormat, usize)>,
    /// The keys that the paths of the inputs add.
    path_keys: Vec<String>,
    has_lines: bool,
    /// Whether an input is text although neither its name nor an option says so.
    has_guess: bool,
    /// The inputs among those that may be CSV without a header.
    delimited: Vec<String>,
}

impl TextColumn {
    pub(super) fn new(column: Option<&ColumnType>, table: &Comparison) -> TextColumn {
        match column {
            Some(column) if column.is_pinned => TextColumn::Pinned,
            Some(column) if column.kind.is_some() => TextColumn::Unparsed,
            _ if table.shared.is_empty() && table.others == 0 => TextColumn::InNewTable,
            _ => TextColumn::Absent,
        }
    }
}

impl TextSurvey {
    pub(super) fn add(&mut self, input: &Input, lines: &[String]) {
        if lines.is_empty() {
            return;
        }
        self.has_lines = true;
        self.path_keys.extend(input.path_values.iter().map(|value| value.key.clone()));

        let formats: Vec<LineFormat> = lines.iter().filter_map(|line| LineFormat::recognize(line)).collect();
        let count = |format: &LineFormat| formats.iter().filter(|other| *other == format).count();
        match formats.iter().find(|format| 2 * count(format) > lines.len()) {
            Some(format) if self.best.as_ref().is_none_or(|(_, best)| count(format) > *best) => {
                self.best = Some((format.clone(), count(format)));
            }
            None if input.format == Format::Unknown && are_delimited(lines) => {
                self.delimited.push(input.name());
            }
            None => self.has_guess |= input.format == Format::Unknown,
            Some(_) => {}
        }
    }

    /// Prints the notes on the lines, and returns the pin that `--parse` sets. `column` is `None` if its lookup has failed.
    pub(super) fn finish(
        &self,
        column: Option<TextColumn>,
        options: &LoadOptions,
        notes: &Notes,
    ) -> Option<Pin> {
        let what =
            "read as text, with each line in the column _text (for CSV, add --format csv or --columns NAMES)";
        note_names(notes, &self.delimited, "input", what);

        let recognized = self.best.as_ref().map(|(format, _)| format);
        let pin = match &options.parse {
            Some(ParseOption::Pin(pin)) => Some(pin.clone()),
            _ => recognized.and_then(|format| Pin::newest(TEXT, &format!("fields({format})"), &[]).ok()),
        };
        let is_asked = options.parse.is_some();
        let is_set = is_asked && column == Some(TextColumn::InNewTable) && pin.is_some();
        if let Some(format) = recognized.filter(|_| is_set || column == Some(TextColumn::Pinned)) {
            self.warn_of_hidden_fields(format, notes);
        }

        match (pin, column?) {
            (Some(pin), _) if is_set => {
                let verb = if options.is_dry_run { "would be" } else { "are" };
                notes.note(&format!("the lines {verb} split into columns, as by: {}", pin_command(&pin, options)));
                return Some(pin);
            }
            (_, TextColumn::Pinned) => {}
            _ if !self.has_lines => {}
            (Some(pin), _) if is_asked => notes.print_line(&format!(
                "warning: --parse applies only to a new stream; to rewrite this one, run: {}",
                pin_command(&pin, options)
            )),
            (Some(pin), _) => notes.note(&format!(
                "the lines have a known format; to split them into columns: {}",
                pin_command(&pin, options)
            )),
            (None, TextColumn::InNewTable) if is_asked => notes.print_line(
                "warning: the lines have no known format, so they stay text in the column _text; `loghold stream \
                 pin --help` shows how to parse them with a pattern",
            ),
            (None, TextColumn::InNewTable) if self.has_guess => {
                notes.note("the input is not JSON, so each line becomes a text record in the column _text");
            }
            (None, _) => {}
        }
        None
    }

    fn warn_of_hidden_fields(&self, format: &LineFormat, notes: &Notes) {
        if *format != LineFormat::Logfmt
            && let Some(key) = self.path_keys.iter().find(|key| format.may_have(key))
        {
            notes.note(&format!(
                "the column {key} has the value from the file's path, and not the field of the line"
            ));
        }
    }
}

fn pin_command(pin: &Pin, options: &LoadOptions) -> String {
    let dashes = if options.stream.starts_with('-') { "-- " } else { "" };
    let kind = shell_word(&pin.unversioned_type_text());
    format!("loghold stream pin {dashes}{} {TEXT} {kind}", shell_word(&options.stream))
}

/// Returns whether all lines have equally many cells, and hardly look like sentences.
fn are_delimited(lines: &[String]) -> bool {
    [',', ';', '\t'].into_iter().any(|delimiter| {
        let count = |line: &String| line.matches(delimiter).count();
        let first = lines.first().map_or(0, count);
        let is_row = |line: &String| {
            count(line) == first
                && !line.contains(&format!("{delimiter} "))
                && (first > 1 || !line.contains(' '))
        };
        first > 0 && lines.iter().all(is_row)
    })
}
