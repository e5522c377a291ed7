//! `BoundsFilter`: rules out files, row groups or pages by their min/max bounds.
//!
//! `DataFusion` prunes only by top-level columns. Here each field of a struct, and each monotonic function of a timestamp,
//! first becomes a column of its own.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch};
use datafusion::arrow::datatypes::{DataType, Field, Schema, TimestampMicrosecondType};
use datafusion::common::pruning::PruningStatistics;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{self, ScalarValue};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, Column, InListExpr, Literal, is_null};
use datafusion::physical_optimizer::pruning::{MAX_IN_LIST_SIZE, PruningPredicate, PruningPredicateBuilder};
use engine_rows::is_string;

use crate::table::leaves::Leaf;
use crate::table::monotonic::Monotonic;

type Expr = Arc<dyn PhysicalExpr>;

/// The statistics of one leaf, with a value for each file, row group or page. NULL means unknown.
pub(crate) struct Bounds {
    pub(crate) least: ArrayRef,
    pub(crate) greatest: ArrayRef,
    pub(crate) nulls: Option<ArrayRef>,
}

#[derive(Debug)]
pub(crate) struct BoundsFilter {
    predicate: PruningPredicate,
    /// The predicate's columns, which are named by their position.
    operands: Vec<Operand>,
}

#[derive(Debug)]
struct Operand {
    original: Expr,
    leaf: Leaf,
    /// The original as a function of a batch that has only the leaf, unless it is the leaf itself.
    function: Option<(Expr, Monotonic)>,
}

impl BoundsFilter {
    /// Returns `None` if bounds can never rule out the condition.
    pub(crate) fn new(condition: &Expr, schema: &Schema) -> Option<BoundsFilter> {
        let mut operands: Vec<Operand> = Vec::new();
        let mut fields = Vec::new();
        let flat = Arc::clone(condition).transform_down(|node| {
            let Some(operand) = Operand::of(&node, schema) else { return Ok(Transformed::no(node)) };
            let index = operands.iter().position(|known| known.original.eq(&node)).unwrap_or(operands.len());
            if index == operands.len() {
                fields.push(Field::new(index.to_string(), node.data_type(schema)?, true));
                operands.push(operand);
            }
            let column: Expr = Arc::new(Column::new(&index.to_string(), index));
            Ok(Transformed::new(column, true, TreeNodeRecursion::Jump))
        });
        let flat = flat.ok()?.data;
        let mut builder = PruningPredicateBuilder::new().with_file_schema(Arc::new(Schema::new(fields)));
        if !flat.exists(|node| Ok(is_costly_list(node))).ok()? {
            builder = builder.with_max_in_list_size(usize::MAX);
        }
        let predicate = builder.try_build(flat).ok().filter(|predicate| !predicate.always_true())?;
        Some(BoundsFilter { predicate, operands })
    }

    /// Returns the filter for the rows in which a comparison of a time with a constant is not true.
    pub(crate) fn of_failure(condition: &Expr, schema: &Schema) -> Option<BoundsFilter> {
        let comparison = condition.downcast_ref::<BinaryExpr>()?;
        let is_range =
            matches!(comparison.op(), Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq);
        let is_ordered = matches!(
            Leaf::of(comparison.left(), schema)?.data_type,
            DataType::Date32 | DataType::Timestamp(..)
        );
        if !is_range || !is_ordered || comparison.right().downcast_ref::<Literal>()?.value().is_null() {
            return None;
        }
        let [value, constant] = [comparison.left(), comparison.right()].map(Arc::clone);
        let is_false = Arc::new(BinaryExpr::new(Arc::clone(&value), comparison.op().negate()?, constant));
        BoundsFilter::new(
            &(Arc::new(BinaryExpr::new(is_false, Operator::Or, is_null(value).ok()?)) as Expr),
            schema,
        )
    }

    /// Returns the leaf on which the condition depends, if there is only one.
    pub(crate) fn only_leaf(&self) -> Option<&Leaf> {
        let leaf = &self.operands.first()?.leaf;
        self.operands.iter().all(|operand| operand.leaf == *leaf).then_some(leaf)
    }

    /// Returns which of some files, row groups or pages may have a match. `rows` has the number of rows in each.
    pub(crate) fn may_match(&self, rows: ArrayRef, bounds_of: &dyn Fn(&Leaf) -> Option<Bounds>) -> Vec<bool> {
        let count = rows.len();
        let bounds = self.operands.iter().map(|operand| operand.bounds(bounds_of(&operand.leaf)?)).collect();
        self.predicate.prune(&Statistics { rows, bounds }).unwrap_or_else(|_| vec![true; count])
    }
}

impl Operand {
    fn of(expr: &Expr, schema: &Schema) -> Option<Operand> {
        let original = Arc::clone(expr);
        if let Some(leaf) = Leaf::of(expr, schema) {
            return Some(Operand { original, leaf, function: None });
        }
        let monotonic = Monotonic::of(expr, schema)?;
        let function = Arc::clone(expr).transform_down(|node| {
            Ok(match Leaf::of(&node, schema) {
                Some(_) => {
                    Transformed::new(Arc::new(Column::new("leaf", 0)) as Expr, true, TreeNodeRecursion::Jump)
                }
                None => Transformed::no(node),
            })
        });
        Some(Operand {
            original,
            leaf: monotonic.leaf.clone(),
            function: Some((function.ok()?.data, monotonic)),
        })
    }

    /// Returns `None` if the function fails for a bound.
    fn bounds(&self, of_leaf: Bounds) -> Option<Bounds> {
        let Some((function, monotonic)) = &self.function else { return Some(of_leaf) };
        let apply = |times: &ArrayRef, margin_us: i64| {
            let widened = times.as_primitive_opt::<TimestampMicrosecondType>()?;
            let widened =
                widened.unary_opt::<_, TimestampMicrosecondType>(|time| time.checked_add(margin_us));
            let widened: ArrayRef = Arc::new(widened.with_data_type(times.data_type().clone()));
            let batch = RecordBatch::try_from_iter_with_nullable([("leaf", widened, true)]).ok()?;
            function.evaluate(&batch).ok()?.into_array(times.len()).ok()
        };
        let at_start = apply(&of_leaf.least, -monotonic.margin_us)?;
        let at_end = apply(&of_leaf.greatest, monotonic.margin_us)?;
        let (least, greatest) = if monotonic.is_decreasing { (at_end, at_start) } else { (at_start, at_end) };
        // A function may return NULL for a time that is out of its range, so the number of NULLs is unknown.
        Some(Bounds { least, greatest, nulls: None })
    }
}

/// Returns whether pruning by an `IN` list would need one comparison for each of its many values. `DataFusion` has a
/// compact form only for a column among constants of some types.
fn is_costly_list(expr: &Expr) -> bool {
    let Some(list) = expr.downcast_ref::<InListExpr>() else { return false };
    let is_compact = |value: &Expr| {
        let data_type = value.downcast_ref::<Literal>().map(|literal| literal.value().data_type());
        data_type.is_some_and(|it| it.is_integer() || is_string(&it) || matches!(it, DataType::Timestamp(..)))
    };
    list.len() > MAX_IN_LIST_SIZE && !(list.expr().is::<Column>() && list.list().iter().all(is_compact))
}

struct Statistics {
    rows: ArrayRef,
    bounds: Vec<Option<Bounds>>,
}

impl Statistics {
    fn of(&self, column: &common::Column) -> Option<&Bounds> {
        self.bounds.get(column.name.parse::<usize>().ok()?)?.as_ref()
    }
}

impl PruningStatistics for Statistics {
    fn min_values(&self, column: &common::Column) -> Option<ArrayRef> {
        Some(Arc::clone(&self.of(column)?.least))
    }

    fn max_values(&self, column: &common::Column) -> Option<ArrayRef> {
        Some(Arc::clone(&self.of(column)?.greatest))
    }

    fn num_containers(&self) -> usize {
        self.rows.len()
    }

    fn null_counts(&self, column: &common::Column) -> Option<ArrayRef> {
        self.of(column)?.nulls.clone()
    }

    fn row_counts(&self) -> Option<ArrayRef> {
        Some(Arc::clone(&self.rows))
    }

    fn contained(&self, _: &common::Column, _: &HashSet<ScalarValue>) -> Option<BooleanArray> {
        None
    }
}
