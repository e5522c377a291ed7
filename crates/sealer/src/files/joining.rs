//! Concatenates Arrow record batches before they are encoded as Parquet. `arrow-select` can do that too, but it is slow
//! here: release builds do not optimize that crate, which would add more than a minute to the build.

use arrow_array::{ArrayRef, RecordBatch, make_array};
use arrow_data::transform::MutableArrayData;
use arrow_schema::{ArrowError, SchemaRef};

/// Returns the rows of all batches, which have this schema.
pub(crate) fn join_batches(schema: &SchemaRef, batches: &[RecordBatch]) -> Result<RecordBatch, ArrowError> {
    let columns = match batches {
        [] => return Ok(RecordBatch::new_empty(SchemaRef::clone(schema))),
        [only] => only.columns().to_vec(),
        _ => (0..schema.fields().len()).map(|index| join_column(batches, index)).collect::<Result<_, _>>()?,
    };
    RecordBatch::try_new(SchemaRef::clone(schema), columns)
}

/// Concatenates the column at `index` of all batches.
fn join_column(batches: &[RecordBatch], index: usize) -> Result<ArrayRef, ArrowError> {
    let parts: Vec<_> = batches.iter().map(|batch| batch.column(index).to_data()).collect();
    let rows = batches.iter().map(RecordBatch::num_rows).sum();
    let mut joined = MutableArrayData::try_new(parts.iter().collect(), false, rows)?;
    for (part_index, part) in parts.iter().enumerate() {
        joined.try_extend(part_index, 0, part.len())?;
    }
    Ok(make_array(joined.freeze()))
}
