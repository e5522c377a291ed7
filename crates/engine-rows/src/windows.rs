//! Evaluates window functions one whole partition at a time.

use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch};
use datafusion::arrow::compute::{SortColumn, concat, concat_batches};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::utils::evaluate_partition_ranges;
use datafusion::error::Result;
use datafusion::physical_plan::WindowExpr;

use crate::operator::BatchOperator;

/// Buffers rows until their window partition is complete, and then adds a column for each function.
#[derive(Clone, Debug)]
pub struct WindowPartitions {
    /// They all have the same `PARTITION BY`.
    functions: Vec<Arc<dyn WindowExpr>>,
    output_schema: SchemaRef,
    /// The rows that have no results yet. No batch is empty.
    pending: Vec<RecordBatch>,
}

impl WindowPartitions {
    /// `output_schema` has the input's columns, and then one for each function.
    pub fn new(functions: Vec<Arc<dyn WindowExpr>>, output_schema: SchemaRef) -> WindowPartitions {
        WindowPartitions { functions, output_schema, pending: Vec::new() }
    }

    fn begins_partition(&self, batch: &RecordBatch) -> Result<bool> {
        let Some(previous) = self.pending.last() else { return Ok(false) };
        let neighbours = [previous.slice(previous.num_rows() - 1, 1), batch.slice(0, 1)];
        Ok(self.partitions(&concat_batches(&batch.schema(), &neighbours)?)?.len() > 1)
    }

    fn partitions(&self, batch: &RecordBatch) -> Result<Vec<Range<usize>>> {
        let keys = self.functions.first().map(|function| partition_keys(function.as_ref(), batch));
        evaluate_partition_ranges(batch.num_rows(), &keys.transpose()?.unwrap_or_default())
    }
}

impl BatchOperator for WindowPartitions {
    /// Takes the next rows, and returns the partitions that they complete. The rows of a partition must be adjacent.
    fn push(&mut self, batch: &RecordBatch) -> Result<Option<RecordBatch>> {
        if batch.num_rows() == 0 {
            return Ok(None);
        }
        let start_of_last = self.partitions(batch)?.last().map_or(0, |rows| rows.start);
        let mut output = None;
        if start_of_last > 0 {
            self.pending.push(batch.slice(0, start_of_last));
            output = self.flush()?;
        } else if self.begins_partition(batch)? {
            output = self.flush()?;
        }
        self.pending.push(batch.slice(start_of_last, batch.num_rows() - start_of_last));
        Ok(output)
    }

    /// Returns the buffered rows with their results.
    fn flush(&mut self) -> Result<Option<RecordBatch>> {
        let Some(schema) = self.pending.first().map(RecordBatch::schema) else { return Ok(None) };
        let batch = concat_batches(&schema, &std::mem::take(&mut self.pending))?;
        let mut results: Vec<Vec<ArrayRef>> = vec![Vec::new(); self.functions.len()];
        for rows in self.partitions(&batch)? {
            let partition = batch.slice(rows.start, rows.len());
            for (function, parts) in self.functions.iter().zip(&mut results) {
                parts.push(function.evaluate(&partition)?);
            }
        }
        let mut columns = batch.columns().to_vec();
        for parts in results {
            columns.push(concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<_>>())?);
        }
        Ok(Some(RecordBatch::try_new(Arc::clone(&self.output_schema), columns)?))
    }
}

pub(crate) fn partition_keys(function: &dyn WindowExpr, batch: &RecordBatch) -> Result<Vec<SortColumn>> {
    let values = function.partition_by().iter().map(|key| key.evaluate(batch)?.into_array(batch.num_rows()));
    values.map(|values| Ok(SortColumn { values: values?, options: None })).collect()
}
