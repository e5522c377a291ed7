//! `VectorExpr`: evaluates an expression, or its parts that have one column, on the entries of dictionaries.
//!
//! That also evaluates entries that are in no row, and parts that a `CASE` would skip. So an error there is ignored, and
//! the expression is evaluated again for just its rows.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, BooleanArray, RecordBatch, RecordBatchOptions, new_empty_array,
};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::common::internal_datafusion_err;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::physical_expr::expressions::{CaseExpr, Column};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;

use crate::vectors::substrings::with_substring_searches;
use crate::vectors::{Vector, VectorBatch};

type Expr = Arc<dyn PhysicalExpr>;

/// A dictionary is evaluated as a whole if it has at most this many entries for each row, whose values need no copy then.
const ENTRIES_PER_ROW_MAX: usize = 2;

/// An expression over vectors. It remembers its results for the last dictionary, so each thread needs a clone.
#[derive(Clone, Debug)]
pub struct VectorExpr {
    /// The positions of the columns that it reads.
    inputs: Vec<usize>,
    /// Refers to the inputs, in their order.
    function: Function,
    data_type: DataType,
    strategy: Strategy,
}

#[derive(Clone, Debug)]
enum Strategy {
    Column,
    /// It has one input. The last dictionary comes with its results, unless those have failed.
    ByEntry(Option<(ArrayRef, Option<ArrayRef>)>),
    /// The function combines parts that each have one input.
    ByParts(Vec<VectorExpr>, Function),
    ByRow,
}

#[derive(Clone, Debug)]
struct Function {
    body: Expr,
    schema: SchemaRef,
}

impl Function {
    fn call(&self, arguments: Vec<ArrayRef>, rows: usize) -> Result<ArrayRef> {
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let batch = RecordBatch::try_new_with_options(Arc::clone(&self.schema), arguments, &options)?;
        self.body.evaluate(&batch)?.into_array_of_size(rows)
    }
}

impl VectorExpr {
    /// Takes an expression over the columns of `schema`.
    pub fn new(expr: &Expr, schema: &Schema) -> Result<VectorExpr> {
        let inputs = inputs_of(expr);
        let renumbered = Arc::clone(expr).transform_up(|node| {
            let Some(column) = node.downcast_ref::<Column>() else { return Ok(Transformed::no(node)) };
            let position = inputs.partition_point(|input| *input < column.index());
            Ok(Transformed::yes(Arc::new(Column::new(column.name(), position)) as Expr))
        })?;
        let fields = inputs.iter().map(|input| schema.field(*input).clone().with_nullable(true));
        let own_schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let body = with_substring_searches(renumbered.data, &own_schema)?;

        let strategy = match inputs.len() {
            _ if expr.is::<Column>() => Strategy::Column,
            _ if is_volatile(expr) || may_exhaust_memory(expr, schema)? => Strategy::ByRow,
            1 => Strategy::ByEntry(None),
            2.. => by_parts(expr, schema)?,
            0 => Strategy::ByRow,
        };
        let function = Function { body, schema: own_schema };
        Ok(VectorExpr { inputs, function, data_type: expr.data_type(schema)?, strategy })
    }

    /// Returns the positions of the columns that it reads. A batch may have anything in the others.
    pub fn inputs(&self) -> &[usize] {
        &self.inputs
    }

    /// Returns a value for each row.
    pub fn evaluate(&mut self, batch: &VectorBatch) -> Result<Vector> {
        // A constant can fail even without a row.
        if batch.rows == 0 {
            return Ok(Vector::Flat(new_empty_array(&self.data_type)));
        }

        let column = |input: &usize| {
            batch.columns.get(*input).ok_or_else(|| internal_datafusion_err!("a batch has no column {input}"))
        };
        let arguments: Vec<&Vector> = self.inputs.iter().map(column).collect::<Result<_>>()?;
        match (&mut self.strategy, &arguments[..]) {
            (Strategy::Column, [values]) => return Ok((*values).clone()),
            (Strategy::ByEntry(_), [Vector::Encoded { entries, ids }]) => {
                if let Some(entries) = self.evaluate_entries(entries, batch.related_rows) {
                    return Ok(Vector::Encoded { entries, ids: ids.clone() });
                }
            }
            (Strategy::ByParts(parts, function), _)
                if arguments.iter().any(|it| matches!(it, Vector::Encoded { .. })) =>
            {
                let values = parts.iter_mut().map(|part| part.evaluate(batch)?.flatten());
                match values.collect::<Result<_>>().and_then(|values| function.call(values, batch.rows)) {
                    Ok(results) => return Ok(Vector::Flat(results)),
                    Err(_) => self.strategy = Strategy::ByRow,
                }
            }
            _ => {}
        }

        let arguments = arguments.into_iter().map(Vector::flatten).collect::<Result<_>>()?;
        self.function.call(arguments, batch.rows).map(Vector::Flat)
    }

    /// Returns the result for each entry of its only input, if that pays for so many rows and does not fail.
    pub(crate) fn evaluate_entries(&mut self, entries: &ArrayRef, rows: usize) -> Option<ArrayRef> {
        match &mut self.strategy {
            Strategy::Column => Some(Arc::clone(entries)),
            Strategy::ByEntry(Some((known, results))) if Arc::ptr_eq(known, entries) => results.clone(),
            Strategy::ByEntry(last) if entries.len() <= ENTRIES_PER_ROW_MAX * rows => {
                let results = self.function.call(vec![Arc::clone(entries)], entries.len()).ok();
                *last = Some((Arc::clone(entries), results.clone()));
                results
            }
            _ => None,
        }
    }

    /// Returns whether it has one input, and the same result for equal values of that.
    pub(crate) fn is_of_one_value(&self) -> bool {
        matches!(self.strategy, Strategy::Column | Strategy::ByEntry(_))
    }
}

fn inputs_of(expr: &Expr) -> Vec<usize> {
    let mut inputs: Vec<_> = collect_columns(expr).iter().map(Column::index).collect();
    inputs.sort_unstable();
    inputs.dedup();
    inputs
}

/// Returns whether a column may decide the size of a result, as in `repeat('x', n)` or `range(start, end, step)`. Running out
/// of memory is no error that could be ignored, so such an expression sees only its own rows.
fn may_exhaust_memory(expr: &Expr, schema: &Schema) -> Result<bool> {
    expr.exists(|node| {
        let Some(call) = node.downcast_ref::<ScalarFunctionExpr>() else { return Ok(false) };
        let result = call.return_type();
        if result.is_primitive() || *result == DataType::Boolean {
            return Ok(false);
        }
        for argument in call.args().iter().filter(|argument| !inputs_of(argument).is_empty()) {
            let given = argument.data_type(schema)?;
            if given.is_integer() || (given.is_temporal() && result.is_nested()) {
                return Ok(true);
            }
        }
        Ok(false)
    })
}

fn by_parts(expr: &Expr, schema: &Schema) -> Result<Strategy> {
    let mut parts = Vec::new();
    let body = extract_parts(Arc::clone(expr), false, &mut parts)?;
    if parts.iter().all(|part| part.is::<Column>()) {
        return Ok(Strategy::ByRow);
    }

    let field = |part: &Expr| Ok(Field::clone(&*part.return_field(schema)?).with_nullable(true));
    let fields = parts.iter().map(field).collect::<Result<Vec<_>>>()?;
    let parts = parts.iter().map(|part| VectorExpr::new(part, schema)).collect::<Result<_>>()?;
    Ok(Strategy::ByParts(parts, Function { body, schema: Arc::new(Schema::new(fields)) }))
}

/// Replaces the largest parts with one input by columns. In a branch of a `CASE`, which few rows may take, only the
/// inputs themselves are parts.
fn extract_parts(expr: Expr, is_in_branch: bool, parts: &mut Vec<Expr>) -> Result<Expr> {
    let inputs = inputs_of(&expr).len();
    if inputs == 0 {
        return Ok(expr);
    }
    if expr.is::<Column>() || (inputs == 1 && !is_in_branch) {
        let position = parts.iter().position(|known| known.eq(&expr)).unwrap_or_else(|| {
            parts.push(expr);
            parts.len() - 1
        });
        return Ok(Arc::new(Column::new("part", position)));
    }

    let conditions: Option<Vec<Expr>> = expr
        .downcast_ref::<CaseExpr>()
        .map(|case| case.when_then_expr().iter().map(|(condition, _)| Arc::clone(condition)).collect());
    let rewritten = expr.map_children(|child| {
        let is_branch = conditions.as_ref().is_some_and(|all| !all.iter().any(|it| Arc::ptr_eq(it, &child)));
        extract_parts(child, is_in_branch || is_branch, parts).map(Transformed::yes)
    })?;
    Ok(rewritten.data)
}

/// Returns which values are true.
pub(crate) fn true_values(values: &BooleanArray) -> BooleanBuffer {
    values.nulls().map_or_else(|| values.values().clone(), |nulls| values.values() & nulls.inner())
}
