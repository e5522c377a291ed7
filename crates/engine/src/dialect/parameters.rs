//! Puts the values of parameters into a statement. They become literals of its tree, so none can change the query.

use std::collections::{BTreeMap, HashSet};

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{Array, Expr, Statement, Value};
use query_wire::{Cause, Fault};
use serde_json::value::RawValue;

use crate::dialect::grammar::expression;
use crate::dialect::walk::rewrite_exprs;
use crate::fault::{unknown, wrong};

pub(super) fn fill_in(statement: &mut Statement, parameters: Option<&RawValue>) -> Result<()> {
    let parameters = by_name(parameters.map_or("{}", RawValue::get))
        .map_err(|error| wrong(format!("the parameters cannot be read: {error}")))?;
    let mut used = HashSet::new();
    rewrite_exprs(statement, |expr| {
        let Expr::Value(value) = expr else { return Ok(()) };
        let Value::Placeholder(mark) = value.value.clone() else { return Ok(()) };
        let Some((name, json)) = parameters.get_key_value(mark.trim_start_matches(['$', ':', '?'])) else {
            let fault = Fault::new(Cause::Query, format!("the parameter {mark} has no value"));
            return Err(unknown(fault, &mark, std::iter::empty()));
        };
        used.insert(name);
        *expr = literal(json)?;
        Ok(())
    })?;
    let unused = parameters.keys().find(|name| !used.contains(name));
    unused.map_or(Ok(()), |name| Err(wrong(format!("the query has no parameter ${name}"))))
}

/// The elements of an array are named by their positions, from 1.
fn by_name(json: &str) -> serde_json::Result<BTreeMap<String, &RawValue>> {
    if !json.starts_with('[') {
        return serde_json::from_str(json);
    }
    let values: Vec<&RawValue> = serde_json::from_str(json)?;
    Ok((1_u32..).map(|number| number.to_string()).zip(values).collect())
}

fn literal(json: &RawValue) -> Result<Expr> {
    let (json, unread) =
        (json.get(), |error: serde_json::Error| wrong(format!("a parameter cannot be read: {error}")));
    match json.as_bytes().first() {
        Some(b'"') => Ok(Expr::value(Value::SingleQuotedString(serde_json::from_str(json).map_err(unread)?))),
        Some(b'[') => {
            let items: Vec<&RawValue> = serde_json::from_str(json).map_err(unread)?;
            Ok(Expr::Array(Array {
                elem: items.into_iter().map(literal).collect::<Result<_>>()?,
                named: false,
            }))
        }
        Some(b'{') => {
            Err(wrong("a parameter is a text, a number, true, false, null or an array, and not an object"))
        }
        // SQL writes numbers and the three words as JSON does.
        _ => expression(json),
    }
}
