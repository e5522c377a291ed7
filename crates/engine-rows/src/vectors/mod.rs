//! Columns that may still have their Parquet dictionary, and expressions that are evaluated once for each of its entries.
//!
//! No plan has Arrow's dictionary types, because a column can have a dictionary in one row group and none in the next.
//! Vectors pass only from a scan to the aggregate above it.

mod expr;
mod substrings;

use datafusion::arrow::array::{
    Array, ArrayRef, MutableArrayData, RecordBatch, RecordBatchOptions, UInt32Array, make_array,
};
use datafusion::arrow::buffer::ScalarBuffer;
use datafusion::arrow::compute::take;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::cast::as_boolean_array;
use datafusion::error::Result;

pub use crate::vectors::expr::VectorExpr;
pub(crate) use crate::vectors::expr::true_values;

/// The values of a column in some rows.
#[derive(Clone, Debug)]
pub enum Vector {
    /// A value for each row.
    Flat(ArrayRef),
    /// Each row has the entry at its id.
    Encoded {
        /// They may repeat, be NULL, or be in no row. Batches of one row group share them.
        entries: ArrayRef,
        /// Each is less than the number of entries.
        ids: ScalarBuffer<u32>,
    },
}

/// Some rows as vectors.
#[derive(Clone, Debug)]
pub struct VectorBatch {
    /// The columns, each with `rows` values.
    pub columns: Vec<Vector>,
    /// The number of rows.
    pub rows: usize,
    /// The number of rows in all batches that share its dictionaries.
    pub related_rows: usize,
}

pub(crate) fn take_rows(values: &dyn Array, rows: ScalarBuffer<u32>) -> Result<ArrayRef> {
    Ok(take(values, &UInt32Array::new(rows, None), None)?)
}

impl Vector {
    pub(crate) fn len(&self) -> usize {
        match self {
            Vector::Flat(values) => values.len(),
            Vector::Encoded { ids, .. } => ids.len(),
        }
    }

    pub(crate) fn flatten(&self) -> Result<ArrayRef> {
        match self {
            Vector::Flat(values) => Ok(ArrayRef::clone(values)),
            Vector::Encoded { entries, ids } => take_rows(entries, ids.clone()),
        }
    }

    pub(crate) fn slice(&self, start: usize, rows: usize) -> Vector {
        match self {
            Vector::Flat(values) => Vector::Flat(values.slice(start, rows)),
            Vector::Encoded { entries, ids } => {
                Vector::Encoded { entries: ArrayRef::clone(entries), ids: ids.slice(start, rows) }
            }
        }
    }

    /// Returns the values at `rows`, which must exist.
    #[expect(clippy::indexing_slicing, reason = "the rows exist")]
    pub(crate) fn take(&self, rows: &ScalarBuffer<u32>) -> Result<Vector> {
        Ok(match self {
            Vector::Flat(values) => Vector::Flat(take_rows(values, rows.clone())?),
            Vector::Encoded { entries, ids } => Vector::Encoded {
                entries: ArrayRef::clone(entries),
                ids: rows.iter().map(|row| ids[*row as usize]).collect(),
            },
        })
    }
}

impl VectorBatch {
    /// Evaluates an expression for each output column.
    pub fn project(&self, outputs: &mut [VectorExpr]) -> Result<VectorBatch> {
        let columns = outputs.iter_mut().map(|output| output.evaluate(self)).collect::<Result<_>>()?;
        Ok(VectorBatch { columns, ..*self })
    }

    /// Keeps the rows for which `condition` is true.
    pub fn filter(&self, condition: &mut VectorExpr) -> Result<VectorBatch> {
        self.take(&self.passing(condition)?)
    }

    /// Returns the rows for which `condition` is true.
    pub(crate) fn passing(&self, condition: &mut VectorExpr) -> Result<ScalarBuffer<u32>> {
        Ok(true_values(as_boolean_array(&condition.evaluate(self)?.flatten()?)?).set_indices_u32().collect())
    }

    pub(crate) fn take(&self, rows: &ScalarBuffer<u32>) -> Result<VectorBatch> {
        if rows.len() == self.rows {
            return Ok(self.clone());
        }
        let columns = self.columns.iter().map(|column| column.take(rows)).collect::<Result<_>>()?;
        Ok(VectorBatch { columns, rows: rows.len(), related_rows: self.related_rows })
    }

    /// Divides it into batches of up to `rows_max` rows.
    pub fn into_slices(self, rows_max: usize) -> impl Iterator<Item = VectorBatch> {
        (0..self.rows).step_by(rows_max).map(move |start| {
            let rows = rows_max.min(self.rows - start);
            let columns = self.columns.iter().map(|column| column.slice(start, rows)).collect();
            VectorBatch { columns, rows, related_rows: self.related_rows }
        })
    }

    /// Expands the dictionaries, and copies slices. An operator that keeps a slice would count all memory behind it.
    pub fn flatten(&self, schema: &SchemaRef) -> Result<RecordBatch> {
        let columns =
            self.columns.iter().map(|column| compacted(column.flatten()?)).collect::<Result<_>>()?;
        let options = RecordBatchOptions::new().with_row_count(Some(self.rows));
        Ok(RecordBatch::try_new_with_options(SchemaRef::clone(schema), columns, &options)?)
    }
}

fn compacted(values: ArrayRef) -> Result<ArrayRef> {
    let data = values.to_data();
    if data.get_buffer_memory_size() <= data.get_slice_memory_size()? / 2 * 3 + 1024 {
        return Ok(values);
    }
    let mut copy = MutableArrayData::try_new(vec![&data], false, data.len())?;
    copy.try_extend(0, 0, data.len())?;
    Ok(make_array(copy.freeze()))
}

impl From<RecordBatch> for VectorBatch {
    fn from(batch: RecordBatch) -> VectorBatch {
        let (_, columns, rows) = batch.into_parts();
        VectorBatch { columns: columns.into_iter().map(Vector::Flat).collect(), rows, related_rows: rows }
    }
}
