//! `GroupReader`: narrows the selected rows of a row group by conditions, and reads the remaining ones.

use std::collections::VecDeque;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, NullArray};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::common::cast::as_boolean_array;
use datafusion::common::internal_datafusion_err;
use datafusion::error::Result;

use crate::pages::column::ColumnReader;
use crate::pages::decoder::{Ids, corrupt};
use crate::pages::hybrid::Word;
use crate::pages::rows::{Rows, Selection};
use crate::vectors::{Vector, VectorBatch, VectorExpr, true_values};

/// A batch ends with a page of values, which then need no copy, unless that leaves it fewer rows than this.
const CUT_BATCH_ROWS_MIN: usize = 1024;

/// Reads one row group. The caller adds the bytes that each step needs to the columns.
#[derive(Debug)]
pub struct GroupReader {
    /// The columns to which the expressions refer.
    pub columns: Vec<ColumnReader>,
    /// The rows that are left.
    pub selection: Selection,
}

impl GroupReader {
    /// Keeps the rows for which `condition` is true. After an error, all rows are still selected.
    pub fn filter(&mut self, condition: &mut VectorExpr, batch_rows: usize) -> Result<()> {
        let related_rows = self.selection.len();
        if related_rows == 0 {
            return Ok(());
        }
        if let &[input] = condition.inputs()
            && let Some(entries) = self.column(input)?.complete_entries()?
            && let Some(results) = condition.evaluate_entries(&entries, related_rows)
        {
            return self.filter_ids(input, &true_values(as_boolean_array(&results)?));
        }

        let mut pending = self.selection.clone();
        let mut passed = VecDeque::new();
        let inputs = condition.inputs().to_vec();
        while let Some(rows) = self.pop_rows(&mut pending, &inputs, batch_rows, 1)? {
            // Testing some rows in vain costs less than copying the others. Their errors do not count.
            let span = Rows::Range(rows.span());
            if let Rows::List(list) = &rows
                && condition.is_of_one_value()
                && 2 * list.len() > span.len()
                && let Ok(passes) = self.test(condition, &span, related_rows)
            {
                let first = span.span().start;
                passed.extend(Rows::from_list(retain(list.iter().copied(), |row| {
                    passes.value(row as usize - first)
                })));
                continue;
            }
            passed.extend(passing(&rows, &self.test(condition, &rows, related_rows)?));
        }
        self.selection = Selection(passed);
        Ok(())
    }

    /// Returns the next selected rows. Only the columns at `inputs` have values.
    pub fn next_batch(
        &mut self,
        inputs: &[usize],
        batch_rows: usize,
        related_rows: usize,
    ) -> Result<Option<VectorBatch>> {
        let mut selection = std::mem::take(&mut self.selection);
        let rows = self.pop_rows(&mut selection, inputs, batch_rows, CUT_BATCH_ROWS_MIN)?;
        self.selection = selection;
        rows.map(|rows| self.read(inputs, &rows, related_rows)).transpose()
    }

    fn column(&mut self, index: usize) -> Result<&mut ColumnReader> {
        self.columns.get_mut(index).ok_or_else(|| internal_datafusion_err!("a scan has no column {index}"))
    }

    /// Removes a batch of rows. If most of its span is selected, it ends with the first page of values that has `rows_min`.
    fn pop_rows(
        &mut self,
        from: &mut Selection,
        inputs: &[usize],
        rows_max: usize,
        rows_min: usize,
    ) -> Result<Option<Rows>> {
        let Some(rows) = from.pop_batch(rows_max) else { return Ok(None) };
        let span = rows.span();
        if 2 * rows.len() <= span.len() {
            return Ok(Some(rows));
        }

        let mut end = span.end;
        for input in inputs {
            let (page_end, has_values) = self.column(*input)?.page_at(span.start)?;
            if has_values && page_end - span.start >= rows_min {
                end = end.min(page_end);
            }
        }
        let (rows, rest) = rows.split_at_row(end);
        from.put_back(rest);
        Ok(Some(rows))
    }

    fn read(&mut self, inputs: &[usize], rows: &Rows, related_rows: usize) -> Result<VectorBatch> {
        let unused: ArrayRef = Arc::new(NullArray::new(rows.len()));
        let columns = self.columns.iter_mut().enumerate().map(|(index, column)| {
            if inputs.contains(&index) { column.read(rows) } else { Ok(Vector::Flat(Arc::clone(&unused))) }
        });
        Ok(VectorBatch { columns: columns.collect::<Result<_>>()?, rows: rows.len(), related_rows })
    }

    fn test(
        &mut self,
        condition: &mut VectorExpr,
        rows: &Rows,
        related_rows: usize,
    ) -> Result<BooleanBuffer> {
        let batch = self.read(condition.inputs(), rows, related_rows)?;
        Ok(true_values(as_boolean_array(&condition.evaluate(&batch)?.flatten()?)?))
    }

    /// Keeps the rows whose entries pass. If all or none do, no page is decoded.
    fn filter_ids(&mut self, input: usize, entries: &BooleanBuffer) -> Result<()> {
        match entries.count_set_bits() {
            0 => self.selection = Selection::default(),
            count if count == entries.len() => {}
            _ => {
                let by_id: Vec<bool> = entries.iter().collect();
                let mut pending = self.selection.clone();
                let mut passed = VecDeque::new();
                let column = self.column(input)?;
                while let Some(rows) = pending.0.pop_front() {
                    let first = rows.span().start;
                    let (rows, rest) = rows.split_at_row(column.page_at(first)?.0);
                    pending.put_back(rest);
                    let kept = column.with_ids(first, |ids, first_row| match ids {
                        Ids::U8(ids) => passing_ids(ids, first_row, &rows, &by_id),
                        Ids::U16(ids) => passing_ids(ids, first_row, &rows, &by_id),
                        Ids::U32(ids) => passing_ids(ids, first_row, &rows, &by_id),
                    })?;
                    passed.extend(Rows::from_list(kept.ok_or_else(|| corrupt("it has no ids"))?));
                }
                self.selection = Selection(passed);
            }
        }
        Ok(())
    }
}

/// Has no branch, which would be mispredicted for a condition that some rows meet.
#[expect(clippy::indexing_slicing, reason = "no more rows pass than were tested")]
fn retain(rows: impl ExactSizeIterator<Item = u32>, passes: impl Fn(u32) -> bool) -> Vec<u32> {
    let mut kept = vec![0; rows.len()];
    let mut count = 0_usize;
    for row in rows {
        kept[count] = row;
        count = count.wrapping_add(usize::from(passes(row)));
    }
    kept.truncate(count);
    kept
}

#[expect(clippy::indexing_slicing, reason = "the page has the rows, and its ids are within the entries")]
#[expect(clippy::cast_possible_truncation, reason = "a selection has only such rows")]
fn passing_ids<W: Word>(page: &[W], first_row: usize, rows: &Rows, passes: &[bool]) -> Vec<u32> {
    let passes = |row: u32| passes[page[(row as usize).wrapping_sub(first_row)].into() as usize];
    match rows {
        Rows::Range(rows) => retain(rows.start as u32..rows.end as u32, passes),
        Rows::List(rows) => retain(rows.iter().copied(), passes),
    }
}

/// Returns those of `rows` that pass. There is a bit for each of them.
#[expect(clippy::cast_possible_truncation, reason = "a selection has only such rows")]
fn passing(rows: &Rows, passes: &BooleanBuffer) -> Option<Rows> {
    let count = passes.count_set_bits();
    if count == rows.len() {
        return Some(rows.clone());
    }
    let mut kept = Vec::with_capacity(count);
    match rows {
        Rows::Range(rows) => {
            kept.extend(passes.set_indices_u32().map(|index| index.wrapping_add(rows.start as u32)));
        }
        Rows::List(rows) => kept.extend(passes.set_indices().filter_map(|index| rows.get(index))),
    }
    Rows::from_list(kept)
}
