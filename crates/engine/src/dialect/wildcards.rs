//! Expands `*`, `table.*` and `struct.*`, with their `EXCLUDE` and `REPLACE`, and checks a wildcard in `count`.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::logical_expr::ExprSchemable;
use datafusion::logical_expr::planner::RelationPlannerContext;
use datafusion::sql::sqlparser::ast::{
    DuplicateTreatment, ExcludeSelectItem, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident,
    ObjectName, ObjectNamePart, Select, SelectItem, Statement, WildcardAdditionalOptions,
};
use engine_rows::query_error;

use crate::dialect::outputs::{Origin, Output};
use crate::dialect::scope::{Column, Scope, is_same_name};
use crate::dialect::syntax::{function_name, quoted, with_fields};
use crate::dialect::walk::{Visitor, walk};
use crate::error::invalid_query;

/// Returns the columns that `prefix.*` stands for, or `*` if there is no `prefix`.
pub(super) fn wildcard_columns(
    scope: &Scope,
    prefix: Option<&ObjectName>,
    schema: &DFSchema,
    context: &mut dyn RelationPlannerContext,
) -> Result<Scope> {
    let path = prefix.map_or_default(identifiers);
    let table = match &path[..] {
        [] if scope.columns.is_empty() => return Err(invalid_query("SELECT * needs a FROM")),
        [] => None,
        [table] if scope.has_table(table) => Some(table),
        [.., table] if scope.has_table(table) && scope.resolve(&path)?.is_none() => Some(table),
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
    let columns = scope.columns.iter().filter(|column| column.is_visible_in(table) && !column.is_system);
    Ok(Scope { columns: columns.map(|column| Column { is_hidden: false, ..column.clone() }).collect() })
}

/// Returns whether any select list of a statement has a wildcard.
pub(crate) fn has_wildcard(statement: &mut Statement) -> Result<bool> {
    struct Finder(bool);
    impl Visitor for Finder {
        fn enter_select(&mut self, select: &mut Select) -> Result<()> {
            let is_wildcard = |item: &SelectItem| {
                matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..))
            };
            self.0 |= select.projection.iter().any(is_wildcard);
            Ok(())
        }
    }
    let mut finder = Finder(false);
    walk(statement, &mut finder)?;
    Ok(finder.0)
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

/// Rejects a wildcard in `count` unless it means all rows. `DataFusion` would count all rows whatever it means.
pub(super) fn check_wildcard_argument(expr: &Expr, scope: &Scope) -> Result<()> {
    let Expr::Function(call) = expr else { return Ok(()) };
    let FunctionArguments::List(list) = &call.args else { return Ok(()) };
    let (argument, table) = match list.args.as_slice() {
        _ if function_name(call) != "count" => return Ok(()),
        [argument @ FunctionArg::Unnamed(FunctionArgExpr::Wildcard)] => (argument, None),
        [argument @ FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(table))] => {
            (argument, identifiers(table).pop())
        }
        _ => return Ok(()),
    };
    if list.duplicate_treatment == Some(DuplicateTreatment::Distinct) {
        return Err(query_error(
            format!("count(DISTINCT {argument}) is not supported"),
            format!("write SELECT count(*) FROM (SELECT DISTINCT {argument} FROM …)"),
        ));
    }
    if let Some(table) = &table
        && scope.columns.iter().any(|column| column.is_padded && column.is_visible_in(Some(table)))
    {
        return Err(query_error(
            format!("count({argument}) is not supported after an outer join"),
            format!("count a column of {table} that is never NULL, such as its join key or _record"),
        ));
    }
    Ok(())
}

fn identifiers(name: &ObjectName) -> Vec<Ident> {
    name.0.iter().filter_map(ObjectNamePart::as_ident).cloned().collect()
}
