//! Converts Arrow arrays to a later schema. Columns are matched by field id, as when an engine reads an older file.

use std::collections::HashMap;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::{Float64Type, Int64Type};
use arrow_array::{Array, ArrayRef, ListArray, RecordBatch, StructArray, new_null_array};
use arrow_schema::{ArrowError, DataType, Fields, SchemaRef};

use crate::inference::schema::id_of;

/// Converts rows to a later schema of the same generation, that is, with no rewriting pin in between. Missing columns
/// are filled with nulls.
pub(crate) fn conform(rows: &RecordBatch, later_schema: &SchemaRef) -> Result<RecordBatch, ArrowError> {
    if rows.schema_ref() == later_schema {
        return Ok(rows.clone());
    }
    let columns =
        columns_by_id(rows.schema_ref().fields(), rows.columns(), later_schema.fields(), rows.num_rows())?;
    RecordBatch::try_new(SchemaRef::clone(later_schema), columns)
}

/// Returns a column for each of `target_fields`: the converted column with the same field id, or else `len` nulls.
fn columns_by_id(
    fields: &Fields,
    columns: &[ArrayRef],
    target_fields: &Fields,
    len: usize,
) -> Result<Vec<ArrayRef>, ArrowError> {
    let source_columns: HashMap<_, _> = fields.iter().map(|field| id_of(field)).zip(columns).collect();
    let columns = target_fields.iter().map(|field| match source_columns.get(&id_of(field)) {
        Some(column) => converted(column, field.data_type()),
        None => Ok(new_null_array(field.data_type(), len)),
    });
    columns.collect()
}

/// Converts a column to another type: a struct with other fields, or longs to doubles, also within lists.
#[expect(clippy::cast_precision_loss, reason = "a column has a twin only while its numbers have 53 bits")]
pub(crate) fn converted(column: &ArrayRef, target: &DataType) -> Result<ArrayRef, ArrowError> {
    Ok(match (column.data_type(), target) {
        (source, target) if source == target => ArrayRef::clone(column),
        (DataType::Struct(source), DataType::Struct(target)) => {
            let columns = columns_by_id(source, column.as_struct().columns(), target, column.len())?;
            Arc::new(StructArray::try_new(target.clone(), columns, column.nulls().cloned())?)
        }
        (DataType::List(_), DataType::List(target)) => {
            let list = column.as_list::<i32>();
            let items = converted(list.values(), target.data_type())?;
            Arc::new(ListArray::try_new(
                Arc::clone(target),
                list.offsets().clone(),
                items,
                list.nulls().cloned(),
            )?)
        }
        (DataType::Int64, DataType::Float64) => {
            Arc::new(column.as_primitive::<Int64Type>().unary::<_, Float64Type>(|long| long as f64))
        }
        (source, target) => {
            return Err(ArrowError::SchemaError(format!("a column is {source}, and not {target}")));
        }
    })
}
