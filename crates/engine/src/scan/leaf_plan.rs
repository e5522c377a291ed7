//! `LeafPlan`: the conditions and outputs of a scan as expressions over its leaves, so a field of a struct is a column too.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::Operator;
use datafusion::parquet::file::metadata::{ParquetMetaData, RowGroupMetaData};
use datafusion::physical_expr::expressions::{BinaryExpr, Column};
use datafusion::physical_expr::utils::{Guarantee, LiteralGuarantee};
use datafusion::physical_expr::{PhysicalExpr, split_conjunction};
use engine_rows::{VectorExpr, stored_type};

use crate::table::{BoundsFilter, Leaf};

type Expr = Arc<dyn PhysicalExpr>;

pub(super) struct LeafPlan {
    /// The leaves that have one value in each row.
    pub(super) leaves: Vec<Leaf>,
    /// Has a column for each of them.
    schema: Schema,
    /// The conditions that read only those.
    pub(super) conditions: Vec<Condition>,
    /// `None` if an output or a condition reads a list or a whole struct.
    pub(super) outputs: Option<Vec<VectorExpr>>,
    /// Some leaves, each with strings among which its value must be.
    pub(super) lookups: Vec<(usize, Vec<String>)>,
}

#[derive(Clone)]
pub(super) struct Condition {
    pub(super) expr: VectorExpr,
    /// The operator above applies a dynamic filter again, so a scan may ignore it.
    pub(super) is_dynamic: bool,
    /// For a comparison with a constant: rules out that it is false or NULL.
    pub(super) may_fail: Option<Arc<BoundsFilter>>,
}

impl LeafPlan {
    pub(super) fn new(
        fixed: &[Expr],
        dynamic: &[Expr],
        outputs: &[Expr],
        table: &Schema,
    ) -> Result<LeafPlan> {
        let mut leaves = Vec::new();
        for leaf in [fixed, dynamic, outputs].concat().iter().flat_map(|expr| Leaf::all_in(expr, table)) {
            if is_flat(&leaf, table) && !leaves.contains(&leaf) {
                leaves.push(leaf);
            }
        }
        let field =
            |(index, leaf): (usize, &Leaf)| Field::new(index.to_string(), leaf.data_type.clone(), true);
        let schema = Schema::new(leaves.iter().enumerate().map(field).collect::<Vec<_>>());
        let mut plan =
            LeafPlan { leaves, schema, conditions: Vec::new(), outputs: None, lookups: Vec::new() };

        for original in fixed {
            let Some(condition) = plan.over_leaves(original, table)? else { continue };
            plan.lookups.extend(LiteralGuarantee::analyze(&condition).iter().filter_map(lookup));
            plan.conditions.push(Condition {
                expr: VectorExpr::new(&condition, &plan.schema)?,
                is_dynamic: false,
                may_fail: BoundsFilter::of_failure(original, table).map(Arc::new),
            });
        }

        let outputs = outputs
            .iter()
            .map(|output| plan.over_leaves(output, table))
            .collect::<Result<Option<Vec<_>>>>()?;
        if let Some(outputs) = outputs.filter(|_| plan.conditions.len() == fixed.len()) {
            plan.outputs = Some(
                outputs.iter().map(|output| VectorExpr::new(output, &plan.schema)).collect::<Result<_>>()?,
            );
        }
        Ok(plan)
    }

    /// Returns the conditions of a snapshot of dynamic filters.
    pub(super) fn dynamic_conditions(&self, snapshot: &Expr, table: &Schema) -> Result<Vec<Condition>> {
        let mut conditions = Vec::new();
        for conjunct in split_conjunction(snapshot) {
            // The first key of a sort rules out most rows, and then the others need not be decoded.
            let leaves = Leaf::all_in(conjunct, table);
            let Some(first) = leaves.first() else { continue };
            let of_first = implied_condition(conjunct, first, table).filter(|_| leaves.len() > 1);

            for condition in of_first.iter().chain([conjunct]) {
                if let Some(condition) = self.over_leaves(condition, table)? {
                    let expr = VectorExpr::new(&condition, &self.schema)?;
                    conditions.push(Condition { expr, is_dynamic: true, may_fail: None });
                }
            }
        }
        Ok(conditions)
    }

    /// Returns `None` if the expression reads another leaf.
    fn over_leaves(&self, expr: &Expr, table: &Schema) -> Result<Option<Expr>> {
        let mut is_complete = true;
        let rewritten = Arc::clone(expr).transform_down(|node| {
            let Some(leaf) = Leaf::of(&node, table) else { return Ok(Transformed::no(node)) };
            let Some(index) = self.leaves.iter().position(|known| *known == leaf) else {
                is_complete = false;
                return Ok(Transformed::new(node, false, TreeNodeRecursion::Jump));
            };
            let column: Expr = Arc::new(Column::new(&index.to_string(), index));
            Ok(Transformed::new(column, true, TreeNodeRecursion::Jump))
        })?;
        Ok(is_complete.then_some(rewritten.data))
    }

    /// Returns a file's column for each leaf, unless the file lacks it. `None` if one of them needs another reader.
    pub(super) fn columns_in(&self, footer: &ParquetMetaData) -> Option<Vec<Option<usize>>> {
        let stored = footer.file_metadata().schema_descr().columns();
        let column_of = |leaf: &Leaf| {
            let overlaps = |path: &[String]| path.iter().zip(&leaf.path).all(|(one, other)| one == other);
            let Some((index, column)) = stored.iter().enumerate().find(|(_, it)| overlaps(it.path().parts()))
            else {
                return Some(None);
            };
            let is_readable = |group: &RowGroupMetaData| {
                stored_type(group.column(index))
                    .is_some_and(|stored| is_convertible(&stored, &leaf.data_type))
            };
            (column.path().parts() == leaf.path && footer.row_groups().iter().all(is_readable))
                .then_some(Some(index))
        };
        self.leaves.iter().map(column_of).collect()
    }
}

fn is_flat(leaf: &Leaf, table: &Schema) -> bool {
    let mut fields = table.fields();
    for name in leaf.path.iter().take(leaf.path.len() - 1) {
        let Some(DataType::Struct(inner)) = fields.find(name).map(|(_, field)| field.data_type()) else {
            return false;
        };
        fields = inner;
    }
    !leaf.data_type.is_nested()
}

fn is_convertible(stored: &DataType, wanted: &DataType) -> bool {
    use DataType::{Decimal128, Float64, Int64, Timestamp};
    stored == wanted
        || matches!(
            (stored, wanted),
            (Int64, Float64) | (Decimal128(..), Int64) | (Timestamp(..), Timestamp(..))
        )
}

fn lookup(guarantee: &LiteralGuarantee) -> Option<(usize, Vec<String>)> {
    let strings = guarantee.literals.iter().map(|value| Some(value.try_as_str()??.to_owned()));
    let lookup = (guarantee.column.name.parse().ok()?, strings.collect::<Option<_>>()?);
    (guarantee.guarantee == Guarantee::In).then_some(lookup)
}

/// Returns a condition on only `leaf` that is true wherever `condition` is.
fn implied_condition(condition: &Expr, leaf: &Leaf, table: &Schema) -> Option<Expr> {
    if Leaf::all_in(condition, table).iter().all(|other| other == leaf) {
        return Some(Arc::clone(condition));
    }
    let binary = condition.downcast_ref::<BinaryExpr>()?;
    let sides = || [binary.left(), binary.right()].map(|side| implied_condition(side, leaf, table));
    match (*binary.op(), matches!(binary.op(), Operator::And | Operator::Or).then(sides)?) {
        (operator, [Some(left), Some(right)]) => Some(Arc::new(BinaryExpr::new(left, operator, right))),
        (Operator::And, [left, right]) => left.or(right),
        _ => None,
    }
}
