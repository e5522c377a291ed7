//! The whole row of a table as JSON, as in `json_agg(t)`.
//!
//! Whether a name means a table is known only when its `SELECT` is bound. So the rewrite marks each name that is converted
//! to JSON, and the binder replaces the mark if the name is no column.

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident,
};
use engine_rows::postgres::sql_error;

use crate::dialect::outputs::result_name;
use crate::dialect::postgres::arrays::{call, call_arguments};
use crate::dialect::postgres::json::PLACEHOLDER;
use crate::dialect::scope::Scope;
use crate::dialect::syntax::{as_path, call_of, string};
use crate::error::rejected;

/// Marks the only argument of a conversion to `kind`, which is `json` or `jsonb`, if it is a bare name or `table.*`.
pub(super) fn mark_whole_row(function: &mut Function, kind: &str) {
    let FunctionArguments::List(list) = &mut function.args else { return };
    let [FunctionArg::Unnamed(argument)] = &mut list.args[..] else { return };
    let (action, name) = match &*argument {
        FunctionArgExpr::Expr(Expr::Identifier(name)) => ("name", name),
        FunctionArgExpr::QualifiedWildcard(table)
            if let Some(name) = table.0.last().and_then(|it| it.as_ident()) =>
        {
            ("table", name)
        }
        _ => return,
    };
    *argument = FunctionArgExpr::Expr(call(
        PLACEHOLDER,
        &format!("{kind}_{action}"),
        &[&Expr::Identifier(name.clone())],
    ));
}

/// Returns the object that a marked name stands for, if that is a table of `scope`. `column` resolves a column's name.
pub(in crate::dialect) fn with_whole_row(
    expr: &Expr,
    scope: &Scope,
    column: impl Fn(&[Ident]) -> Result<Option<Expr>>,
) -> Result<Option<Expr>> {
    let marked =
        |mark: &'static str| Some((mark, as_path(call_arguments(expr, PLACEHOLDER, mark)?.first()?)?));
    let Some((mark, path @ [table])) =
        ["json_name", "jsonb_name", "json_table", "jsonb_table"].into_iter().find_map(marked)
    else {
        return Ok(None);
    };

    let (kind, action) = mark.split_once('_').unwrap_or_default();
    if action == "name" && (!scope.has_table(table) || column(path)?.is_some()) {
        return Ok(None);
    }
    if !scope.has_table(table) {
        return Err(sql_error("42P01", format!("there is no table {} in this FROM", table.value)));
    }

    // The row of a function with one column is that column's value.
    if let Some(value) =
        scope.columns.iter().find(|column| column.is_whole_row && column.is_visible_in(Some(table)))
    {
        return Ok(Some(value.value.clone()));
    }

    let mut arguments = vec![string(&format!("{kind}_build_object"))];
    for column in scope.columns.iter().filter(|column| column.is_visible_in(Some(table)) && !column.is_system)
    {
        // The row that an outer join adds is NULL as a whole, and not an object of NULLs.
        if column.is_padded {
            let message = format!("the whole row of {} is not supported after an outer join", table.value);
            return Err(rejected(
                "0A000",
                message,
                "name its columns, as in jsonb_build_object('id', id, …)",
            ));
        }
        arguments.extend([string(result_name(&column.name)), column.value.clone()]);
    }
    Ok(Some(call_of(PLACEHOLDER, arguments)))
}
