//! The parameters `$n` of the `PostgreSQL` port. Each becomes `'text'::type` in the syntax tree, which folds to a
//! constant, and so can prune files.
//!
//! Types are inferred by planning the statement with its placeholders. Whatever would convert an untyped literal in
//! that place gives the placeholder a type or a cast, and that is the parameter's type.

use std::collections::HashMap;

use datafusion::arrow::datatypes::Field;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{self, LogicalPlan};
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, CastKind, DataType, ExactNumberInfo, Expr, LimitClause, Query, Statement, Value,
};
use engine_rows::postgres::PgType;
use query_wire::{QueryError, QueryErrorKind, STALE_STATEMENT};

use crate::catalog;
use crate::dialect::macros::positional_arguments;
use crate::dialect::postgres::types::{pg_type, spelling};
use crate::dialect::syntax::function_name;
use crate::dialect::walk::{Visitor, rewrite_exprs, walk};
use crate::dialect::{self, Parameters};
use crate::error::{unknown_name, unsupported};

/// The value of a parameter.
pub(crate) struct Parameter {
    /// `None` if it acts as an untyped literal.
    pub(crate) pg_type: Option<PgType>,
    /// The value in the text format, or `None` for NULL.
    pub(crate) text: Option<String>,
    /// Whether its type is not the client's choice, but was inferred when the statement was described.
    pub(crate) is_inferred: bool,
}

/// Returns the `n` of `$n`, if the protocol can have such a parameter.
pub(crate) fn parameter_number(placeholder: &str) -> Option<usize> {
    placeholder.strip_prefix('$')?.parse::<u16>().ok().filter(|number| *number > 0).map(usize::from)
}

pub(in crate::dialect) fn bind_values(statement: &mut Statement, parameters: &[Parameter]) -> Result<()> {
    bind(statement, parameters, |parameter| Some(literal(parameter.pg_type, parameter.text.as_deref())))
}

/// Binds a NULL of each type. A parameter without a type stays a placeholder.
pub(in crate::dialect) fn bind_types(statement: &mut Statement, types: &[Option<PgType>]) -> Result<()> {
    bind(statement, types, |pg_type| pg_type.is_some().then(|| literal(*pg_type, None)))
}

/// Fails if a change of a table has outdated an inferred type. Only integers and dates are checked, because that plans
/// the statement once more, and because for these types drivers silently drop the fraction or the time of a value.
pub(crate) async fn check_inferred_types(
    state: &SessionState,
    statement: &Statement,
    parameters: &[Parameter],
) -> Result<()> {
    let is_checked = |parameter: &Parameter| {
        let scalar = parameter.pg_type.map(|pg_type| pg_type.element().unwrap_or(pg_type));
        parameter.is_inferred && matches!(scalar, Some(PgType::Int8 | PgType::Date))
    };
    if !parameters.iter().any(is_checked) {
        return Ok(());
    }
    let mut types: Vec<_> = parameters.iter().map(|it| it.pg_type.filter(|_| !it.is_inferred)).collect();
    infer_parameter_types(state.clone(), statement.clone(), &mut types).await?;
    let has_changed = parameters.iter().zip(types).any(|(it, now)| is_checked(it) && it.pg_type != now);
    if has_changed { Err(unsupported(STALE_STATEMENT)) } else { Ok(()) }
}

/// Fills in the types that are `None`. A parameter is `text` if nothing demands another type, or if planning fails.
/// Planning with the final types then reports that error.
pub(crate) async fn infer_parameter_types(
    state: SessionState,
    mut statement: Statement,
    types: &mut [Option<PgType>],
) -> Result<()> {
    walk(&mut statement, &mut LimitTyper)?;
    rewrite_exprs(&mut statement, |expr| {
        if let Expr::Cast { expr: value, data_type, .. } = expr
            && let Some(placeholder) = as_placeholder(value)
        {
            propose(types, placeholder, pg_type(data_type));
        }
        if let Expr::Function(call) = expr {
            for (index, argument) in positional_arguments(call).into_iter().flatten().enumerate() {
                if let Some(placeholder) = as_placeholder(argument) {
                    propose(types, placeholder, catalog::parameter_type(&function_name(call), index));
                }
            }
        }
        Ok(())
    })?;
    let mut first_uses = statement.clone();
    if remove_later_sums(&mut first_uses, types)? {
        infer_by_planning(&state, first_uses, types).await?;
    }
    infer_by_planning(&state, statement, types).await?;
    for pg_type in types {
        pg_type.get_or_insert(PgType::Text);
    }
    Ok(())
}

/// Replaces by NULL each sum or difference with an untyped parameter that was used before, and returns whether there was
/// one. The first use decides, so in `time > $1 AND time < $1 + interval '1 day'`, `$1` is not an interval.
fn remove_later_sums(statement: &mut Statement, types: &[Option<PgType>]) -> Result<bool> {
    let untyped = |expr: &Expr| {
        parameter_number(as_placeholder(expr)?).filter(|number| types.get(number - 1) == Some(&None))
    };
    let mut uses = HashMap::<usize, usize>::new();
    let mut has_removed = false;
    rewrite_exprs(statement, |expr| {
        match &*expr {
            Expr::Value(_) if let Some(number) = untyped(expr) => *uses.entry(number).or_default() += 1,
            Expr::BinaryOp { left, op: BinaryOperator::Plus | BinaryOperator::Minus, right }
                if [left, right]
                    .into_iter()
                    .filter_map(|side| uses.get(&untyped(side)?))
                    .any(|count| *count > 1) =>
            {
                *expr = Expr::value(Value::Null);
                has_removed = true;
            }
            _ => {}
        }
        Ok(())
    })?;
    Ok(has_removed)
}

async fn infer_by_planning(
    state: &SessionState,
    statement: Statement,
    types: &mut [Option<PgType>],
) -> Result<()> {
    let partial = Parameters::Types(types.to_vec());
    if types.contains(&None)
        && let Ok(plan) = Box::pin(dialect::plan(state.clone(), statement, &partial)).await
    {
        collect_types(&plan, types)?;
        // The analyzer casts the arguments of functions, and the branches of `CASE` and `UNION`.
        if types.contains(&None)
            && let Ok(plan) = dialect::apply_analyzer_rules(plan, state)
        {
            collect_types(&plan, types)?;
        }
    }
    Ok(())
}

fn collect_types(plan: &LogicalPlan, types: &mut [Option<PgType>]) -> Result<()> {
    use logical_expr::Expr::{Cast, Placeholder, WindowFunction};
    let type_of = |field: &Field| (!field.data_type().is_null()).then(|| PgType::of(field));
    let mut collect = |expr: &logical_expr::Expr| {
        let (value, target) =
            if let Cast(cast) = expr { (&*cast.expr, Some(&*cast.field)) } else { (expr, None) };
        if let Placeholder(placeholder) = value {
            let own = placeholder.field.as_deref().and_then(type_of);
            propose(types, &placeholder.id, own.or(target.and_then(type_of)));
        }
        // These functions take an argument of any type as their position.
        if let WindowFunction(call) = expr
            && matches!(call.fun.name(), "lag" | "lead" | "nth_value")
            && let Some(Placeholder(position)) = call.params.args.get(1)
        {
            propose(types, &position.id, Some(PgType::Int4));
        }
        Ok(TreeNodeRecursion::Continue)
    };
    plan.apply_with_subqueries(|node| node.apply_expressions(|expr| expr.apply(&mut collect)))?;
    Ok(())
}

/// Gives a parameter a type, unless it has one.
fn propose(types: &mut [Option<PgType>], placeholder: &str, pg_type: Option<PgType>) {
    if let Some(slot @ None) = parameter_number(placeholder).and_then(|number| types.get_mut(number - 1)) {
        *slot = pg_type;
    }
}

/// Replaces each placeholder with what `to_expr` returns for its parameter, if anything.
fn bind<T>(statement: &mut Statement, parameters: &[T], to_expr: impl Fn(&T) -> Option<Expr>) -> Result<()> {
    if !parameters.is_empty() {
        walk(statement, &mut LimitTyper)?;
    }
    rewrite_exprs(statement, |expr| {
        let Some(placeholder) = as_placeholder(expr) else { return Ok(()) };
        let Some(parameter) = parameter_number(placeholder).and_then(|number| parameters.get(number - 1))
        else {
            let error =
                QueryError::new(QueryErrorKind::Query, format!("there is no parameter {placeholder}"));
            return Err(unknown_name(error.sql_state("42P02"), placeholder, std::iter::empty()));
        };
        if let Some(bound) = to_expr(parameter) {
            *expr = bound;
        }
        Ok(())
    })
}

/// Casts the placeholders of `LIMIT` and `OFFSET` to `bigint`.
struct LimitTyper;

impl Visitor for LimitTyper {
    fn enter_query(&mut self, query: &mut Query) -> Result<()> {
        if let Some(LimitClause::LimitOffset { limit, offset, .. }) = &mut query.limit_clause {
            for count in limit.iter_mut().chain(offset.as_mut().map(|offset| &mut offset.value)) {
                if as_placeholder(count).is_some() {
                    *count = cast(count.clone(), DataType::BigInt(None));
                }
            }
        }
        Ok(())
    }
}

fn as_placeholder(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Nested(inner) => as_placeholder(inner),
        Expr::Value(value) if let Value::Placeholder(placeholder) = &value.value => Some(placeholder),
        _ => None,
    }
}

/// Returns the constant for a value. A string needs no cast, and many functions take a format or a unit only as a literal.
fn literal(pg_type: Option<PgType>, text: Option<&str>) -> Expr {
    let value = Expr::value(text.map_or(Value::Null, |text| Value::SingleQuotedString(text.to_owned())));
    match (pg_type.map(constant_type), text) {
        (None, _) | (Some(PgType::Text), Some(_)) => value,
        (Some(PgType::Numeric), Some(text)) => cast(value, DataType::Numeric(exact_digits(text))),
        (Some(other), _) => cast(value, spelling(other)),
    }
}

fn cast(value: Expr, data_type: DataType) -> Expr {
    Expr::Cast { kind: CastKind::DoubleColon, expr: Box::new(value), data_type, format: None }
}

/// Returns the type of the constant. All kinds of strings, names and UUIDs are `text`.
fn constant_type(pg_type: PgType) -> PgType {
    match pg_type {
        PgType::Array(element) => constant_type(*element).array().unwrap_or(pg_type),
        PgType::Varchar | PgType::Bpchar | PgType::Name | PgType::Char | PgType::Uuid => PgType::Text,
        _ if pg_type.is_object_name() => PgType::Text,
        _ => pg_type,
    }
}

/// Returns the precision and scale that keep all digits of a plain decimal number, also the zeros at its end.
fn exact_digits(text: &str) -> ExactNumberInfo {
    let digits = text.trim_start_matches(['-', '+']);
    let (integer, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let is_plain = integer.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit());
    match (u64::try_from(integer.len() + fraction.len()), i64::try_from(fraction.len())) {
        (Ok(precision @ 1..=38), Ok(scale)) if is_plain => {
            ExactNumberInfo::PrecisionAndScale(precision, scale)
        }
        _ => ExactNumberInfo::None,
    }
}
