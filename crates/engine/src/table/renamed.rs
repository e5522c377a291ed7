//! Gives the columns of a file the names that they have in the table now, so that all readers can match them by name.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::parquet::errors::Result;
use datafusion::parquet::file::metadata::{FileMetaData, ParquetMetaData, ParquetMetaDataBuilder};
use datafusion::parquet::schema::types::{SchemaDescriptor, Type, TypePtr};
use serde_json::Value;

/// A column is renamed only by this suffix, when its name turns out to be the key of another column.
const SUFFIX: &str = "_1";

/// The names of the columns that may have had another one, by their field ids.
#[derive(Debug, Default)]
pub(crate) struct RenamedColumns(HashMap<i32, String>);

impl RenamedColumns {
    pub(super) fn of(iceberg_schema: &Value) -> RenamedColumns {
        let mut names = HashMap::new();
        let mut types = vec![iceberg_schema];
        while let Some(nested) = types.pop() {
            types.extend(nested.get("element"));
            for field in nested.get("fields").and_then(Value::as_array).into_iter().flatten() {
                let name = field.get("name").and_then(Value::as_str).filter(|name| name.ends_with(SUFFIX));
                let id = field.get("id").and_then(Value::as_i64).and_then(|id| i32::try_from(id).ok());
                names.extend(id.zip(name.map(str::to_owned)));
                types.extend(field.get("type"));
            }
        }
        RenamedColumns(names)
    }

    /// Changes only the file's schema. Its row groups keep their paths, which no reader looks at.
    pub(crate) fn apply_to(&self, footer: Arc<ParquetMetaData>) -> Result<Arc<ParquetMetaData>> {
        let file = footer.file_metadata();
        if self.0.is_empty() || !self.changes(file.schema()) {
            return Ok(footer);
        }
        let schema = SchemaDescriptor::new(self.renamed(&file.schema_descr().root_schema_ptr())?);
        let file = FileMetaData::new(
            file.version(),
            file.num_rows(),
            file.created_by().map(str::to_owned),
            file.key_value_metadata().cloned(),
            Arc::new(schema),
            file.column_orders().cloned(),
        );
        let mut parts = ParquetMetaData::clone(&footer).into_builder();
        let renamed = ParquetMetaDataBuilder::new(file).set_row_groups(parts.take_row_groups());
        Ok(Arc::new(renamed.set_page_index(parts.take_page_index()).build()))
    }

    fn name_of<'a>(&'a self, column: &'a Type) -> &'a str {
        id_of(column).and_then(|id| self.0.get(&id)).map_or(column.name(), String::as_str)
    }

    fn changes(&self, column: &Type) -> bool {
        self.name_of(column) != column.name()
            || (column.is_group() && column.get_fields().iter().any(|field| self.changes(field)))
    }

    fn renamed(&self, column: &TypePtr) -> Result<TypePtr> {
        let info = column.get_basic_info();
        let name = self.name_of(column);
        let renamed = match column.as_ref() {
            Type::PrimitiveType { physical_type, type_length, scale, precision, .. } => {
                Type::primitive_type_builder(name, *physical_type)
                    .with_repetition(info.repetition())
                    .with_converted_type(info.converted_type())
                    .with_logical_type(info.logical_type_ref().cloned())
                    .with_length(*type_length)
                    .with_precision(*precision)
                    .with_scale(*scale)
                    .with_id(id_of(column))
                    .build()
            }
            Type::GroupType { fields, .. } => {
                let group = Type::group_type_builder(name)
                    .with_converted_type(info.converted_type())
                    .with_logical_type(info.logical_type_ref().cloned())
                    .with_fields(fields.iter().map(|field| self.renamed(field)).collect::<Result<_>>()?)
                    .with_id(id_of(column));
                // The root has no repetition.
                if info.has_repetition() { group.with_repetition(info.repetition()) } else { group }.build()
            }
        };
        renamed.map(Arc::new)
    }
}

fn id_of(column: &Type) -> Option<i32> {
    let info = column.get_basic_info();
    info.has_id().then(|| info.id())
}
