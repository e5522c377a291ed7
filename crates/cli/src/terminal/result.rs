//! Prints the rows of a query as text while they arrive, in bounded memory.

use std::env::temp_dir;
use std::io::{self, BufRead, BufWriter, Write};

use quantity::counted;
use query_wire::ResultColumn;

use crate::args::Output;
use crate::process::exit::{CommandError, CommandResult};
use crate::terminal::notes::Notes;
use crate::terminal::output::{
    PlainTable, ensure_stdout_open, escape_control, heading_style, print, stdout_error, stdout_has_color,
    terminal_width,
};
use crate::terminal::spool::Spool;
use crate::terminal::table::{ColumnKind, Row, Table};

/// The limits of a batch. On a terminal, the rows of a batch share their column widths.
const BATCH_ROWS_MAX: usize = 1000;
const BATCH_BYTES_MAX: usize = 1 << 20;

/// A piped table of more bytes than this waits in a temporary file.
const SPOOL_MEMORY_MAX: usize = 4 << 20;

/// Prints one result to stdout, in batches.
pub struct ResultPrinter {
    layout: Layout,
    batch: Vec<Row>,
    batch_bytes: usize,
}

impl std::fmt::Debug for ResultPrinter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ResultPrinter").field("batch_bytes", &self.batch_bytes).finish_non_exhaustive()
    }
}

enum Layout {
    /// Values with a tab between them.
    Raw,
    Fitted {
        table: Table,
        is_terminal: bool,
    },
    Piped(PipedTable),
}

impl ResultPrinter {
    /// `output` is `Table`, `Vertical` or `Raw`.
    pub fn new(output: Output, columns: &[ResultColumn], notes: &Notes) -> ResultPrinter {
        let layout = match (output, terminal_width()) {
            (Output::Raw, _) => Layout::Raw,
            (Output::Table, None) => Layout::Piped(PipedTable::new(columns, notes)),
            (_, width) => {
                let columns = columns.iter().map(|column| (column.name.as_str(), column_kind(&column.kind)));
                let mut table = Table::new(columns, width.unwrap_or(usize::MAX), stdout_has_color());
                if output == Output::Vertical {
                    table.turn_vertical();
                }
                Layout::Fitted { table, is_terminal: width.is_some() }
            }
        };
        ResultPrinter { layout, batch: Vec::new(), batch_bytes: 0 }
    }

    /// Adds a row, and flushes the batch if it is full.
    pub fn push(&mut self, row: Row) -> CommandResult<()> {
        self.batch_bytes +=
            size_of_val(row.as_slice()) + row.iter().flatten().map(String::len).sum::<usize>();
        self.batch.push(row);
        if self.batch.len() < BATCH_ROWS_MAX && self.batch_bytes < BATCH_BYTES_MAX {
            return Ok(());
        }
        self.flush()
    }

    /// Prints the rows so far, unless the layout depends on the later ones.
    pub fn flush(&mut self) -> CommandResult<()> {
        let rows = std::mem::take(&mut self.batch);
        self.batch_bytes = 0;
        match &mut self.layout {
            Layout::Raw => print(|out| rows.iter().try_for_each(|row| write_raw(out, row))).map(drop),
            Layout::Fitted { table, .. } => print(|out| table.write_rows(out, &rows)).map(drop),
            Layout::Piped(table) => table.push(&rows),
        }
    }

    /// Ends a complete result. Without this call, no row count and no piped table is printed.
    pub fn finish(mut self) -> CommandResult<()> {
        self.flush()?;
        match self.layout {
            Layout::Raw | Layout::Fitted { is_terminal: false, .. } => Ok(()),
            Layout::Fitted { mut table, .. } => print(|out| {
                if table.row_count() == 0 {
                    table.write_names(out)?;
                }
                table.write_footer(out, &counted(table.row_count(), "row"))
            })
            .map(drop),
            Layout::Piped(table) => table.print(),
        }
    }
}

fn write_raw(out: &mut dyn Write, row: &Row) -> io::Result<()> {
    let values: Vec<&str> = row.iter().map(|value| value.as_deref().unwrap_or("")).collect();
    writeln!(out, "{}", values.join("\t"))
}

fn column_kind(sql_type: &str) -> ColumnKind {
    match sql_type.split_once('(').map_or(sql_type, |(name, _)| name) {
        _ if sql_type.ends_with("[]") => ColumnKind::Text,
        "INTEGER" | "BIGINT" | "UBIGINT" => ColumnKind::Number,
        name if ["DECIMAL", "DOUBLE", "FLOAT"].iter().any(|prefix| name.starts_with(prefix)) => {
            ColumnKind::Number
        }
        "STRUCT" => ColumnKind::Struct,
        "VARCHAR" | "BLOB" | "MAP" => ColumnKind::Text,
        _ => ColumnKind::Unbroken,
    }
}

/// A table in a pipe or a file. Its column widths depend on all rows, so the rows wait in a spool until the last one.
struct PipedTable {
    table: PlainTable,
    /// A line for each row, with tabs between the cells. An escaped cell contains neither.
    spool: Spool,
    has_rows: bool,
    notes: Notes,
}

impl PipedTable {
    fn new(columns: &[ResultColumn], notes: &Notes) -> PipedTable {
        PipedTable {
            table: PlainTable::new(columns.iter().map(|column| column.name.as_str())),
            spool: Spool::new(temp_dir(), SPOOL_MEMORY_MAX),
            has_rows: false,
            notes: notes.clone(),
        }
    }

    fn push(&mut self, rows: &[Row]) -> CommandResult<()> {
        for row in rows {
            let cells: Vec<_> =
                row.iter().map(|value| escape_control(value.as_deref().unwrap_or("NULL"))).collect();
            self.table.measure(&cells);
            self.has_rows = true;
            if let Err(error) = self.spool.push((cells.join("\t") + "\n").as_bytes()) {
                self.notes.note(&format!(
                    "keeping the rows in memory, because writing a temporary file in {} failed: {error}; \
                     set TMPDIR, or use -o csv, jsonl or raw, which need no buffer",
                    temp_dir().display()
                ));
            }
        }
        // Nothing is written before the last row, so no failed write would end the query if the reader has exited.
        if self.has_rows { ensure_stdout_open() } else { Ok(()) }
    }

    fn print(self) -> CommandResult<()> {
        if !self.has_rows {
            return Ok(());
        }
        let read_error = |error| CommandError::io("reading the rows from a temporary file", &error);
        let mut out = BufWriter::new(io::stdout().lock());
        self.table.write_header(&mut out, heading_style()).map_err(|error| stdout_error(&error))?;
        for line in self.spool.into_reader().map_err(read_error)?.lines() {
            let line = line.map_err(read_error)?;
            self.table.write_row(&mut out, line.split('\t')).map_err(|error| stdout_error(&error))?;
        }
        out.flush().map_err(|error| stdout_error(&error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sql_type_decides_how_a_column_is_laid_out() {
        for (types, kind) in [
            (&["BIGINT", "DOUBLE", "DECIMAL(38,2)", "DECIMAL256(50, 2)"][..], ColumnKind::Number),
            (&["VARCHAR", "BIGINT[]", "DECIMAL(9,2)[]", "STRUCT(a BIGINT)[]"], ColumnKind::Text),
            (&["STRUCT(a BIGINT[])"], ColumnKind::Struct),
            (&["TIMESTAMP WITH TIME ZONE", "INTERVAL"], ColumnKind::Unbroken),
        ] {
            for sql_type in types {
                assert_eq!(column_kind(sql_type), kind, "{sql_type}");
            }
        }
    }
}
