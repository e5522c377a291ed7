//! Rewrites the JSON forms in the syntax tree. The pass for arrays must have run.

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    Array, BinaryOperator, CastKind, DataType, Expr, Function, Ident, ObjectName, Statement, TableFactor,
    TypedString,
};

use crate::dialect::postgres::arrays::{
    call, call_arguments, constant_elements, name_column, plain_arguments, sort_distinct_values,
    string_literal, table_function,
};
use crate::dialect::postgres::json::PLACEHOLDER;
use crate::dialect::postgres::json::rows::mark_whole_row;
use crate::dialect::syntax::{call_of, function_name, string, table_alias};
use crate::dialect::walk::{Visitor, walk};
use crate::error::rejected;

/// The functions that return rows, without their prefix, each with the name of its column if it has one.
const SET_FUNCTIONS: [(&str, Option<&str>); 3] =
    [("array_elements", Some("value")), ("array_elements_text", Some("value")), ("object_keys", None)];

pub(in crate::dialect::postgres) fn rewrite(statement: &mut Statement) -> Result<()> {
    walk(statement, &mut Rewriter)
}

struct Rewriter;

impl Visitor for Rewriter {
    fn enter_table(&mut self, factor: &mut TableFactor) -> Result<()> {
        let Some((name, argument, alias)) = table_function(factor) else { return Ok(()) };
        let function = name.to_string();
        if let Some((_, "each" | "each_text")) = split_name(&function) {
            *name = ObjectName::from(Ident::new("unnest"));
            *argument = call(PLACEHOLDER, &function, &[argument]);
            alias.get_or_insert_with(|| table_alias(Ident::new(&function)));
        } else if let Some((_, action)) = split_name(&function)
            && let Some((_, column)) = SET_FUNCTIONS.iter().find(|(known, _)| *known == action)
        {
            *name = ObjectName::from(Ident::new("unnest"));
            *argument = call(PLACEHOLDER, &function, &[argument]);
            name_column(alias, &function, *column);
        }
        Ok(())
    }

    fn leave_expr(&mut self, expr: &mut Expr) -> Result<()> {
        let rewritten = match expr {
            Expr::Cast { kind: CastKind::Cast | CastKind::DoubleColon, expr: value, data_type, .. } => {
                cast(value, data_type)
            }
            Expr::TypedString(TypedString { data_type, value, .. }) => {
                cast(&Expr::Value(value.clone()), data_type)
            }
            Expr::BinaryOp { left, op, right } => rewrite_operator(left, op, right)?,
            Expr::Function(function) => rewrite_call(function)?,
            _ => None,
        };
        if let Some(rewritten) = rewritten {
            *expr = rewritten;
        }
        Ok(())
    }
}

/// Splits a name such as `jsonb_typeof` into the type and the rest.
pub(super) fn split_name(function: &str) -> Option<(&str, &str)> {
    function.split_once('_').filter(|(prefix, _)| matches!(*prefix, "json" | "jsonb"))
}

fn cast(value: &Expr, to: &DataType) -> Option<Expr> {
    match to {
        DataType::JSON => Some(call(PLACEHOLDER, "json_cast", &[value])),
        DataType::JSONB => Some(call(PLACEHOLDER, "jsonb_cast", &[value])),
        _ => None,
    }
}

fn rewrite_operator(left: &Expr, operator: &BinaryOperator, right: &Expr) -> Result<Option<Expr>> {
    use BinaryOperator as Op;
    Ok(Some(match operator {
        Op::Arrow | Op::LongArrow => extract(left, &[bare(right)], *operator == Op::LongArrow),
        Op::HashArrow | Op::HashLongArrow => {
            let steps = match constant_elements(right)? {
                Some(keys) => keys.iter().map(path_step).collect(),
                None => vec![call(PLACEHOLDER, "jsonb_path", &[right])],
            };
            extract(left, &steps, *operator == Op::HashLongArrow)
        }
        Op::Question => call(PLACEHOLDER, "jsonb_exists", &[left, right]),
        Op::QuestionPipe => call(PLACEHOLDER, "jsonb_exists_any", &[left, right]),
        Op::QuestionAnd => call(PLACEHOLDER, "jsonb_exists_all", &[left, right]),
        Op::HashMinus | Op::AtQuestion | Op::AtAt => {
            let message = format!("the operator {operator} is not supported");
            return Err(rejected("0A000", message, "read JSON with ->, ->>, #>, ? and @>"));
        }
        _ => return Ok(None),
    }))
}

/// Removes the cast from a constant key, so that the planner can look it up in a struct.
fn bare(key: &Expr) -> Expr {
    string_literal(key).map_or_else(|| key.clone(), string)
}

/// An element of a path is a key or an index, whichever fits the value. So it stays in an array.
fn path_step(key: &Expr) -> Expr {
    Expr::Array(Array { elem: vec![bare(key)], named: true })
}

/// Builds one call for a whole chain such as `a->'b'->>'c'`.
fn extract(value: &Expr, steps: &[Expr], as_text: bool) -> Expr {
    let mut arguments = call_arguments(value, PLACEHOLDER, "jsonb_extract").unwrap_or_else(|| vec![value]);
    arguments.extend(steps);
    call(PLACEHOLDER, if as_text { "jsonb_extract_text" } else { "jsonb_extract" }, &arguments)
}

fn rewrite_call(function: &mut Function) -> Result<Option<Expr>> {
    let name = match function_name(function) {
        name if matches!(name.as_str(), "to_json" | "array_to_json" | "row_to_json") => {
            "json_from".to_owned()
        }
        name if name == "to_jsonb" => "jsonb_from".to_owned(),
        name => name,
    };
    let Some((kind, action)) = split_name(&name) else { return Ok(None) };

    if matches!(action, "agg" | "from") {
        mark_whole_row(function, kind);
    }
    if action == "agg" {
        function.name = ObjectName::from(Ident::new("array_agg"));
        sort_distinct_values(function)?;
        return Ok(Some(call(PLACEHOLDER, &name, &[&Expr::Function(function.clone())])));
    }

    let Some(arguments) = plain_arguments(function) else { return Ok(None) };
    Ok(Some(match (action, &arguments[..]) {
        ("from" | "typeof" | "array_length", [_]) | ("build_array" | "build_object", _) => {
            call(PLACEHOLDER, &name, &arguments)
        }
        ("extract_path" | "extract_path_text", [value, keys @ ..]) => {
            let value = call(PLACEHOLDER, &format!("{kind}_cast"), &[value]);
            let steps = keys.iter().copied().map(path_step).collect::<Vec<_>>();
            extract(&value, &steps, action == "extract_path_text")
        }
        (_, [_]) if SET_FUNCTIONS.iter().any(|(known, _)| *known == action) => {
            call_of("unnest", [call(PLACEHOLDER, &name, &arguments)])
        }
        _ => return Ok(None),
    }))
}
