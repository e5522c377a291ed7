//! Rewrites literals, casts, operators and calls in the syntax tree into the calls that `planner` translates.

use std::mem;

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, CastKind, CeilFloorKind, CharacterLength, DataType, DateTimeField, ExactNumberInfo, Expr,
    Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArguments, Ident, Query, Select,
    SelectItem, SetExpr, Statement, UnaryOperator, Value, ValueWithSpan,
};
use engine_rows::postgres::{PgType, sql_error};

use crate::dialect::macros::{has_aggregate_clauses, is_distinct, positional_arguments};
use crate::dialect::parser::fill_template;
use crate::dialect::postgres::names::trim_function;
use crate::dialect::postgres::overloads::overloads;
use crate::dialect::postgres::planner::{CALL, CAST};
use crate::dialect::postgres::rows::compare_rows;
use crate::dialect::postgres::types::{canonicalize, pg_type};
use crate::dialect::relations::table_names;
use crate::dialect::syntax::{as_path, call_of, function_name, number, string};
use crate::dialect::walk::{Visitor, walk};
use crate::error::{rejected, unsupported};

/// The functions that are others under a second name.
pub(super) const SYNONYMS: [(&str, &str); 14] = [
    ("ceiling", "ceil"),
    ("char_length", "length"),
    ("character_length", "length"),
    ("every", "bool_and"),
    ("gen_random_uuid", "uuid"),
    ("lcase", "lower"),
    ("len", "length"),
    ("log10", "log"),
    ("mean", "avg"),
    ("position", "strpos"),
    ("pow", "power"),
    ("stddev", "stddev_samp"),
    ("ucase", "upper"),
    ("variance", "var_samp"),
];

/// The functions of `overloads` that return a set, each with the function whose list has its rows.
const SET_FUNCTIONS: [(&str, &str); 2] =
    [("regexp_matches", "regexp_matches"), ("regexp_split_to_table", "regexp_split_to_array")];

pub(super) fn rewrite(statement: &mut Statement) -> Result<()> {
    walk(statement, &mut Rewriter)
}

struct Rewriter;

impl Visitor for Rewriter {
    fn enter_query(&mut self, query: &mut Query) -> Result<()> {
        for cte in query.with.iter_mut().filter(|with| with.recursive).flat_map(|with| &mut with.cte_tables) {
            if table_names(&mut cte.query)?.contains(&cte.alias.name.value)
                && let SetExpr::SetOperation { left, .. } = &mut *cte.query.body
            {
                widen_numerics(left);
            }
        }
        Ok(())
    }

    /// An output that is just a number has no context that would make it an `integer`.
    fn leave_select(&mut self, select: &mut Select) -> Result<()> {
        for item in &mut select.projection {
            if let SelectItem::ExprWithAlias { expr, .. } = item
                && is_number(expr)
            {
                *expr = call("typed", [take(expr)]);
            }
        }
        Ok(())
    }

    /// `1e300::float8` does not pass through `numeric`, which has too few digits.
    fn enter_expr(&mut self, expr: &mut Expr) -> Result<()> {
        if let Expr::Cast { expr: value, data_type: DataType::DoublePrecision, .. } = expr
            && let Expr::Value(ValueWithSpan { value: Value::Number(digits, _), .. }) = &**value
        {
            **value = string(&digits.replace('_', ""));
        }
        Ok(())
    }

    fn leave_expr(&mut self, expr: &mut Expr) -> Result<()> {
        if let Some(replacement) = compare_rows(expr)? {
            *expr = replacement;
        } else if let Some(replacement) = replacement(expr)? {
            *expr = replacement;
        }
        Ok(())
    }
}

/// The first term of a recursive CTE decides the types of its columns. So a numeric that has no declared scale there must
/// allow any, whichever its first value has.
fn widen_numerics(first_term: &mut SetExpr) {
    let outputs: Vec<_> = match first_term {
        SetExpr::Query(query) => return widen_numerics(&mut query.body),
        SetExpr::Values(values) => values.rows.iter_mut().flat_map(|row| &mut row.content).collect(),
        SetExpr::Select(select) => {
            let computed = select.projection.iter_mut().filter_map(|item| match item {
                SelectItem::ExprWithAlias { expr, .. } if as_path(expr).is_none() => Some(expr),
                _ => None,
            });
            computed.collect()
        }
        _ => return,
    };
    for output in outputs {
        if !matches!(output, Expr::Cast { data_type: DataType::Numeric(digits), .. } if *digits != ExactNumberInfo::None)
        {
            *output = call("any_scale", [take(output)]);
        }
    }
}

fn take(expr: &mut Expr) -> Expr {
    mem::replace(expr, Expr::value(Value::Null))
}

fn call(name: &str, arguments: impl IntoIterator<Item = Expr>) -> Expr {
    call_of(CALL, [string(name)].into_iter().chain(arguments))
}

fn is_number(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) | Expr::UnaryOp { op: UnaryOperator::Minus, expr: inner } => is_number(inner),
        other => matches!(other, Expr::Value(ValueWithSpan { value: Value::Number(..), .. })),
    }
}

/// Returns whether `DataFusion` reads a number as a `bigint`, or as a decimal with the scale that it is written with.
fn is_plain_number(digits: &str) -> bool {
    let is_short =
        |part: &str| (1..=12).contains(&part.len()) && part.bytes().all(|byte| byte.is_ascii_digit());
    digits.parse::<i64>().is_ok()
        || digits.split_once('.').is_some_and(|(whole, places)| is_short(whole) && is_short(places))
}

fn replacement(expr: &mut Expr) -> Result<Option<Expr>> {
    const NO_UNIT: CeilFloorKind = CeilFloorKind::DateTimeField(DateTimeField::NoDateTime);
    Ok(Some(match expr {
        Expr::Value(ValueWithSpan { value: Value::Number(digits, _), .. }) => {
            digits.retain(|ch| ch != '_');
            return Ok((!is_plain_number(digits)).then(|| call_of(CAST, [string(digits), string("numeric")])));
        }
        Expr::Cast { kind: CastKind::Cast | CastKind::DoubleColon, expr: value, data_type, format: None } => {
            return cast(value, data_type);
        }
        Expr::TypedString(literal) => {
            return cast(&mut Expr::Value(literal.value.clone()), &mut literal.data_type);
        }
        Expr::Function(function) => return rewrite_call(function),
        Expr::BinaryOp { left, op, right } => return Ok(binary_operator(left, op, right)),
        Expr::UnaryOp { op, expr: operand } => {
            let name = match op {
                UnaryOperator::Minus
                    if !matches!(**operand, Expr::Interval(_)) && !is_plain_literal(operand) =>
                {
                    "-"
                }
                UnaryOperator::BitwiseNot => "~",
                UnaryOperator::PGAbs => "abs",
                UnaryOperator::PGSquareRoot => {
                    return fill_template("pg_call('sqrt', pg_cast($1, 'float8'))", &[operand]).map(Some);
                }
                UnaryOperator::PGCubeRoot => "cbrt",
                _ => return Ok(None),
            };
            call(name, [take(operand)])
        }
        Expr::SimilarTo { negated, expr: text, pattern, escape_char } => {
            let escape = escape_char.take().map_or_else(|| string("\\"), |escape| *escape);
            regex_search(take(text), call("similar_to_escape", [take(pattern), escape]), string(""), *negated)
        }
        Expr::Floor { expr: value, field } if *field == NO_UNIT => call("floor", [take(value)]),
        Expr::Ceil { expr: value, field } if *field == NO_UNIT => call("ceil", [take(value)]),
        Expr::Position { expr: part, r#in: text } => call("strpos", [take(text), take(part)]),
        Expr::Substring { expr: text, substring_from, substring_for, shorthand, .. } => {
            let start = substring_from.take().map_or_else(|| number(1), |start| *start);
            let length = substring_for.take().map(|length| *length);
            call(
                if *shorthand { "substr" } else { "substring" },
                [take(text), start].into_iter().chain(length),
            )
        }
        Expr::Trim { expr: text, trim_where, trim_what, trim_characters } => {
            let characters = trim_what
                .take()
                .map(|what| *what)
                .into_iter()
                .chain(trim_characters.take().into_iter().flatten());
            call(trim_function(trim_where.as_ref()), [take(text)].into_iter().chain(characters))
        }
        Expr::Overlay { expr: text, overlay_what: part, overlay_from: start, overlay_for: length } => {
            let length = length.take().map_or_else(|| call("length", [(**part).clone()]), |length| *length);
            let sql = "pg_call('substr', $1, 1, $3 - 1) || $2 || pg_call('substr', $1, $3 + $4)";
            fill_template(sql, &[text, part, start, &length])?
        }
        Expr::Case { .. } | Expr::InList { .. } | Expr::IsDistinctFrom(..) | Expr::IsNotDistinctFrom(..) => {
            call("typed", [take(expr)])
        }
        _ => return Ok(None),
    }))
}

fn is_plain_literal(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(_)) && is_number(expr)
}

/// Returns `None` for a type that another module or the common dialect casts to.
fn cast(value: &mut Expr, data_type: &mut DataType) -> Result<Option<Expr>> {
    use PgType::{
        Bool, Bpchar, Bytea, Char, Float4, Float8, Int2, Int4, Int8, Name, Numeric, Oid, Text, Uuid, Varchar,
    };
    canonicalize(data_type);
    let target = match pg_type(data_type) {
        Some(Bpchar) => return Err(rejected("0A000", "char(n) is not supported", "use varchar(n) or text")),
        Some(Uuid) => return Err(rejected("0A000", "uuid is not supported", "use text for UUIDs")),
        Some(
            target @ (Bool | Bytea | Char | Float4 | Float8 | Int2 | Int4 | Int8 | Name | Numeric | Oid
            | Text | Varchar),
        ) => target,
        _ => return Ok(None),
    };
    if matches!(value, Expr::Tuple(_)) {
        return Err(unsupported("a cast of a row value is not supported"));
    }

    let mut with = |modifiers: Vec<Expr>| {
        call_of(CAST, [take(value), string(target.name())].into_iter().chain(modifiers))
    };
    let (precision, scale) = match *data_type {
        DataType::Numeric(ExactNumberInfo::Precision(precision)) => (precision, 0),
        DataType::Numeric(ExactNumberInfo::PrecisionAndScale(precision, scale)) => (precision, scale),
        DataType::Varchar(Some(CharacterLength::IntegerLength { length, .. })) => {
            return Ok(Some(call("left", [with(Vec::new()), number(length)])));
        }
        _ => return Ok(Some(with(Vec::new()))),
    };
    match u64::try_from(scale) {
        Ok(scale) if precision > 38 => Ok(Some(call("round", [with(Vec::new()), number(scale)]))),
        Ok(scale) if precision >= scale.max(1) => Ok(Some(with(vec![number(precision), number(scale)]))),
        _ => Err(unsupported("the scale of a numeric must be between 0 and its precision")),
    }
}

fn binary_operator(left: &mut Expr, op: &BinaryOperator, right: &mut Expr) -> Option<Expr> {
    use BinaryOperator as Op;
    let negated =
        matches!(op, Op::PGRegexNotMatch | Op::PGRegexNotIMatch | Op::PGNotLikeMatch | Op::PGNotILikeMatch);
    Some(match op {
        // The parser has this name for `^`.
        Op::BitwiseXor => call("power", [take(left), take(right)]),
        Op::PGStartsWith => call("starts_with", [take(left), take(right)]),
        Op::PGRegexMatch | Op::PGRegexNotMatch => regex_search(take(left), take(right), string(""), negated),
        Op::PGRegexIMatch | Op::PGRegexNotIMatch => {
            regex_search(take(left), take(right), string("i"), negated)
        }
        Op::PGLikeMatch | Op::PGNotLikeMatch => Expr::Like {
            negated,
            any: false,
            expr: take(left).into(),
            pattern: take(right).into(),
            escape_char: None,
        },
        Op::PGILikeMatch | Op::PGNotILikeMatch => Expr::ILike {
            negated,
            any: false,
            expr: take(left).into(),
            pattern: take(right).into(),
            escape_char: None,
        },
        _ => return None,
    })
}

fn regex_search(text: Expr, pattern: Expr, flags: Expr, negated: bool) -> Expr {
    let search = call_of("regexp_like", [text, call("regex_syntax", [pattern, flags])]);
    if negated { Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(search) } } else { search }
}

/// Returns whether `planner` translates the scalar function of this name.
pub(super) fn is_scalar_function(name: &str) -> bool {
    ["concat", "concat_ws", "format", "if", "regexp_like", "regexp_split_to_table"].contains(&name)
        || overloads().any(|function| function.name == name)
}

fn rewrite_call(function: &mut Function) -> Result<Option<Expr>> {
    let written = function_name(function);
    let name =
        SYNONYMS.iter().find(|(synonym, _)| *synonym == written).map_or(written.as_str(), |(_, name)| name);
    if name != written {
        function.name = Ident::new(name).into();
    }

    if !is_scalar_function(name) {
        check_offset(name, function)?;
        hide_constant_keys(function);
        return Ok(rewrite_aggregate(name, function));
    }

    if has_aggregate_clauses(function) {
        return Err(sql_error(
            "42809",
            format!("{written} is not an aggregate, and takes no DISTINCT, ORDER BY, FILTER or OVER"),
        ));
    }
    let Some(arguments) = positional_arguments(function) else {
        return Err(sql_error("42883", format!("function {written} takes its arguments by position")));
    };

    let owned = arguments.iter().copied().cloned();
    Ok(Some(match (name, arguments.as_slice()) {
        ("if", [_, _, _]) => call("typed", [fill_template("CASE WHEN $1 THEN $2 ELSE $3 END", &arguments)?]),
        ("regexp_like", &[text, pattern]) => regex_search(text.clone(), pattern.clone(), string(""), false),
        ("regexp_like", &[text, pattern, flags]) => {
            regex_search(text.clone(), pattern.clone(), flags.clone(), false)
        }
        _ if let Some((_, list)) = SET_FUNCTIONS.iter().find(|(set, _)| *set == name) => {
            call_of("unnest", [call(list, owned)])
        }
        _ => call(name, owned),
    }))
}

/// `DataFusion` would take an offset of NULL for 0.
fn check_offset(name: &str, function: &Function) -> Result<()> {
    match (name, positional_arguments(function).as_deref()) {
        ("lag" | "lead", Some([_, Expr::Value(offset), ..])) if offset.value == Value::Null => {
            Err(unsupported(format!("the offset of {name} cannot be NULL")))
        }
        _ => Ok(()),
    }
}

/// In an aggregate, `ORDER BY 1` sorts by a constant. `DataFusion` would sort by the first column of the table.
fn hide_constant_keys(function: &mut Function) {
    let FunctionArguments::List(list) = &mut function.args else { return };
    for clause in &mut list.clauses {
        let FunctionArgumentClause::OrderBy(keys) = clause else { continue };
        for key in keys.iter_mut().filter(|key| is_number(&key.expr)) {
            key.expr = call("typed", [take(&mut key.expr)]);
        }
    }
}

/// Prepares an aggregate or a window function, in place or by returning its replacement.
fn rewrite_aggregate(name: &str, function: &mut Function) -> Option<Expr> {
    let renamed =
        |function: &Function, name: &str| Function { name: Ident::new(name).into(), ..function.clone() };
    match name {
        "avg" | "stddev_pop" | "stddev_samp" | "var_pop" | "var_samp"
            if name == "avg" || !is_distinct(function) =>
        {
            let mut squares = renamed(function, "sum");
            let [value] = arguments_of(&mut squares).try_into().ok()?;
            *value = call("square", [take(value)]);
            let parts = [function.clone(), renamed(function, "count"), renamed(function, "sum"), squares];
            return Some(call(name, parts.map(Expr::Function)));
        }
        "stddev_pop" | "var_pop" => {
            return Some(call(
                "of_population",
                [function.clone(), renamed(function, "sum")].map(Expr::Function),
            ));
        }
        "ntile" => return Some(call_of(CAST, [Expr::Function(function.clone()), string("int4")])),
        "lag" | "lead" => {
            let [value, _, default] = arguments_of(function).try_into().ok()?;
            let pair = [take(value), take(default)];
            *value = call("with_common_type", pair.clone());
            *default = call("with_common_type", pair.into_iter().rev());
        }
        "percentile_cont" => {
            for key in &mut function.within_group {
                key.expr = call("float_if_number", [take(&mut key.expr)]);
            }
        }
        _ => {}
    }
    None
}

fn arguments_of(function: &mut Function) -> Vec<&mut Expr> {
    let FunctionArguments::List(list) = &mut function.args else { return Vec::new() };
    let positional = list.args.iter_mut().filter_map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    });
    positional.collect()
}
