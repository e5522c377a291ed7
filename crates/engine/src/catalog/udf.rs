//! Exposes the functions of one query's [`Catalog`] to `DataFusion`.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, ListBuilder, StringArray, StringBuilder};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TypeSignature,
    Volatility,
};
use engine_rows::postgres::{PgType, sql_error, to_text};

use crate::catalog::Catalog;
use crate::catalog::functions::{Call, Definition, ELEMENT_SEPARATOR, NON_STRICT_FUNCTIONS, definitions};
use crate::catalog::system_tables::declared_field;

pub(crate) fn functions(catalog: &Arc<Catalog>) -> impl Iterator<Item = ScalarUDF> {
    definitions().map(|(name, definition)| {
        // Only a call that is evaluated for a row may change a setting.
        let volatility = if name == "set_config" { Volatility::Volatile } else { Volatility::Stable };
        let signature =
            Signature::one_of(vec![TypeSignature::Nullary, TypeSignature::VariadicAny], volatility);
        ScalarUDF::new_from_impl(CatalogFunction {
            name,
            definition,
            signature,
            catalog: Arc::clone(catalog),
        })
    })
}

#[derive(Debug)]
struct CatalogFunction {
    name: &'static str,
    definition: &'static Definition,
    signature: Signature,
    catalog: Arc<Catalog>,
}

impl CatalogFunction {
    fn argument_texts(&self, value: &ColumnarValue, field: &Field, rows: usize) -> Result<StringArray> {
        if self.name == "pg_typeof" {
            return Ok(StringArray::new_repeated(PgType::of(field).oid().to_string(), rows));
        }
        let array = value.to_array(rows)?;
        match array.data_type() {
            DataType::Null | DataType::Boolean => Ok(cast(&array, &DataType::Utf8)?.as_string().clone()),
            _ => to_text(&array, PgType::of(field), &self.catalog.session.time_zone),
        }
    }

    fn evaluate(&self, columns: &[StringArray], row: usize) -> Result<Option<String>> {
        let values = columns.iter().map_while(|column| column.is_valid(row).then(|| column.value(row)));
        let arguments: Vec<&str> = values.collect();
        if arguments.len() < columns.len() && !NON_STRICT_FUNCTIONS.contains(&self.name) {
            return Ok(None);
        }
        let Definition { returns, evaluate, .. } = *self.definition;
        evaluate(&Call { catalog: &self.catalog, returns, arguments: &arguments })
    }
}

impl ScalarUDFImpl for CatalogFunction {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(declared_field(self.name, self.definition.returns).data_type().clone())
    }

    fn return_field_from_args(&self, call: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        if !self.definition.arity.contains(&call.arg_fields.len()) {
            return Err(sql_error("42883", format!("{} takes other arguments", self.name)));
        }
        Ok(Arc::new(declared_field(self.name, self.definition.returns)))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let rows = call.number_rows;
        let arguments = call.args.iter().zip(&call.arg_fields);
        let columns = arguments.map(|(value, field)| self.argument_texts(value, field, rows));
        let columns = columns.collect::<Result<Vec<_>>>()?;
        let results = (0..rows).map(|row| self.evaluate(&columns, row)).collect::<Result<StringArray>>()?;
        let array: ArrayRef = if self.definition.returns.element().is_some() {
            split_lists(&results, ELEMENT_SEPARATOR)
        } else {
            cast(&results, call.return_type())?
        };
        Ok(ColumnarValue::Array(array))
    }
}

/// Splits each text into a list. An empty one has no elements.
pub(super) fn split_lists(texts: &StringArray, separator: &str) -> ArrayRef {
    let mut lists = ListBuilder::new(StringBuilder::new());
    lists.extend(texts.iter().map(|elements| Some(elements?.split_terminator(separator).map(Some))));
    Arc::new(lists.finish())
}

impl PartialEq for CatalogFunction {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for CatalogFunction {}

impl Hash for CatalogFunction {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}
