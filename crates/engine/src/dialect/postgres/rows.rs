//! Comparisons of rows, as in `(a, b) < (1, 2)`. They go field by field, so a NULL field does not equal another.

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, UnaryOperator, Value};
use engine_rows::postgres::sql_error;

use crate::dialect::volatility::{is_volatile, volatile_operand_error};

/// Returns the replacement for a comparison of rows, and `None` for any other expression.
pub(super) fn compare_rows(expr: &Expr) -> Result<Option<Expr>> {
    use BinaryOperator::{And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
    let replacement = match expr {
        Expr::BinaryOp { left, op: op @ (Eq | NotEq | Lt | LtEq | Gt | GtEq), right }
            if let (Expr::Tuple(left), Expr::Tuple(right)) = (&**left, &**right) =>
        {
            compare(left, op, right)?
        }
        Expr::InList { expr: row, list, negated } if let Expr::Tuple(fields) = &**row => {
            let equalities = list.iter().map(|candidate| match candidate {
                Expr::Tuple(others) => compare(fields, &Eq, others),
                _ => Err(sql_error("42883", "a row can be compared only with a row")),
            });
            let is_any = combined(&equalities.collect::<Result<Vec<_>>>()?, &Or);
            if *negated { Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(is_any) } } else { is_any }
        }
        Expr::IsNull(row) | Expr::IsNotNull(row) if let Expr::Tuple(fields) = &**row => {
            let test = if matches!(expr, Expr::IsNull(_)) { Expr::IsNull } else { Expr::IsNotNull };
            combined(&fields.iter().map(|field| test(Box::new(field.clone()))).collect::<Vec<_>>(), &And)
        }
        _ => return Ok(None),
    };
    if is_volatile(expr) {
        Err(volatile_operand_error("a comparison of rows"))
    } else {
        Ok(Some(replacement))
    }
}

fn binary(left: Expr, op: &BinaryOperator, right: Expr) -> Expr {
    Expr::BinaryOp { left: Box::new(left), op: op.clone(), right: Box::new(right) }
}

/// Builds a balanced tree, because the depth of an expression is limited.
fn combined(conditions: &[Expr], op: &BinaryOperator) -> Expr {
    match conditions {
        [] => Expr::value(Value::Boolean(*op == BinaryOperator::And)),
        [condition] => condition.clone(),
        _ => {
            let (left, right) = conditions.split_at(conditions.len() / 2);
            binary(combined(left, op), op, combined(right, op))
        }
    }
}

fn compare(left: &[Expr], op: &BinaryOperator, right: &[Expr]) -> Result<Expr> {
    use BinaryOperator::{And, Eq, Gt, GtEq, Lt, NotEq, Or};
    if left.len() != right.len() {
        return Err(sql_error("42601", "unequal number of entries in row expressions"));
    }
    let all = |op| -> Vec<Expr> {
        left.iter().zip(right).map(|(left, right)| binary(left.clone(), op, right.clone())).collect()
    };
    if let Eq | NotEq = op {
        return Ok(combined(&all(op), if *op == Eq { &And } else { &Or }));
    }
    // The first pair that differs decides, and the last one decides if none before it does.
    let last = all(op).pop().unwrap_or_else(|| Expr::value(Value::Null));
    let earlier =
        all(if matches!(op, Gt | GtEq) { &Gt } else { &Lt }).into_iter().zip(all(&Eq)).rev().skip(1);
    Ok(earlier.fold(last, |rest, (decides, ties)| binary(decides, &Or, binary(ties, &And, rest))))
}
