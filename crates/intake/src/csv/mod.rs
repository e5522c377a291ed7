//! `Csv`: turns each row of CSV, as spreadsheets save it, into a JSON object.

mod cell;
mod column;
mod dialect;
mod row;

use std::borrow::Cow;
use std::collections::HashSet;

use encoding_rs::WINDOWS_1252;

use crate::csv::cell::{Cell, write_number};
pub(crate) use crate::csv::column::Column;
use crate::csv::column::{Decimals, Kind};
use crate::csv::dialect::{Dialect, is_name};
use crate::csv::row::Rows;
use crate::error::{Error, not_utf8};
use crate::text::push_text;
use crate::window::Window;

/// How spreadsheets name a last row that adds up the others.
const TOTALS: [&str; 5] = ["total", "totals", "grand total", "sum", "summe"];

#[derive(Debug)]
pub(crate) struct Csv {
    rows: Rows,
    delimiter: u8,
    /// The cells of the header as they were written. Files that were joined repeat them.
    header: Vec<String>,
    columns: Vec<Column>,
    /// It follows from the columns. It is kept so that a short row takes no work for the columns that it lacks.
    decimals: Decimals,
    charset: Charset,
    titles: usize,
    /// The first line with fewer cells than the header, and the first that repeats the header.
    first_short: Option<u64>,
    first_repeat: Option<u64>,
    first_not_utf8: Option<u64>,
    /// The line of the last row, if that begins with a word for a total.
    total: Option<u64>,
    /// Whether the header has a space after each delimiter. Then such spaces are no part of the values.
    is_padded: bool,
    record: Vec<u8>,
}

/// What the cells with letters beyond ASCII have shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Charset {
    Open,
    Utf8,
    Windows1252,
}

/// Returns whether input of an unknown format is CSV. It waits for a second line only after a likely header.
pub(crate) fn is_table(window: &mut Window<'_>) -> bool {
    let head = window.ahead().trim_ascii_start();
    let mut lines = head.split(|byte| b"\r\n".contains(byte)).filter(|line| !line.is_empty());
    let first = String::from_utf8_lossy(lines.next().unwrap_or_default());
    let names: Vec<&str> = first.split([',', ';', '\t', '|']).collect();
    let may_be = lines.next().is_some() || names.len() > 1 && names.iter().all(|name| is_name(name));
    named_delimiter(head).is_some() || may_be && Dialect::find(window).is_convincing()
}

impl Csv {
    /// Reads up to the end of the header.
    pub(crate) fn open(window: &mut Window<'_>) -> Result<Csv, Error> {
        let named = named_delimiter(window.ahead());
        let dialect = named.map_or_else(|| Dialect::find(window), Dialect::plain);
        if dialect.is_in_doubt {
            return Err(Error::Broken(format!(
                "line 1: the first row has one name, and the next rows have several cells: remove it if it is a title, \
                 or else name all columns, or put cells that contain {:?} in quotes",
                char::from(dialect.delimiter)
            )));
        }
        let mut rows = Rows::new(dialect.delimiter);
        for _ in 0..dialect.titles + usize::from(named.is_some()) {
            rows.advance(window)?;
        }
        let (mut charset, mut header, mut is_padded) = (Charset::Open, Vec::new(), false);
        if rows.advance(window)? {
            is_padded =
                rows.cells().nth(1).is_some() && rows.cells().skip(1).all(|name| name.starts_with(b" "));
            header = decode(&rows, &mut charset).0.iter().map(|name| name.trim().to_owned()).collect();
        }
        if let Some(value) = header.iter().find(|name| Cell::of(name).is_data()) {
            return Err(Error::Broken(format!(
                "line {}: the first row has to name the columns, but it has the number {value}: add a header",
                rows.line
            )));
        }
        Ok(Csv {
            rows,
            delimiter: dialect.delimiter,
            columns: distinct_names(&header).into_iter().map(Column::new).collect(),
            header,
            decimals: Decimals::default(),
            charset,
            titles: dialect.titles,
            first_short: None,
            first_repeat: None,
            first_not_utf8: None,
            total: None,
            is_padded,
            record: Vec::new(),
        })
    }

    pub(crate) fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// Takes over what another reading has learned, if it found the same columns.
    pub(crate) fn adopt(&mut self, columns: Vec<Column>) {
        if columns.iter().map(|column| &column.name).eq(self.columns.iter().map(|column| &column.name)) {
            self.decimals = Decimals::of(&columns, self.delimiter);
            self.columns = columns;
        }
    }

    pub(crate) fn next(&mut self, window: &mut Window<'_>) -> Result<Option<&[u8]>, Error> {
        while self.rows.advance(window)? {
            let ((mut cells, is_lossy), line) = (decode(&self.rows, &mut self.charset), self.rows.line);
            if self.is_padded {
                cells = cells.iter().map(|cell| cell.trim().to_owned().into()).collect();
            }
            let bare = cells.iter().map(|cell| cell.trim_start_matches('\u{feff}').trim());
            if self.header.len() > 1 && bare.eq(self.header.iter().map(String::as_str)) {
                self.first_repeat.get_or_insert(line);
                continue;
            }
            if cells.iter().skip(self.columns.len()).any(|cell| !cell.trim().is_empty()) {
                return Err(Error::Broken(format!(
                    "line {line}: the row has {} cells, but the header has {}: put cells that contain {:?} in quotes, \
                     or name the other columns",
                    cells.len(),
                    self.columns.len(),
                    char::from(self.delimiter)
                )));
            }
            if cells.len() < self.columns.len() {
                self.first_short.get_or_insert(line);
            }
            let mut has_news = false;
            for (column, text) in self.columns.iter_mut().zip(cells.iter().map(|cell| cell.trim())) {
                has_news |= !text.is_empty() && column.see(text, line);
            }
            if has_news {
                self.decimals = Decimals::of(&self.columns, self.delimiter);
            }
            let is_total =
                |cell: &Cow<'_, str>| TOTALS.iter().any(|word| cell.trim().eq_ignore_ascii_case(word));
            self.total = cells.first().is_some_and(is_total).then_some(line);
            // The record keeps the bytes that are no UTF-8.
            let bytes = self
                .rows
                .cells()
                .map(|cell| is_lossy.then(|| if self.is_padded { cell.trim_ascii() } else { cell }));
            self.first_not_utf8 = self.first_not_utf8.or(is_lossy.then_some(line));
            write_object(
                &mut self.record,
                &self.columns,
                cells.iter().map(AsRef::as_ref).zip(bytes),
                self.decimals,
            );
            window.expect_sound(self.record.len())?;
            return Ok(Some(&self.record));
        }
        Ok(None)
    }

    pub(crate) fn notes(&self) -> Vec<String> {
        let decimals = self.decimals;
        let general = [
            (self.titles > 0)
                .then(|| format!("rows above the header are left out as titles: {}", self.titles)),
            (self.charset == Charset::Windows1252)
                .then(|| "the text is not in UTF-8, and is read as Windows-1252".to_owned()),
            self.first_not_utf8.map(not_utf8),
            (decimals.has_commas).then(|| "a comma in a number is read as the decimal mark".to_owned()),
            self.total
                .map(|line| format!("line {line} looks like a total, but it is a record like the others")),
            self.first_short.map(|line| format!("line {line} is the first with fewer cells than the header")),
            self.first_repeat
                .map(|line| format!("line {line} repeats the header, and such rows are left out")),
        ];
        general.into_iter().chain(self.columns.iter().map(|column| column.note(decimals))).flatten().collect()
    }
}

/// Returns the delimiter that a first line such as `sep=;` names, as Excel reads it.
fn named_delimiter(head: &[u8]) -> Option<u8> {
    match head {
        [b's', b'e', b'p', b'=', delimiter, b'\r' | b'\n', ..]
        | [b'"', b's', b'e', b'p', b'=', delimiter, b'"', b'\r' | b'\n', ..] => Some(*delimiter),
        _ => None,
    }
}

/// Returns the cells of a row, and whether they have U+FFFD for some of their bytes.
fn decode<'a>(rows: &'a Rows, charset: &mut Charset) -> (Vec<Cow<'a, str>>, bool) {
    if let Ok(cells) =
        rows.cells().map(|cell| str::from_utf8(cell).map(Cow::from)).collect::<Result<Vec<_>, _>>()
    {
        if *charset == Charset::Open && !cells.iter().all(|cell| cell.is_ascii()) {
            *charset = Charset::Utf8;
        }
        return (cells, false);
    }
    let chunks = || rows.cells().flat_map(<[u8]>::utf8_chunks);
    let letters =
        chunks().flat_map(|chunk| chunk.valid().chars()).filter(|letter| !letter.is_ascii()).count();
    if *charset == Charset::Utf8 || letters > chunks().filter(|chunk| !chunk.invalid().is_empty()).count() {
        return (rows.cells().map(String::from_utf8_lossy).collect(), true);
    }
    *charset = Charset::Windows1252;
    (rows.cells().map(|cell| WINDOWS_1252.decode_without_bom_handling(cell).0).collect(), false)
}

/// Gives each column a name of its own: `column_3` if it has none, and `name_2` if an earlier one has the same.
fn distinct_names(header: &[String]) -> Vec<String> {
    let written: HashSet<&String> = header.iter().collect();
    let mut taken = HashSet::new();
    let name_of = |(place, given): (usize, &String)| {
        let base = if given.is_empty() { format!("column_{place}") } else { given.clone() };
        // After a few tries, the place gives a number that equal names have not used, so the search stays short.
        let numbers = (2..10).chain(place.max(10)..);
        let mut names = std::iter::once(base.clone()).chain(numbers.map(|number| format!("{base}_{number}")));
        names
            .find(|name| (name == given || !written.contains(name)) && taken.insert(name.clone()))
            .unwrap_or(base)
    };
    (1..).zip(header).map(name_of).collect()
}

fn write_object<'c>(
    record: &mut Vec<u8>,
    columns: &[Column],
    cells: impl Iterator<Item = (&'c str, Option<&'c [u8]>)>,
    decimals: Decimals,
) {
    let quote = |record: &mut Vec<u8>, text: &str| {
        serde_json::to_writer(record, text).expect("a string can be written to memory");
    };
    record.clear();
    record.push(b'{');
    for (column, (cell, bytes)) in columns.iter().zip(cells) {
        let (kind, bare) = (column.kind(decimals), cell.trim());
        if bare.is_empty() || kind != Kind::Text && Cell::of(bare) == Cell::Missing {
            continue;
        }
        if record.len() > 1 {
            record.push(b',');
        }
        quote(record, &column.name);
        record.push(b':');
        match kind {
            Kind::Number(mark) => write_number(record, bare, mark),
            Kind::Boolean => record.extend(bare.bytes().map(|byte| byte.to_ascii_lowercase())),
            Kind::Text if let Some(bytes) = bytes => push_text(record, bytes),
            Kind::Text => quote(record, cell),
        }
    }
    record.push(b'}');
}
