//! Rewrites the array forms in the syntax tree.

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    AccessExpr, Array, ArrayElemTypeDef, BinaryOperator, CastKind, DataType, DuplicateTreatment, Expr,
    Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName, Query, SetExpr, Statement,
    Subscript, TableAlias, TableAliasColumnDef, TableFactor, Value,
};
use engine_rows::postgres::arrays::parse_array;

use crate::dialect::macros::{has_aggregate_clauses, positional_arguments};
use crate::dialect::parser::{fill_template, parse_select};
use crate::dialect::postgres::arrays::PLACEHOLDER;
use crate::dialect::postgres::arrays::types::several_dimensions;
use crate::dialect::syntax::{
    call_of, derived_table, function_name, number, query_of, single_table, string, table_alias,
};
use crate::dialect::volatility::{is_volatile, volatile_operand_error};
use crate::dialect::walk::{Visitor, walk};
use crate::error::{rejected, unsupported};

/// The functions that `planner` plans, each with its numbers of arguments.
const FUNCTIONS: [(&str, &[usize]); 10] = [
    ("array_append", &[2]),
    ("array_cat", &[2]),
    ("array_length", &[2]),
    ("array_lower", &[2]),
    ("array_position", &[2, 3]),
    ("array_prepend", &[2]),
    ("array_remove", &[2]),
    ("array_to_string", &[2, 3]),
    ("array_upper", &[2]),
    ("cardinality", &[1]),
];

/// The operation that rejects an `array_agg` of arrays, which would be printed as JSON.
pub(super) const ONE_DIMENSION: &str = "one_dimension";

pub(in crate::dialect::postgres) fn rewrite(statement: &mut Statement) -> Result<()> {
    walk(statement, &mut Rewriter)
}

struct Rewriter;

impl Visitor for Rewriter {
    fn enter_table(&mut self, factor: &mut TableFactor) -> Result<()> {
        if let Some((name, list, alias)) = table_function(factor)
            && name.to_string() == "unnest"
        {
            *list = call(PLACEHOLDER, "unnest", &[list]);
            name_column(alias, "unnest", None);
        }
        Ok(())
    }

    fn leave_expr(&mut self, expr: &mut Expr) -> Result<()> {
        let rewritten = match expr {
            Expr::Cast {
                kind: CastKind::Cast | CastKind::DoubleColon,
                expr: value,
                data_type: DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)),
                ..
            } => Some(cast_array(value, element)?),
            Expr::Array(Array { elem, named: true })
                if elem.iter().any(|it| matches!(it, Expr::Array(_))) =>
            {
                return Err(several_dimensions());
            }
            Expr::AnyOp { left, compare_op, right, .. } => compare(left, compare_op, right, true)?,
            Expr::AllOp { left, compare_op, right } => compare(left, compare_op, right, false)?,
            Expr::Like { .. } | Expr::ILike { .. } => match_patterns(expr)?,
            // Beside an array, `'{a}'` is an array and `'{a}'::text` an element, but both would be planned as a literal.
            Expr::BinaryOp { left, op: BinaryOperator::StringConcat, right } => {
                for side in [left, right] {
                    if !matches!(**side, Expr::Value(_)) && string_literal(side).is_some() {
                        **side = call(PLACEHOLDER, "text", &[side]);
                    }
                }
                None
            }
            Expr::CompoundFieldAccess { access_chain, .. } => {
                // `PostgreSQL` reads `a[2:3][1]` as one slice in two dimensions.
                if access_chain.windows(2).any(|pair| {
                    matches!(pair, [AccessExpr::Subscript(Subscript::Slice { .. }), AccessExpr::Subscript(_)])
                }) {
                    return Err(several_dimensions());
                }
                return access_chain.iter_mut().try_for_each(complete_subscript);
            }
            Expr::Function(function) => rewrite_call(function)?,
            _ => None,
        };

        if let Some(rewritten) = rewritten {
            *expr = rewritten;
        }
        Ok(())
    }
}

/// Builds `function('operation', arguments…)`.
pub(in crate::dialect::postgres) fn call(function: &str, operation: &str, arguments: &[&Expr]) -> Expr {
    call_of(function, [string(operation)].into_iter().chain(arguments.iter().copied().cloned()))
}

/// Reverts [`call`].
pub(in crate::dialect::postgres) fn call_arguments<'e>(
    expr: &'e Expr,
    function: &str,
    operation: &str,
) -> Option<Vec<&'e Expr>> {
    match expr {
        Expr::Nested(inner) => call_arguments(inner, function, operation),
        Expr::Function(call) if function_name(call) == function => {
            let arguments = plain_arguments(call)?;
            let (first, rest) = arguments.split_first()?;
            (string_literal(first)? == operation).then(|| rest.to_vec())
        }
        _ => None,
    }
}

/// Returns the arguments of a call that has only positional ones, and no clause such as `DISTINCT` or `OVER`.
pub(in crate::dialect::postgres) fn plain_arguments(call: &Function) -> Option<Vec<&Expr>> {
    positional_arguments(call).filter(|_| !has_aggregate_clauses(call))
}

/// Returns the text of a string literal, also if it is cast to `text`.
pub(in crate::dialect::postgres) fn string_literal(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Value(value) if let Value::SingleQuotedString(text) = &value.value => Some(text),
        Expr::Nested(inner)
        | Expr::Cast { expr: inner, data_type: DataType::Text | DataType::Varchar(None), .. } => {
            string_literal(inner)
        }
        _ => None,
    }
}

/// Returns the elements of an array that the statement spells out. Those of `'{1,2}'` are literals without a type.
pub(in crate::dialect::postgres) fn constant_elements(array: &Expr) -> Result<Option<Vec<Expr>>> {
    let literal =
        |element: Option<String>| Expr::value(element.map_or(Value::Null, Value::SingleQuotedString));
    Ok(match array {
        Expr::Nested(inner) => constant_elements(inner)?,
        Expr::Array(array) => Some(array.elem.clone()),
        _ if let Some(text) = string_literal(array) => {
            Some(parse_array(text)?.into_iter().map(literal).collect())
        }
        _ => call_arguments(array, PLACEHOLDER, "empty").map(|_| Vec::new()),
    })
}

/// Returns the name, the only argument and the alias of a function in `FROM`.
pub(in crate::dialect::postgres) fn table_function(
    factor: &mut TableFactor,
) -> Option<(&mut ObjectName, &mut Expr, &mut Option<TableAlias>)> {
    let (name, arguments, alias) = match factor {
        TableFactor::Table { name, args: Some(arguments), alias, .. } => (name, &mut arguments.args, alias),
        TableFactor::Function { name, args, alias, .. } => (name, args, alias),
        _ => return None,
    };
    let [FunctionArg::Unnamed(FunctionArgExpr::Expr(argument))] = &mut arguments[..] else { return None };
    Some((name, argument, alias))
}

/// Names the column of a function in `FROM`. Unless the function has a name for it, it has that of the table.
pub(in crate::dialect::postgres) fn name_column(
    alias: &mut Option<TableAlias>,
    function: &str,
    column: Option<&str>,
) {
    let alias = alias.get_or_insert_with(|| table_alias(Ident::new(function)));
    if alias.columns.is_empty() {
        alias.columns.push(TableAliasColumnDef::from_name(column.unwrap_or(&alias.name.value)));
    }
}

/// Casts each element of a constant by itself, which works for all types.
fn cast_array(array: &Expr, element: &DataType) -> Result<Expr> {
    let cast = |value: Expr| Expr::Cast {
        kind: CastKind::Cast,
        expr: Box::new(value),
        data_type: element.clone(),
        format: None,
    };
    let example = cast(Expr::value(Value::Null));
    match constant_elements(array)? {
        Some(elements) if elements.is_empty() => Ok(call(PLACEHOLDER, "empty", &[&example])),
        Some(elements) => {
            let needs_cast = |value: &Expr| *element != DataType::Text || string_literal(value).is_none();
            let elem = elements.into_iter().map(|value| if needs_cast(&value) { cast(value) } else { value });
            Ok(Expr::Array(Array { elem: elem.collect(), named: true }))
        }
        None if matches!(element, DataType::Varchar(Some(_)) | DataType::Char(_)) => {
            Err(unsupported(format!("only a constant can be cast to {element}[]")))
        }
        None => Ok(call(PLACEHOLDER, "cast", &[array, &example])),
    }
}

/// Rewrites `value operator ANY (array)` or `ALL`. A constant array becomes conditions that can prune files.
fn compare(
    value: &mut Expr,
    operator: &BinaryOperator,
    array: &mut Expr,
    is_any: bool,
) -> Result<Option<Expr>> {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    if matches!(array, Expr::Subquery(_)) {
        return Ok(None);
    }
    match (constant_elements(array)?, operator, is_any) {
        (Some(list), Eq, true) | (Some(list), NotEq, false) if !list.is_empty() => {
            Ok(Some(Expr::InList { expr: Box::new(value.clone()), list, negated: !is_any }))
        }
        (None, Eq | NotEq | Lt | LtEq | Gt | GtEq, _) => {
            [*array, *value] = ["candidates", "sought"].map(|side| call(PLACEHOLDER, side, &[array, value]));
            Ok(None)
        }
        (elements, ..) => {
            let elements = elements.map_or_else(|| patterns(array, &operator.to_string()), Ok)?;
            let condition = |element| binary(value.clone(), operator.clone(), element);
            combine(value, elements.into_iter().map(condition).collect(), is_any).map(Some)
        }
    }
}

/// Rewrites `LIKE ANY (array)`, and `LIKE ALL (array)`, which the parser takes for a call.
fn match_patterns(like: &Expr) -> Result<Option<Expr>> {
    let (Expr::Like { any, expr: value, pattern, .. } | Expr::ILike { any, expr: value, pattern, .. }) = like
    else {
        return Ok(None);
    };
    let (array, is_any) = match &**pattern {
        array if *any => (array, true),
        Expr::Function(call)
            if let name @ ("all" | "some") = function_name(call).as_str()
                && let Some(&[array]) = plain_arguments(call).as_deref() =>
        {
            (array, name == "some")
        }
        _ => return Ok(None),
    };
    let patterns = patterns(array, "LIKE")?;
    let mut single = like.clone();
    let conditions = patterns.into_iter().map(|element| {
        if let Expr::Like { any, pattern, .. } | Expr::ILike { any, pattern, .. } = &mut single {
            *any = false;
            **pattern = element;
        }
        single.clone()
    });
    combine(value, conditions.collect(), is_any).map(Some)
}

/// Returns the elements of an array of patterns. A NULL array, which is also how a parameter is described, acts as one
/// NULL pattern.
fn patterns(array: &Expr, operator: &str) -> Result<Vec<Expr>> {
    fn is_null(array: &Expr) -> bool {
        match array {
            Expr::Nested(inner) => is_null(inner),
            Expr::Value(value) => matches!(value.value, Value::Null | Value::Placeholder(_)),
            _ => {
                matches!(call_arguments(array, PLACEHOLDER, "cast").as_deref(), Some([inner, _]) if is_null(inner))
            }
        }
    }
    if is_null(array) {
        return Ok(vec![call(PLACEHOLDER, "array_to_string", &[array, &string("")])]);
    }
    constant_elements(array)?
        .ok_or_else(|| unsupported(format!("{operator} with ANY or ALL takes only a constant array")))
}

/// Joins conditions on `value` with `OR` or `AND`, as a balanced tree that stays below the nesting limit.
fn combine(value: &Expr, mut conditions: Vec<Expr>, is_any: bool) -> Result<Expr> {
    if is_volatile(value) {
        return Err(volatile_operand_error("ANY or ALL"));
    }
    let operator = if is_any { BinaryOperator::Or } else { BinaryOperator::And };
    while conditions.len() > 1 {
        let join =
            |pair: &[Expr]| pair.iter().cloned().reduce(|left, right| binary(left, operator.clone(), right));
        conditions = conditions.chunks(2).filter_map(join).collect();
    }
    // The value must stay in the query even without a condition, because it may be its only aggregate.
    let constant = if is_any { "($1 IS NULL AND false)" } else { "($1 IS NULL OR true)" };
    conditions.pop().map_or_else(|| fill_template(constant, &[value]), Ok)
}

fn binary(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    Expr::BinaryOp { left: Box::new(left), op, right: Box::new(right) }
}

fn complete_subscript(access: &mut AccessExpr) -> Result<()> {
    match access {
        AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, .. }) => {
            lower_bound.get_or_insert_with(|| number(1));
            upper_bound.get_or_insert_with(|| number(u32::MAX.into()));
        }
        // `DataFusion` would return the field, and `PostgreSQL` its JSON.
        AccessExpr::Subscript(Subscript::Index { index }) if string_literal(index).is_some() => {
            return Err(rejected("0A000", "a string as a subscript is not supported", "write -> or ->>"));
        }
        _ => {}
    }
    Ok(())
}

fn rewrite_call(function: &mut Function) -> Result<Option<Expr>> {
    let name = function_name(function);
    if let ("array", FunctionArguments::Subquery(query)) = (name.as_str(), &function.args) {
        return collect_rows(query.clone()).map(Some);
    }
    if ["array_", "flatten", "json", "len", "list_", "to_json"].iter().any(|start| name.starts_with(start)) {
        allow_dimensions(function);
    }
    if name == "array_agg" {
        sort_distinct_values(function)?;
        return Ok(Some(call(PLACEHOLDER, ONE_DIMENSION, &[&Expr::Function(function.clone())])));
    }
    let counts = FUNCTIONS.iter().find(|(known, _)| *known == name).map(|(_, counts)| *counts);
    match (name.as_str(), plain_arguments(function).as_deref(), counts) {
        ("unnest", Some([list]), _) => Ok(Some(call_of("unnest", [call(PLACEHOLDER, &name, &[list])]))),
        (_, Some(arguments), Some(counts)) if counts.contains(&arguments.len()) => {
            Ok(Some(call(PLACEHOLDER, &name, arguments)))
        }
        _ => Ok(None),
    }
}

/// Removes the check for [`ONE_DIMENSION`] from the arguments of a function, which converts them to JSON or checks them itself.
fn allow_dimensions(function: &mut Function) {
    let FunctionArguments::List(list) = &mut function.args else { return };
    for argument in &mut list.args {
        if let FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) = argument
            && let Some([aggregate]) = call_arguments(value, PLACEHOLDER, ONE_DIMENSION).as_deref()
        {
            *value = (*aggregate).clone();
        }
    }
}

/// Adds an `ORDER BY` to `array_agg(DISTINCT x)`. `PostgreSQL` finds duplicates by sorting, and queries rely on that.
pub(in crate::dialect::postgres) fn sort_distinct_values(function: &mut Function) -> Result<()> {
    if let FunctionArguments::List(list) = &mut function.args
        && list.duplicate_treatment == Some(DuplicateTreatment::Distinct)
        && list.clauses.is_empty()
        && function.over.is_none()
        && let [FunctionArg::Unnamed(FunctionArgExpr::Expr(value))] = &list.args[..]
        && !matches!(value, Expr::Value(_))
        && let Expr::Function(Function { args: FunctionArguments::List(sorted), .. }) =
            fill_template("array_agg($1 ORDER BY $1)", &[value])?
    {
        list.clauses = sorted.clauses;
    }
    Ok(())
}

/// Rewrites `ARRAY(query)`.
fn collect_rows(query: Box<Query>) -> Result<Expr> {
    let mut alias = None;
    name_column(&mut alias, "array_rows", Some("element"));
    let mut select = parse_select("SELECT array_agg(array_rows.element) AS elements")?;
    select.from = vec![single_table(derived_table(query, alias))];
    Ok(call(PLACEHOLDER, "or_empty", &[&Expr::Subquery(query_of(SetExpr::Select(Box::new(select))))]))
}
