//! Finds the first rows of each group in a sort order, without sorting the input.
//!
//! Rows stay in the batches in which they arrive, and the beaten ones are dropped in bulk. Replacing a group's row at
//! once would copy every row of a log, where each is newer than the one before.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, BooleanArray, RecordBatch, new_null_array};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::compute::{BatchCoalescer, interleave};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::row::{RowConverter, Rows, SortField};
use datafusion::common::float_semantics::normalize_floats;
use datafusion::error::Result;

/// How many rows of each group are wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowLimit {
    /// At least 1.
    pub rows: usize,
    /// Whether rows that tie with the last of these are wanted too. If not, the earlier of two equal rows wins.
    pub with_ties: bool,
}

impl RowLimit {
    pub(crate) const ONE: RowLimit = RowLimit { rows: 1, with_ties: false };
}

/// The rows that may still be among the first of their group, in the order of their arrival.
#[derive(Debug)]
pub(crate) struct Candidates {
    schema: SchemaRef,
    limit: RowLimit,
    batch_rows: usize,
    converter: RowConverter,
    batches: VecDeque<RecordBatch>,
    batch_bytes: usize,
    /// The group and the sort key of each row of `batches`.
    groups: Vec<usize>,
    keys: Rows,
    group_count: usize,
    /// How many rows the last pruning left.
    pruned_len: usize,
}

impl Candidates {
    pub(crate) fn new(
        schema: SchemaRef,
        order: Vec<SortField>,
        limit: RowLimit,
        batch_rows: usize,
    ) -> Result<Candidates> {
        let converter = RowConverter::new(order)?;
        Ok(Candidates {
            schema,
            limit,
            batch_rows,
            keys: converter.empty_rows(0, 0),
            converter,
            batches: VecDeque::new(),
            batch_bytes: 0,
            groups: Vec::new(),
            group_count: 0,
            pruned_len: 0,
        })
    }

    pub(crate) fn len(&self) -> usize {
        self.groups.len()
    }

    pub(crate) fn group_count(&self) -> usize {
        self.group_count
    }

    pub(crate) fn size(&self) -> usize {
        self.batch_bytes + self.keys.size() + self.groups.capacity() * size_of::<usize>()
    }

    /// Adds rows with their sort keys and their groups, which are numbered below `group_count`.
    pub(crate) fn push(
        &mut self,
        batch: RecordBatch,
        keys: &[ArrayRef],
        groups: &[usize],
        group_count: usize,
    ) -> Result<()> {
        let keys: Vec<_> = keys.iter().map(normalize_floats).collect();
        self.converter.append(&mut self.keys, &keys)?;
        self.groups.extend_from_slice(groups);
        self.group_count = group_count;
        self.push_batch(batch)
    }

    fn push_batch(&mut self, batch: RecordBatch) -> Result<()> {
        self.batch_bytes += batch_bytes(&batch)?;
        self.batches.push_back(batch);
        Ok(())
    }

    /// Prunes once the rows have grown by this factor, which keeps the work for each row constant.
    pub(crate) fn prune_after_growth(&mut self, factor: usize) -> Result<()> {
        if self.len() >= factor * self.pruned_len.max(self.group_count) { self.prune() } else { Ok(()) }
    }

    /// Drops the rows that are beyond the limit of their group.
    pub(crate) fn prune(&mut self) -> Result<()> {
        if self.len() == self.pruned_len {
            return Ok(());
        }
        let last_rows = if self.limit.rows == 1 { self.first_rows() } else { self.rows_at_limit() };
        let is_wanted = |(row, group): (usize, &usize)| match last_rows.get(*group).copied().flatten() {
            Some(last) if last != row => {
                self.limit != RowLimit::ONE
                    && match self.keys.row(row).cmp(&self.keys.row(last)) {
                        Ordering::Less => true,
                        Ordering::Equal => self.limit.with_ties || row < last,
                        Ordering::Greater => false,
                    }
            }
            _ => true,
        };
        let wanted = self.groups.iter().enumerate().map(is_wanted).collect();
        self.retain(&wanted)
    }

    /// Returns the row that sorts first in each group.
    fn first_rows(&self) -> Vec<Option<usize>> {
        let mut firsts = vec![None; self.group_count];
        for ((row, key), group) in self.keys.iter().enumerate().zip(&self.groups) {
            if let Some(first) = firsts.get_mut(*group)
                && first.is_none_or(|first| key < self.keys.row(first))
            {
                *first = Some(row);
            }
        }
        firsts
    }

    /// Returns the last row within the limit, for each group that exceeds it.
    fn rows_at_limit(&self) -> Vec<Option<usize>> {
        let mut rows: Vec<(usize, usize)> = self.groups.iter().copied().zip(0..).collect();
        rows.sort_unstable_by_key(|(group, _)| *group);
        let mut lasts = vec![None; self.group_count];
        for members in rows.chunk_by_mut(|left, right| left.0 == right.0) {
            if members.len() > self.limit.rows {
                let (_, &mut (group, row), _) = members
                    .select_nth_unstable_by_key(self.limit.rows - 1, |(_, row)| (self.keys.row(*row), *row));
                if let Some(last) = lasts.get_mut(group) {
                    *last = Some(row);
                }
            }
        }
        lasts
    }

    fn retain(&mut self, wanted: &BooleanBuffer) -> Result<()> {
        self.pruned_len = wanted.count_set_bits();
        if self.pruned_len == self.len() {
            return Ok(());
        }
        let mut keys = self.converter.empty_rows(self.pruned_len, 0);
        wanted.set_indices().for_each(|row| keys.push(self.keys.row(row)));
        self.keys = keys;
        self.groups = wanted.set_indices().filter_map(|row| self.groups.get(row).copied()).collect();

        let mut coalescer = BatchCoalescer::new(Arc::clone(&self.schema), self.batch_rows);
        let mut offset = 0;
        for batch in mem::take(&mut self.batches) {
            let filter = BooleanArray::from(wanted.slice(offset, batch.num_rows()));
            offset += batch.num_rows();
            coalescer.push_batch_with_filter(batch, &filter)?;
        }
        coalescer.finish_buffered_batch()?;
        self.batch_bytes = 0;
        while let Some(batch) = coalescer.next_completed_batch() {
            self.push_batch(batch)?;
        }
        Ok(())
    }

    /// Returns the wanted rows, in the order of their arrival.
    pub(crate) fn into_batches(mut self) -> Result<VecDeque<RecordBatch>> {
        self.prune()?;
        Ok(self.batches)
    }

    /// Removes the first `count` groups, and renumbers the others. The limit must be [`RowLimit::ONE`]. Returns the
    /// columns with a row for each removed group, and whether the group had one. If not, its values are NULL.
    pub(crate) fn take_groups(&mut self, count: usize) -> Result<(Vec<ArrayRef>, BooleanArray)> {
        self.prune()?;
        let missing = (self.batches.len(), 0);
        let mut positions = vec![missing; count];
        let batches = self.batches.iter().enumerate();
        let rows = batches.flat_map(|(index, batch)| (0..batch.num_rows()).map(move |row| (index, row)));
        for (row, group) in rows.zip(&self.groups) {
            if let Some(position) = positions.get_mut(*group) {
                *position = row;
            }
        }
        let mut columns = Vec::new();
        for (index, field) in self.schema.fields().iter().enumerate() {
            let null = new_null_array(field.data_type(), 1);
            let parts = self.batches.iter().map(|batch| batch.column(index)).chain([&null]);
            columns.push(interleave(&parts.map(AsRef::as_ref).collect::<Vec<_>>(), &positions)?);
        }
        let has_row: BooleanBuffer = positions.iter().map(|position| *position != missing).collect();

        let remaining = self.groups.iter().map(|group| *group >= count).collect();
        self.retain(&remaining)?;
        for group in &mut self.groups {
            *group -= count;
        }
        self.group_count = self.group_count.saturating_sub(count);
        Ok((columns, has_row.into()))
    }
}

/// Counts only the rows of a slice. Its buffers can hold many batches, or all columns of one that was spilled.
pub(crate) fn batch_bytes(batch: &RecordBatch) -> Result<usize> {
    batch.columns().iter().map(|column| Ok(column.to_data().get_slice_memory_size()?)).sum()
}
