//! Expands `*`, `table.*` and `struct.*`, with their `EXCLUDE` and `REPLACE`.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::logical_expr::ExprSchemable;
use datafusion::logical_expr::planner::RelationPlannerContext;
use datafusion::sql::sqlparser::ast::{
    ExcludeSelectItem, Ident, ObjectName, ObjectNamePart, WildcardAdditionalOptions,
};

use crate::dialect::outputs::{Origin, Output};
use crate::dialect::scope::{Column, Scope, is_same_name};
use crate::dialect::syntax::{quoted, with_fields};
use crate::error::invalid_query;

/// Returns the columns that `prefix.*` stands for, or `*` if there is no `prefix`.
pub(super) fn wildcard_columns(
    scope: &Scope,
    prefix: Option<&ObjectName>,
    schema: &DFSchema,
    context: &mut dyn RelationPlannerContext,
) -> Result<Scope> {
    let path = prefix.map(identifiers).unwrap_or_default();
    let table = match &path[..] {
        [] if scope.columns.is_empty() => return Err(invalid_query("SELECT * needs a FROM")),
        [] => None,
        [table] if scope.has_table(table) => Some(table),
        [.., name] => {
            let value = scope.resolve(&path)?.ok_or_else(|| scope.unknown(&path))?;
            let DataType::Struct(fields) = context.sql_to_expr(value.clone(), schema)?.get_type(schema)?
            else {
                return Err(invalid_query(format!("{name}.* needs a table or a struct")));
            };
            let columns = fields.iter().map(|field| Column {
                value: with_fields(value.clone(), &[quoted(field.name())]),
                ..Column::new(None, field)
            });
            return Ok(Scope { columns: columns.collect() });
        }
    };
    let columns = scope.columns.iter().filter(|column| column.is_visible_in(table));
    Ok(Scope { columns: columns.map(|column| Column { is_hidden: false, ..column.clone() }).collect() })
}

/// Returns the outputs of a wildcard. The names in the expressions of its `REPLACE` must be resolved.
pub(super) fn wildcard_outputs(mut scope: Scope, options: WildcardAdditionalOptions) -> Result<Vec<Output>> {
    let excluded = match options.opt_exclude {
        Some(ExcludeSelectItem::Single(name)) => vec![name],
        Some(ExcludeSelectItem::Multiple(names)) => names,
        None => Vec::new(),
    };
    for path in excluded.iter().map(identifiers) {
        let Some((name, qualifiers)) = path.split_last() else { continue };
        let is_excluded = |column: &Column| {
            is_same_name(&column.name, &name.value) && column.is_visible_in(qualifiers.last())
        };
        if !scope.columns.iter().any(is_excluded) {
            return Err(scope.unknown(&path));
        }
        scope.columns.retain(|column| !is_excluded(column));
    }
    let mut outputs: Vec<Output> = scope
        .columns
        .iter()
        .map(|column| Output::new(column.value.clone(), Origin::Wildcard, &column.name))
        .collect();
    for item in options.opt_replace.into_iter().flat_map(|replace| replace.items) {
        let index = scope.position(None, &item.column_name)?;
        let Some(output) = index.and_then(|index| outputs.get_mut(index)) else {
            return Err(scope.unknown(&[item.column_name]));
        };
        *output = Output::new(item.expr, Origin::Alias, &output.name);
    }
    Ok(outputs)
}

fn identifiers(name: &ObjectName) -> Vec<Ident> {
    name.0.iter().filter_map(ObjectNamePart::as_ident).cloned().collect()
}
