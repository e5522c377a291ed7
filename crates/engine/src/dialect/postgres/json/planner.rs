//! Plans the functions, operators and casts of JSON values.

use datafusion::arrow::datatypes::DataType::{self, Boolean, Int32, Utf8};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::functions::core::expr_fn::{coalesce, get_field};
use datafusion::functions::string::expr_fn::concat;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr, RawScalarExpr};
use datafusion::logical_expr::{Expr, ExprSchemable, cast, lit, when};
use datafusion::sql::sqlparser::ast::BinaryOperator;
use engine_rows::is_string;
use engine_rows::postgres::{JsonKind, PgType, arrays, json, sql_error};

use crate::dialect::comparisons::Operand;
use crate::dialect::json_path::json_member;
use crate::dialect::postgres::arrays::{as_array, is_array, printed_as_jsonb};
use crate::dialect::postgres::json::PLACEHOLDER;
use crate::dialect::postgres::json::syntax::split_name;
use crate::dialect::postgres::json::values::{
    apply, cast_text, comparison_key, converted_text, is_json, is_json_column, json_text, normalize,
    with_column_as_jsonb, wrap,
};
use crate::dialect::udf::from_kernel;
use crate::error::{invalid_query, rejected, unsupported};

#[derive(Debug)]
pub(super) struct JsonPlanner;

impl ExprPlanner for JsonPlanner {
    fn plan_scalar(&self, mut raw: RawScalarExpr, schema: &DFSchema) -> Result<PlannerResult<RawScalarExpr>> {
        let operand = |expr: &Expr| Operand::new(expr.clone(), schema);
        let has_type =
            |expr: &Expr, test: fn(&DataType) -> bool| expr.get_type(schema).is_ok_and(|it| test(&it));
        match (raw.func.name(), &mut raw.args[..]) {
            (PLACEHOLDER, [operation, arguments @ ..]) => {
                let operation = operand(operation);
                let arguments: Vec<_> = arguments.iter().map(operand).collect();
                return plan_call(operation.as_string_literal().unwrap_or_default(), &arguments, schema)
                    .map(PlannerResult::Planned);
            }
            ("pg_cast", [value, target, ..]) if has_type(value, is_json) => {
                *value = cast_input(operand(value), operand(target).as_string_literal().unwrap_or_default())?;
            }
            ("nullif", [value, other]) if has_type(value, is_json) && !has_type(other, is_array) => {
                let is_equal = comparison_key(operand(value))?.eq(comparison_key(operand(other))?);
                let result = when(is_equal, lit(ScalarValue::Null)).otherwise(value.clone())?;
                return Ok(PlannerResult::Planned(result));
            }
            (name @ ("greatest" | "least"), values)
                if values.iter().any(|value| has_type(value, is_json)) =>
            {
                return Err(unsupported(format!("{name} of JSON values is not supported")));
            }
            _ => {}
        }
        Ok(PlannerResult::Original(raw))
    }

    fn plan_binary_op(&self, raw: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator::{ArrowAt, AtArrow, Minus, StringConcat};
        if !matches!(raw.op, AtArrow | ArrowAt | StringConcat | Minus) {
            return Ok(PlannerResult::Original(raw));
        }
        let types = [&raw.left, &raw.right].map(|side| side.get_type(schema).unwrap_or(DataType::Null));
        let (value, part) = match raw.op {
            _ if types.iter().any(is_array) => return Ok(PlannerResult::Original(raw)),
            AtArrow => (raw.left, raw.right),
            ArrowAt => (raw.right, raw.left),
            _ if types.iter().any(is_json) => {
                return Err(rejected(
                    "0A000",
                    format!("the operator {} is not supported for JSON values", raw.op),
                    "extract a string with ->> or ::text, or build a value with jsonb_build_object(…)",
                ));
            }
            _ => return Ok(PlannerResult::Original(raw)),
        };
        let texts = vec![json_text(Operand::new(value, schema))?, json_text(Operand::new(part, schema))?];
        Ok(PlannerResult::Planned(
            from_kernel("jsonb_contains", [Utf8, Utf8], Boolean, json::contains).call(texts),
        ))
    }
}

/// Returns what a cast from JSON to the type with this name converts instead.
fn cast_input(value: Operand, target: &str) -> Result<Expr> {
    let is_jsonb = JsonKind::of(&value.data_type) != Some(JsonKind::Json);
    let source = PgType::default_for(&value.data_type).name();
    let text = json_text(value)?;
    Ok(match target {
        "text" | "varchar" | "bpchar" | "name" => text,
        "bool" if is_jsonb => apply("jsonb_boolean", json::booleans, text),
        "numeric" | "float4" | "float8" if is_jsonb => apply("jsonb_number", json::numbers, text),
        // Unlike a string, a number with a fraction is rounded.
        "int2" | "int4" | "int8" if is_jsonb => {
            cast(apply("jsonb_number", json::numbers, text), DataType::Decimal128(38, 0))
        }
        _ => return Err(sql_error("42846", format!("cannot cast type {source} to {target}"))),
    })
}

fn plan_call(operation: &str, arguments: &[Operand], schema: &DFSchema) -> Result<Expr> {
    let (prefix, action) = split_name(operation).unwrap_or_default();
    let kind = if prefix == "json" { JsonKind::Json } else { JsonKind::Jsonb };
    let strings = || DataType::new_list(Utf8, true);
    let text = |value: &Operand| json_text(value.clone());
    let keys = |keys: &Operand| as_array(keys.clone(), &Utf8);

    Ok(match (action, arguments) {
        // A name that might have been that of a table.
        ("name", [column]) => column.expr.clone(),
        ("each", [value]) => object_entries(cast_text(value.clone(), kind)?, Some(kind)),
        ("each_text", [value]) => object_entries(cast_text(value.clone(), kind)?, None),
        ("cast", [value]) => wrap(kind, cast_text(value.clone(), kind)?),
        ("from", [value]) => wrap(kind, converted_text(with_column_as_jsonb(value, schema), kind)?),
        ("agg", [list]) if kind == JsonKind::Json => wrap(kind, aggregated_text(list, schema)),
        ("agg", [list]) => wrap(kind, normalize(aggregated_text(list, schema))),
        ("extract" | "extract_text", [value, steps @ ..]) => {
            extract(value.clone(), steps, action == "extract_text", schema)?
        }
        ("path", [path]) => keys(path)?,
        ("typeof", [value]) => apply("json_typeof", json::type_names, text(value)?),
        ("array_length", [value]) => {
            from_kernel("count_json_elements", [Utf8], Int32, json::array_lengths).call(vec![text(value)?])
        }
        ("exists", [value, key]) if key.data_type.is_null() || is_string(&key.data_type) => {
            from_kernel("jsonb_exists", [Utf8, Utf8], Boolean, json::has_key)
                .call(vec![text(value)?, cast(key.expr.clone(), Utf8)])
        }
        ("exists", _) => return Err(sql_error("42883", "the operator ? takes a string as its key")),
        ("exists_any", [value, list]) => {
            from_kernel("jsonb_exists_any", [Utf8, strings()], Boolean, json::has_any_key)
                .call(vec![text(value)?, keys(list)?])
        }
        ("exists_all", [value, list]) => {
            from_kernel("jsonb_exists_all", [Utf8, strings()], Boolean, json::has_all_keys)
                .call(vec![text(value)?, keys(list)?])
        }
        ("object_keys", [value]) => from_kernel("json_object_keys", [Utf8], strings(), json::object_keys)
            .call(vec![cast_text(value.clone(), kind)?]),
        ("array_elements", [value]) => array_elements(cast_text(value.clone(), kind)?, Some(kind)),
        ("array_elements_text", [value]) => array_elements(cast_text(value.clone(), kind)?, None),
        ("build_array" | "build_object", _) => {
            let values: Vec<_> = arguments.iter().map(|value| with_column_as_jsonb(value, schema)).collect();
            build(&values, kind, action == "build_object")?
        }
        _ => return Err(invalid_query(format!("{PLACEHOLDER} takes other arguments"))),
    })
}

/// Returns the JSON text of a call of `array_agg`.
fn aggregated_text(list: &Operand, schema: &DFSchema) -> Expr {
    let arguments = match &list.expr {
        Expr::AggregateFunction(call) => &call.params.args[..],
        Expr::WindowFunction(call) => &call.params.args[..],
        _ => &[],
    };
    if !matches!(arguments, [value] if is_json_column(value, schema)) {
        return printed_as_jsonb(list.expr.clone());
    }
    let [texts, values] =
        [Utf8, JsonKind::Jsonb.data_type()].map(|element| DataType::new_list(element, true));
    let parse = from_kernel("as_jsonb_elements", [texts], values, |[lists]| {
        arrays::map_elements(lists, |texts| JsonKind::Jsonb.wrap(&json::normalize([texts])?))
    });
    printed_as_jsonb(parse.call(vec![list.expr.clone()]))
}

/// Returns a list of JSON values of this kind, or else of their texts.
fn array_elements(text: Expr, kind: Option<JsonKind>) -> Expr {
    use JsonKind::{Json, Jsonb};
    let list = DataType::new_list(kind.map_or(Utf8, JsonKind::data_type), true);
    let function = match kind {
        Some(Json) => {
            from_kernel("json_elements", [Utf8], list, |[texts]| json::array_elements(texts, Some(Json)))
        }
        Some(Jsonb) => {
            from_kernel("jsonb_elements", [Utf8], list, |[texts]| json::array_elements(texts, Some(Jsonb)))
        }
        None => from_kernel("json_element_texts", [Utf8], list, |[texts]| json::array_elements(texts, None)),
    };
    function.call(vec![text])
}

/// Returns a list of keys, each with a JSON value of this kind, or else with its text.
fn object_entries(text: Expr, kind: Option<JsonKind>) -> Expr {
    use JsonKind::{Json, Jsonb};
    let list = DataType::new_list(json::entry_type(kind), true);
    let function = match kind {
        Some(Json) => {
            from_kernel("json_entries", [Utf8], list, |[texts]| json::object_entries(texts, Some(Json)))
        }
        Some(Jsonb) => {
            from_kernel("jsonb_entries", [Utf8], list, |[texts]| json::object_entries(texts, Some(Jsonb)))
        }
        None => from_kernel("json_entry_texts", [Utf8], list, |[texts]| json::object_entries(texts, None)),
    };
    function.call(vec![text])
}

/// Plans `jsonb_build_array`, or `jsonb_build_object`, whose arguments are keys and values in turn.
fn build(arguments: &[Operand], kind: JsonKind, is_object: bool) -> Result<Expr> {
    if is_object && !arguments.len().is_multiple_of(2) {
        return Err(sql_error("22023", "argument list must have even number of elements"));
    }
    let mut parts = vec![lit(if is_object { "{" } else { "[" })];
    for (index, argument) in arguments.iter().enumerate() {
        let text = converted_text(argument.clone(), kind)?;
        if index > 0 {
            parts.push(lit(if is_object && index % 2 == 1 { " : " } else { ", " }));
        }
        parts.push(match is_object && index % 2 == 0 {
            true if argument.data_type.is_nested() => {
                return Err(sql_error("22023", "key value must be scalar, not array, composite, or json"));
            }
            true => apply("quote_json_key", json::quote_keys, text),
            false => coalesce(vec![text, lit("null")]),
        });
    }
    parts.push(lit(if is_object { "}" } else { "]" }));
    Ok(wrap(kind, if kind == JsonKind::Jsonb { normalize(concat(parts)) } else { concat(parts) }))
}

/// Follows steps into a value. Each is a key, an index, or an array with a path.
///
/// Constant keys of a struct become field accesses, so that a scan reads only that field.
fn extract(value: Operand, mut steps: &[Operand], as_text: bool, schema: &DFSchema) -> Result<Expr> {
    let mut value = without_cast(value, schema);
    let kind = JsonKind::of(&value.data_type).unwrap_or(JsonKind::Jsonb);
    let mut is_normalized_or_json = is_json(&value.data_type);
    let mut is_field = false;
    while let (DataType::Struct(fields), [step, rest @ ..]) = (&value.data_type, steps)
        && JsonKind::of(&value.data_type).is_none()
        && let Some(key) = constant_key(&step.expr)
        && let Some(field) = fields.iter().find(|field| json::json_key(field) == key)
    {
        // The steps continue in a column of JSON as they do in any text.
        is_field = !json::is_stored_json(field);
        is_normalized_or_json = is_field;
        value = Operand::new(get_field(value.expr, field.name()), schema);
        steps = rest;
    }
    if is_field && as_text && steps.is_empty() && is_string(&value.data_type) {
        return Ok(value.expr);
    }

    let mut text = if is_field { converted_text(value, kind)? } else { json_text(value)? };
    for step in steps {
        let step = match &step.data_type {
            DataType::List(_) => as_array(step.clone(), &Utf8)?,
            DataType::Null => cast(step.expr.clone(), Utf8),
            data_type if is_string(data_type) || data_type.is_integer() => step.expr.clone(),
            _ => return Err(sql_error("42883", "the operators -> and ->> take a string or an integer")),
        };
        text = json_member(text, step, kind);
    }

    if !is_normalized_or_json {
        text = normalize(text);
    }
    Ok(if as_text { apply("json_as_text", json::as_text, text) } else { wrap(kind, text) })
}

/// Returns the struct in `customer::jsonb`, and any other value unchanged.
fn without_cast(value: Operand, schema: &DFSchema) -> Operand {
    let stored = only_argument(&value.expr, "as_jsonb").and_then(|text| only_argument(text, "print_jsonb"));
    let stored = stored.map(|stored| Operand::new(stored.clone(), schema));
    stored.filter(|stored| is_json(&stored.data_type)).unwrap_or(value)
}

fn constant_key(step: &Expr) -> Option<&str> {
    only_argument(step, "make_array").unwrap_or(step).as_literal()?.try_as_str()?
}

fn only_argument<'e>(expr: &'e Expr, function: &str) -> Option<&'e Expr> {
    let Expr::ScalarFunction(call) = expr else { return None };
    call.args.first().filter(|_| call.name() == function && call.args.len() == 1)
}
