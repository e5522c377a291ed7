//! `VectorReader`: reads a unit as vectors, in steps that each see the latest dynamic filters.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use datafusion::common::internal_datafusion_err;
use datafusion::datasource::physical_plan::parquet::{ParquetAccessPlan, RowGroupAccess};
use datafusion::error::Result;
use datafusion::parquet::arrow::arrow_reader::RowSelection;
use datafusion::parquet::file::metadata::ParquetMetaData;
use engine_rows::{GroupReader, Selection, VectorBatch, VectorExpr};

use crate::scan::footer_bounds::{matching_pages, may_match_group};
use crate::scan::leaf_plan::Condition;
use crate::scan::state::Scan;
use crate::scan::vector_file::VectorFile;

/// Some rows of a row group, in ascending order.
#[derive(Clone, Debug)]
pub(super) struct GroupRows {
    pub(super) group: usize,
    pub(super) rows: RowSelection,
}

pub(super) struct VectorReader {
    scan: Arc<Scan>,
    file: Arc<VectorFile>,
    pending: VecDeque<GroupRows>,
    /// The reader of the last row group, and its index.
    current: Option<(usize, GroupReader)>,
    conditions: Vec<Condition>,
    outputs: Vec<VectorExpr>,
    /// The leaves of the outputs.
    inputs: Vec<usize>,
    /// The number of rows that have passed the last filter.
    passed_rows: usize,
}

impl VectorReader {
    pub(super) fn new(scan: Arc<Scan>, file: Arc<VectorFile>, groups: Vec<GroupRows>) -> VectorReader {
        let outputs = file.plan.outputs.clone().unwrap_or_default();
        let mut inputs: Vec<_> = outputs.iter().flat_map(VectorExpr::inputs).copied().collect();
        inputs.sort_unstable();
        inputs.dedup();
        let conditions = file.plan.conditions.clone();
        VectorReader {
            scan,
            file,
            pending: groups.into(),
            current: None,
            conditions,
            outputs,
            inputs,
            passed_rows: 0,
        }
    }

    /// Returns the next rows that pass. The plan must have outputs.
    pub(super) async fn next_batch(&mut self) -> Result<Option<VectorBatch>> {
        loop {
            if let Some((_, reader)) = &mut self.current
                && let Some(batch) =
                    reader.next_batch(&self.inputs, self.scan.batch_rows, self.passed_rows)?
            {
                return batch.project(&mut self.outputs).map(Some);
            }

            let Some(rows) = self.next_rows() else { return Ok(None) };
            let (group, mut reader) = self.filter(rows).await?;
            self.file.fetch(&self.scan, &mut reader, &self.inputs).await?;
            self.passed_rows = reader.selection.len();
            self.current = Some((group, reader));
        }
    }

    /// Returns the rows that pass the plan's conditions, for a reader that applies all conditions to them.
    pub(super) async fn passing_rows(mut self) -> Result<Option<ParquetAccessPlan>> {
        let mut passing = Vec::new();
        while let Some(rows) = self.pending.pop_front() {
            let all = rows.rows.row_count() + rows.rows.skipped_row_count();
            let (group, reader) = self.filter(rows).await?;
            if !reader.selection.is_empty() {
                let rows = RowSelection::from_consecutive_ranges(reader.selection.ranges().into_iter(), all);
                passing.push(GroupRows { group, rows });
            }
        }
        Ok((!passing.is_empty()).then(|| access_plan(&self.file.footer, &passing)))
    }

    /// Takes the next row group. A scan that may end early begins with a part of it.
    fn next_rows(&mut self) -> Option<GroupRows> {
        let is_reversed = self.scan.reads_backwards;
        let GroupRows { group, rows } =
            if is_reversed { self.pending.pop_back() } else { self.pending.pop_front() }?;
        let count = rows.row_count();
        let Some(step) = self.scan.next_step().filter(|step| *step < count) else {
            return Some(GroupRows { group, rows });
        };

        let split = if is_reversed { count - step } else { step };
        let part = |range: Range<usize>| {
            let rows = rows.and_then(&RowSelection::from_consecutive_ranges(std::iter::once(range), count));
            GroupRows { group, rows }
        };
        if is_reversed {
            self.pending.push_back(part(0..split));
            Some(part(split..count))
        } else {
            self.pending.push_front(part(split..count));
            Some(part(0..split))
        }
    }

    /// Returns the index of the row group, and a reader of the rows that pass.
    async fn filter(&mut self, GroupRows { group, mut rows }: GroupRows) -> Result<(usize, GroupReader)> {
        let dynamic = self.scan.dynamic_filter(&self.file.plan)?;
        let footer = &self.file.footer;
        if let Some(bounds) = &dynamic.bounds {
            let all = rows.row_count() + rows.skipped_row_count();
            let matching = if may_match_group(bounds, footer, group) {
                matching_pages(bounds, footer, group)
            } else {
                Some(Vec::new())
            };
            if let Some(ranges) = matching {
                rows = rows.intersection(&RowSelection::from_consecutive_ranges(ranges.into_iter(), all));
            }
        }
        let count = rows.row_count();
        if count == 0 || !self.file.may_have_lookups(&self.scan, group).await? {
            self.scan.counts.skipped_by_bloom_filters.add(count);
            return Ok((group, GroupReader { columns: Vec::new(), selection: Selection::default() }));
        }

        let columns = match self.current.take() {
            Some((last, reader)) if last == group && !reader.columns.is_empty() => reader.columns,
            _ => self.file.column_readers(group)?,
        };
        let mut reader = GroupReader { columns, selection: selection_of(&rows)? };
        let mut dynamic = dynamic.conditions.clone();
        self.file
            .apply(&self.scan, self.conditions.iter_mut().chain(&mut dynamic).collect(), group, &mut reader)
            .await?;
        self.scan.counts.dropped_rows.add(count - reader.selection.len());
        Ok((group, reader))
    }
}

fn selection_of(rows: &RowSelection) -> Result<Selection> {
    let mut end = 0;
    let ranges = rows.iter().filter_map(|run| {
        end += run.row_count;
        (!run.skip).then_some(end - run.row_count..end)
    });
    Selection::new(ranges).ok_or_else(|| internal_datafusion_err!("a row group has too many rows"))
}

/// Selects rows for `DataFusion`'s reader.
pub(super) fn access_plan(footer: &ParquetMetaData, groups: &[GroupRows]) -> ParquetAccessPlan {
    let mut access = ParquetAccessPlan::new_none(footer.num_row_groups());
    for GroupRows { group, rows } in groups {
        let is_whole = rows.skipped_row_count() == 0;
        access.set(
            *group,
            if is_whole { RowGroupAccess::Scan } else { RowGroupAccess::Selection(rows.clone()) },
        );
    }
    access
}
