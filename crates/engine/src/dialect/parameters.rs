//! Binds query parameters. Their values become literals in the syntax tree, so SQL injection is impossible.

use std::collections::{BTreeMap, HashSet};

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{Array, Expr, Statement, Value};
use engine_rows::postgres::PgType;
use query_wire::{QueryError, QueryErrorKind};
use serde_json::value::RawValue;

use crate::dialect::parser::parse_expr;
use crate::dialect::postgres::parameters::{Parameter, bind_types, bind_values};
use crate::dialect::walk::rewrite_exprs;
use crate::error::{invalid_query, unknown_name};

/// The parameters of a statement. Those of the `PostgreSQL` port are in order, starting with `$1`.
pub(crate) enum Parameters<'a> {
    /// Those of an HTTP request: a JSON array or object.
    Json(Option<&'a RawValue>),
    /// Those of a statement that is executed.
    Values(Vec<Parameter>),
    /// Those of a statement that is only described. `None` is a type that is yet to be inferred.
    Types(Vec<Option<PgType>>),
}

pub(super) fn bind(statement: &mut Statement, parameters: &Parameters<'_>) -> Result<()> {
    match parameters {
        Parameters::Json(json) => bind_json(statement, *json),
        Parameters::Values(values) => bind_values(statement, values),
        Parameters::Types(types) => bind_types(statement, types),
    }
}

fn bind_json(statement: &mut Statement, parameters: Option<&RawValue>) -> Result<()> {
    let parameters = parse_parameters(parameters.map_or("{}", RawValue::get))
        .map_err(|error| invalid_query(format!("the parameters cannot be read: {error}")))?;
    let mut used = HashSet::new();
    rewrite_exprs(statement, |expr| {
        let Expr::Value(value) = expr else { return Ok(()) };
        let Value::Placeholder(placeholder) = value.value.clone() else { return Ok(()) };
        let Some((name, json)) = parameters.get_key_value(placeholder.trim_start_matches(['$', ':', '?']))
        else {
            let error =
                QueryError::new(QueryErrorKind::Query, format!("the parameter {placeholder} has no value"));
            return Err(unknown_name(error, &placeholder, std::iter::empty()));
        };
        used.insert(name);
        *expr = to_literal(json)?;
        Ok(())
    })?;
    if let Some(name) = parameters.keys().find(|name| !used.contains(name)) {
        return Err(invalid_query(format!("the query has no parameter ${name}")));
    }
    Ok(())
}

/// Parses the parameters, which are a JSON object or array. Array elements are named by their 1-based position.
fn parse_parameters(json: &str) -> serde_json::Result<BTreeMap<String, &RawValue>> {
    if !json.starts_with('[') {
        return serde_json::from_str(json);
    }
    let values: Vec<&RawValue> = serde_json::from_str(json)?;
    Ok((1_u32..).map(|number| number.to_string()).zip(values).collect())
}

fn to_literal(json: &RawValue) -> Result<Expr> {
    let json = json.get();
    let invalid = |error: serde_json::Error| invalid_query(format!("a parameter cannot be read: {error}"));
    match json.as_bytes().first() {
        Some(b'"') => {
            Ok(Expr::value(Value::SingleQuotedString(serde_json::from_str(json).map_err(invalid)?)))
        }
        Some(b'[') => {
            let items: Vec<&RawValue> = serde_json::from_str(json).map_err(invalid)?;
            Ok(Expr::Array(Array {
                elem: items.into_iter().map(to_literal).collect::<Result<_>>()?,
                named: false,
            }))
        }
        Some(b'{') => Err(invalid_query(
            "a parameter must be a string, a number, true, false, null or an array, not an object",
        )),
        // Numbers, `true`, `false` and `null` have the same syntax in JSON and SQL.
        _ => parse_expr(json),
    }
}
