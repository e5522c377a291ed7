//! Converts Arrow arrays to a later schema. Columns are matched by field id, as when an engine reads an older file.

use std::collections::HashMap;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::{Float64Type, Int64Type};
use arrow_array::{Array, ArrayRef, ListArray, RecordBatch, StructArray, new_null_array};
use arrow_schema::{ArrowError, DataType, Fields, SchemaRef};

use crate::inference::schema::id_of;

/// Converts rows to a later schema of the same generation. Missing columns are filled with nulls.
pub(crate) fn conform(rows: &RecordBatch, later: &SchemaRef) -> Result<RecordBatch, ArrowError> {
    if rows.schema_ref() == later {
        return Ok(rows.clone());
    }
    let columns = by_id(rows.schema_ref().fields(), rows.columns(), later.fields(), rows.num_rows())?;
    RecordBatch::try_new(SchemaRef::clone(later), columns)
}

fn by_id(
    fields: &Fields,
    columns: &[ArrayRef],
    wanted: &Fields,
    len: usize,
) -> Result<Vec<ArrayRef>, ArrowError> {
    let known: HashMap<_, _> = fields.iter().map(|field| id_of(field)).zip(columns).collect();
    let columns = wanted.iter().map(|field| match known.get(&id_of(field)) {
        Some(column) => converted(column, field.data_type()),
        None => Ok(new_null_array(field.data_type(), len)),
    });
    columns.collect()
}

/// Converts a column to another type: a struct with other fields, or longs to doubles, also within lists.
#[expect(clippy::cast_precision_loss, reason = "a column has a twin only while its numbers have 53 bits")]
pub(crate) fn converted(column: &ArrayRef, wanted: &DataType) -> Result<ArrayRef, ArrowError> {
    Ok(match (column.data_type(), wanted) {
        (own, wanted) if own == wanted => ArrayRef::clone(column),
        (DataType::Struct(own), DataType::Struct(wanted)) => {
            let columns = by_id(own, column.as_struct().columns(), wanted, column.len())?;
            Arc::new(StructArray::try_new(wanted.clone(), columns, column.nulls().cloned())?)
        }
        (DataType::List(_), DataType::List(wanted)) => {
            let list = column.as_list::<i32>();
            let items = converted(list.values(), wanted.data_type())?;
            Arc::new(ListArray::try_new(
                Arc::clone(wanted),
                list.offsets().clone(),
                items,
                list.nulls().cloned(),
            )?)
        }
        (DataType::Int64, DataType::Float64) => {
            Arc::new(column.as_primitive::<Int64Type>().unary::<_, Float64Type>(|long| long as f64))
        }
        (own, wanted) => return Err(ArrowError::SchemaError(format!("a column is {own}, and not {wanted}"))),
    })
}
