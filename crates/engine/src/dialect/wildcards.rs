//! Expands `*`, `table.*` and `struct.*`, with their `EXCLUDE` and `REPLACE`, and checks a wildcard in `count`.

use std::collections::BTreeMap;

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
use crate::dialect::syntax::{call_of, function_name, quoted, with_fields};
use crate::dialect::walk::{Visitor, walk};
use crate::error::invalid_query;

/// The system columns that keep the originals of a row's other values.
const ORIGINALS: [&str; 4] = ["_rest", "_exact", "_raw", "_encoded"];

/// The system columns whose values are in no other column.
const METADATA: [&str; 9] = [
    "_record",
    "_appended_at",
    "_type",
    "_partition",
    "_offset",
    "_headers",
    "_sent_at",
    "_tombstone",
    "_schema_id",
];

/// The two forms of a Kafka record's key.
const KEYS: [&str; 2] = ["_key", "_key_json"];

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
///
/// System columns may have copies of a column's values. `EXCLUDE` omits them too, and `REPLACE` makes them NULL.
pub(super) fn wildcard_outputs(mut scope: Scope, options: WildcardAdditionalOptions) -> Result<Vec<Output>> {
    let excluded = match options.opt_exclude {
        Some(ExcludeSelectItem::Single(name)) => vec![name],
        Some(ExcludeSelectItem::Multiple(names)) => names,
        None => Vec::new(),
    };
    let mut removed: Vec<Column> = Vec::new();
    for path in excluded.iter().map(identifiers) {
        let Some((name, qualifiers)) = path.split_last() else { continue };
        let is_excluded = |column: &Column| {
            is_same_name(&column.name, &name.value) && column.is_visible_in(qualifiers.last())
        };
        if !scope.columns.iter().any(is_excluded) {
            return Err(scope.unknown(&path));
        }
        removed.extend(scope.columns.extract_if(.., |column| is_excluded(column)));
    }

    let mut replacements = BTreeMap::new();
    let mut replaced = Vec::new();
    for item in options.opt_replace.into_iter().flat_map(|replace| replace.items) {
        let Some(index) = scope.position(None, &item.column_name)? else {
            return Err(scope.unknown(&[item.column_name]));
        };
        replaced.extend(scope.columns.get(index));
        replacements.insert(index, item.expr);
    }
    let outputs =
        scope.columns.iter().enumerate().filter_map(|(index, column)| match replacements.remove(&index) {
            Some(expr) => Some(Output::new(expr, Origin::Alias, &column.name)),
            None if removed.iter().any(|original| may_copy(column, original)) => None,
            None if replaced.iter().any(|original| may_copy(column, original)) => {
                let typed_null = call_of("nullif", [column.value.clone(), column.value.clone()]);
                Some(Output::new(typed_null, Origin::Wildcard, &column.name))
            }
            None => Some(Output::new(column.value.clone(), Origin::Wildcard, &column.name)),
        });
    Ok(outputs.collect())
}

/// Returns whether `column` may have the values of `original`.
fn may_copy(column: &Column, original: &Column) -> bool {
    let copies: &[&str] = match original.name.as_str() {
        name if ORIGINALS.contains(&name) || METADATA.contains(&name) => &[],
        name if KEYS.contains(&name) => &KEYS,
        _ => &ORIGINALS,
    };
    // The merged key of a join has no table.
    copies.contains(&column.name.as_str()) && (original.table.is_none() || original.table == column.table)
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
