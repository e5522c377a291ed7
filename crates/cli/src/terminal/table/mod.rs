//! Lays rows out for a terminal: in columns if they fit its width, or else vertically, with one field on each line.
//!
//! Long values wrap, and nothing is ever truncated. Rows come in batches. If a batch needs wider columns, the header is
//! repeated with the new widths. Once the columns no longer fit, all further rows are vertical.

mod fields;
#[cfg(test)]
mod tests;
mod text;

use std::borrow::Cow;
use std::io::{self, Write};

use clap::builder::styling::Style;

use crate::terminal::table::fields::{Field, flatten};
use crate::terminal::table::text::{display_width, sanitize, sanitize_name, wrap};

/// The space between two columns.
const GAP: usize = 2;
/// The indent of a value that is printed below its name.
const INDENT: usize = 2;
/// The narrowest that a column gets by wrapping. A UUID or a trace id still fits on one line.
const WRAPPED_WIDTH_MIN: usize = 36;
/// If wrapping makes the average row higher than this, the vertical layout is easier to read.
const LINES_PER_ROW_MAX: usize = 3;
/// The length of the rule above a vertical row, on a wide terminal or in a pipe.
const RULE_WIDTH_MAX: usize = 80;
const RULE: &str = "─";
const NULL: &str = "NULL";

/// The values of a row. `None` is NULL.
pub type Row = Vec<Option<String>>;

/// How the values of a column are laid out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ColumnKind {
    /// Wraps within its column.
    Text,
    /// Never wraps within its column, like a timestamp or a URL.
    Unbroken,
    /// Is unbroken, and aligned to the right.
    Number,
    /// Is an unbroken JSON object, and has a line for each field in the vertical layout.
    Struct,
}

#[derive(Debug)]
struct Column {
    name: String,
    kind: ColumnKind,
    /// The width of the name, or of the widest value so far.
    width: usize,
}

impl Column {
    fn width_min(&self) -> usize {
        match self.kind {
            ColumnKind::Text => self.width.min(WRAPPED_WIDTH_MIN).max(display_width(&self.name)),
            _ => self.width,
        }
    }
}

/// Writes the rows of one result.
#[derive(Debug)]
pub(crate) struct Table {
    columns: Vec<Column>,
    /// No line is wider than this.
    width: usize,
    bold: Style,
    dim: Style,
    is_vertical: bool,
    /// The column widths of the last header.
    header: Option<Vec<usize>>,
    /// The width of the names in the vertical layout. It only grows, so that the values stay aligned from row to row.
    name_width: usize,
    rows: usize,
    /// How many lines the rows in columns have taken, and how many the last one took.
    lines: usize,
    last_height: usize,
}

impl Table {
    pub(crate) fn new<'a>(
        columns: impl IntoIterator<Item = (&'a str, ColumnKind)>,
        width: usize,
        has_color: bool,
    ) -> Table {
        let column = |(name, kind)| {
            let name = sanitize_name(name);
            Column { width: display_width(&name), name, kind }
        };
        let style = |style| if has_color { style } else { Style::new() };
        Table {
            columns: columns.into_iter().map(column).collect(),
            width,
            bold: style(Style::new().bold()),
            dim: style(Style::new().dimmed()),
            is_vertical: false,
            header: None,
            name_width: 0,
            rows: 0,
            lines: 0,
            last_height: 0,
        }
    }

    /// Makes all further rows vertical, even if they fit in columns.
    pub(crate) fn turn_vertical(&mut self) {
        self.is_vertical = true;
    }

    /// Returns how many rows were written.
    pub(crate) fn row_count(&self) -> usize {
        self.rows
    }

    /// Writes a batch of rows, which all get the same layout.
    pub(crate) fn write_rows(&mut self, out: &mut dyn Write, rows: &[Row]) -> io::Result<()> {
        if rows.is_empty() {
            return Ok(());
        }
        let Some(widths) = self.choose_widths(rows) else {
            self.turn_vertical();
            return self.write_vertical(out, rows);
        };
        if self.header.as_ref() != Some(&widths) {
            self.write_header(out, &widths)?;
        }
        rows.iter().try_for_each(|row| self.write_row(out, &widths, row))
    }

    /// Writes the column names, for a result without rows.
    pub(crate) fn write_names(&mut self, out: &mut dyn Write) -> io::Result<()> {
        if let Some(widths) = self.choose_widths(&[]) {
            return self.write_header(out, &widths);
        }
        let names: Vec<&str> = self.columns.iter().map(|column| column.name.as_str()).collect();
        write_wrapped(out, &names.join(", "), self.bold, 0, self.width)
    }

    /// Writes a line below the rows.
    pub(crate) fn write_footer(&self, out: &mut dyn Write, text: &str) -> io::Result<()> {
        writeln!(out)?;
        write_wrapped(out, text, self.dim, 0, self.width)
    }

    /// Returns column widths for these rows and all earlier ones, or `None` if the layout has to be vertical.
    fn choose_widths(&mut self, rows: &[Row]) -> Option<Vec<usize>> {
        if self.is_vertical {
            return None;
        }
        for row in rows {
            for (column, value) in self.columns.iter_mut().zip(row) {
                column.width = column.width.max(display_width(&cell_text(value.as_deref())));
            }
        }
        let available = self.width.checked_sub(GAP * self.columns.len().saturating_sub(1))?;
        let fits = |widths: &Vec<usize>| widths.iter().sum::<usize>() <= available;
        let unwrapped: Vec<usize> = self.columns.iter().map(|column| column.width).collect();
        if fits(&unwrapped) {
            return Some(unwrapped);
        }
        // The widest text columns give way first.
        let limited_to = |limit: usize| -> Vec<usize> {
            self.columns.iter().map(|column| limit.clamp(column.width_min(), column.width)).collect()
        };
        let widths = (0..=available).rev().map(limited_to).find(fits)?;
        let height = |row: &Row| {
            let cells = row.iter().zip(&widths);
            cells.map(|(value, width)| wrap(&cell_text(value.as_deref()), *width).len()).max().unwrap_or(1)
        };
        let lines = self.lines + rows.iter().map(height).sum::<usize>();
        (lines <= LINES_PER_ROW_MAX * (self.rows + rows.len())).then_some(widths)
    }

    fn write_header(&mut self, out: &mut dyn Write, widths: &[usize]) -> io::Result<()> {
        if self.header.replace(widths.to_vec()).is_some() {
            writeln!(out)?;
        }
        self.last_height = 0;
        self.write_line(out, widths, self.columns.iter().map(|column| (column.name.as_str(), self.bold)))?;
        self.write_rule(out, widths)
    }

    fn write_rule(&self, out: &mut dyn Write, widths: &[usize]) -> io::Result<()> {
        let rules: Vec<String> = widths.iter().map(|width| RULE.repeat(*width)).collect();
        self.write_line(out, widths, rules.iter().map(|rule| (rule.as_str(), self.dim)))
    }

    fn write_row(&mut self, out: &mut dyn Write, widths: &[usize], row: &Row) -> io::Result<()> {
        let texts: Vec<_> = row.iter().map(|value| cell_text(value.as_deref())).collect();
        let cells: Vec<_> = texts.iter().zip(widths).map(|(text, width)| wrap(text, *width)).collect();
        let height = cells.iter().map(Vec::len).max().unwrap_or(1);
        // Rules enclose a row of several lines, so that its lines cannot be mistaken for rows.
        if self.last_height > 0 && self.last_height.max(height) > 1 {
            self.write_rule(out, widths)?;
        }
        for index in 0..height {
            let line = cells.iter().zip(row).map(|(lines, value)| {
                (lines.get(index).copied().unwrap_or(""), self.value_style(value.as_deref()))
            });
            self.write_line(out, widths, line)?;
        }
        self.rows += 1;
        self.lines += height;
        self.last_height = height;
        Ok(())
    }

    /// Writes one line of each column, without trailing padding.
    fn write_line<'a>(
        &self,
        out: &mut dyn Write,
        widths: &[usize],
        cells: impl Iterator<Item = (&'a str, Style)>,
    ) -> io::Result<()> {
        let mut padding = 0;
        for ((column, width), (text, style)) in self.columns.iter().zip(widths).zip(cells) {
            let spare = width.saturating_sub(display_width(text));
            let before = if column.kind == ColumnKind::Number { spare } else { 0 };
            padding += before;
            if !text.is_empty() {
                write!(out, "{}{style}{text}{style:#}", " ".repeat(padding))?;
                padding = 0;
            }
            padding += spare - before + GAP;
        }
        writeln!(out)
    }

    fn write_vertical(&mut self, out: &mut dyn Write, rows: &[Row]) -> io::Result<()> {
        for row in rows {
            self.rows += 1;
            let title = format!("{RULE}{RULE} row {} ", self.rows);
            let rule = RULE.repeat(self.width.min(RULE_WIDTH_MAX).saturating_sub(display_width(&title)));
            write_wrapped(out, &(title + &rule), self.dim, 0, self.width)?;
            let fields = self.fields_of(row);
            let name_widths = fields.iter().map(|(name, _)| display_width(name));
            self.name_width =
                name_widths.filter(|width| width + GAP <= self.width / 2).fold(self.name_width, usize::max);
            fields.iter().try_for_each(|(name, value)| self.write_field(out, name, value.as_deref()))?;
        }
        Ok(())
    }

    /// Returns the fields of a row, with sanitized names.
    fn fields_of(&self, row: &Row) -> Vec<Field> {
        let mut fields = Vec::new();
        for (column, value) in self.columns.iter().zip(row) {
            match value {
                Some(json) if column.kind == ColumnKind::Struct => {
                    flatten(column.name.clone(), json, &mut fields);
                }
                _ => fields.push((column.name.clone(), value.clone())),
            }
        }
        fields.into_iter().map(|(name, value)| (sanitize_name(&name), value)).collect()
    }

    fn write_field(&self, out: &mut dyn Write, name: &str, value: Option<&str>) -> io::Result<()> {
        let text = cell_text(value);
        let style = self.value_style(value);
        let bold = self.bold;
        let indent = self.name_width + GAP;
        let text_width = display_width(&text);
        let width_beside = self.width.saturating_sub(indent);
        // A value moves below its name if the full width saves breaking a stack trace's lines, or a URL or a number.
        let fits_below = !text.contains(' ') && INDENT + text_width <= self.width;
        let is_below = text_width > width_beside && (text.contains('\n') || fits_below);
        if is_below || display_width(name) > self.name_width {
            write_wrapped(out, name, bold, 0, self.width)?;
            return write_wrapped(out, &text, style, INDENT, self.width);
        }
        write!(out, "{bold}{name}{bold:#}")?;
        let mut padding = indent - display_width(name);
        for line in wrap(&text, width_beside) {
            write_padded(out, line, style, padding)?;
            padding = indent;
        }
        Ok(())
    }

    fn value_style(&self, value: Option<&str>) -> Style {
        if value.is_none() { self.dim } else { Style::new() }
    }
}

fn cell_text(value: Option<&str>) -> Cow<'_, str> {
    sanitize(value.unwrap_or(NULL))
}

fn write_wrapped(
    out: &mut dyn Write,
    text: &str,
    style: Style,
    indent: usize,
    width: usize,
) -> io::Result<()> {
    wrap(text, width.saturating_sub(indent))
        .into_iter()
        .try_for_each(|line| write_padded(out, line, style, indent))
}

/// Writes `padding` spaces and `text`, and ends the line.
fn write_padded(out: &mut dyn Write, text: &str, style: Style, padding: usize) -> io::Result<()> {
    if text.is_empty() {
        writeln!(out)
    } else {
        writeln!(out, "{}{style}{text}{style:#}", " ".repeat(padding))
    }
}
