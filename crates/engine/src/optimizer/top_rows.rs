//! Sorts only the first rows of each window partition if a filter wants no others, as in
//! `QUALIFY row_number() OVER (PARTITION BY key ORDER BY time DESC) = 1`.
//!
//! The sort, the window and the filter stay in the plan. So the operator below them may let any row pass, and needs
//! no spill files. `DataFusion`'s `PartitionedTopKExec` replaces the sort, and fails if the keys do not fit in memory.

use std::sync::Arc;

use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::Schema;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Column, Literal, lit};
use datafusion::physical_expr::window::{AggregateWindowExpr, PlainAggregateWindowExpr};
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr, split_conjunction};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{ExecutionPlan, WindowExpr};
use engine_rows::{RankKind, Ranking, RowLimit, TopRows, have_same_stable_keys};

use crate::optimizer::operator::OperatorExec;

type Plan = Arc<dyn ExecutionPlan>;

/// It must follow `DataFusion`'s rules, and precede the one that replaces its window operators.
#[derive(Debug)]
pub(super) struct SortOnlyTopRows;

impl PhysicalOptimizerRule for SortOnlyTopRows {
    fn name(&self) -> &'static str {
        "sort_only_top_rows"
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        let rewritten = plan.transform_up(|node| {
            let Some(filter) = node.downcast_ref::<FilterExec>() else { return Ok(Transformed::no(node)) };
            let conditions = split_conjunction(filter.predicate()).into_iter().filter_map(Comparison::of);
            match find_ranking(filter.input(), &conditions.collect::<Vec<_>>()) {
                Some(ranking) => with_top_rows(node, &ranking),
                None => Ok(Transformed::no(node)),
            }
        })?;
        Ok(rewritten.data)
    }
}

/// A condition that each row of the result meets.
struct Comparison {
    left: Arc<dyn PhysicalExpr>,
    operator: Operator,
    right: Arc<dyn PhysicalExpr>,
}

impl Comparison {
    fn of(condition: &Arc<dyn PhysicalExpr>) -> Option<Comparison> {
        let binary = condition.downcast_ref::<BinaryExpr>()?;
        Some(Comparison {
            left: Arc::clone(binary.left()),
            operator: *binary.op(),
            right: Arc::clone(binary.right()),
        })
    }

    /// Returns the same condition over the input of a projection, if it compares only columns and literals.
    fn below(&self, projection: &ProjectionExec) -> Option<Comparison> {
        let source = |operand: &Arc<dyn PhysicalExpr>| match operand.downcast_ref::<Column>() {
            Some(column) => projection.expr().get(column.index()).map(|output| Arc::clone(&output.expr)),
            None => operand.is::<Literal>().then(|| Arc::clone(operand)),
        };
        Some(Comparison { left: source(&self.left)?, operator: self.operator, right: source(&self.right)? })
    }

    /// Returns the operator and the other operand, as if the column were on the left.
    fn with_column(&self, index: usize) -> Option<(Operator, &Arc<dyn PhysicalExpr>)> {
        let is_column = |operand: &Arc<dyn PhysicalExpr>| {
            operand.downcast_ref::<Column>().is_some_and(|column| column.index() == index)
        };
        if is_column(&self.left) {
            return Some((self.operator, &self.right));
        }
        is_column(&self.right).then_some((self.operator.swap()?, &self.left))
    }
}

/// Returns the rows to which the conditions limit the window below `plan`, if a sort feeds that window.
fn find_ranking(plan: &Plan, conditions: &[Comparison]) -> Option<Ranking> {
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        let below: Vec<_> = conditions.iter().filter_map(|condition| condition.below(projection)).collect();
        return find_ranking(projection.input(), &below);
    }
    if let Some(repartition) = plan.downcast_ref::<RepartitionExec>() {
        return find_ranking(repartition.input(), conditions);
    }

    let (functions, mut input) = match plan.downcast_ref::<BoundedWindowAggExec>() {
        Some(window) => (window.window_expr(), window.input()),
        None => plan.downcast_ref::<WindowAggExec>().map(|window| (window.window_expr(), window.input()))?,
    };
    if let Some(merge) =
        input.downcast_ref::<SortPreservingMergeExec>().filter(|merge| merge.fetch().is_none())
    {
        input = merge.input();
    }
    let sort = input.downcast_ref::<SortExec>().filter(|sort| sort.fetch().is_none())?;

    // A rank does not depend on later rows. Any other function must be the only one.
    let are_ranks = functions.iter().all(|function| RankKind::of(function.as_ref()).is_some());
    if !have_same_stable_keys(functions) || (!are_ranks && functions.len() > 1) {
        return None;
    }

    let schema = sort.schema();
    let mut ranking = functions.iter().zip(schema.fields().len()..).find_map(|(function, column)| {
        let mut bounds = conditions.iter().filter_map(|condition| condition.with_column(column));
        bounds.find_map(|(operator, bound)| match RankKind::of(function.as_ref()) {
            Some(kind) => top_ranks(function.as_ref(), kind, highest_rank(operator, bound)?, sort),
            None => extreme_rows(function.as_ref(), bound).filter(|_| operator == Operator::Eq),
        })
    })?;

    if ranking.partition_by.is_empty() {
        ranking.partition_by.push(lit(true));
    }
    if ranking.order_by.is_empty() {
        ranking.order_by.push(PhysicalSortExpr::new_default(lit(true)));
    }
    let has_simple_keys = keys(&ranking).all(|key| is_simple_key(key, &schema));
    has_simple_keys.then_some(ranking)
}

fn highest_rank(operator: Operator, bound: &Arc<dyn PhysicalExpr>) -> Option<usize> {
    let ScalarValue::UInt64(Some(bound)) = bound.downcast_ref::<Literal>()?.value() else { return None };
    let highest = match operator {
        Operator::Eq | Operator::LtEq => *bound,
        Operator::Lt => bound.checked_sub(1)?,
        _ => return None,
    };
    usize::try_from(highest).ok().filter(|highest| *highest > 0)
}

fn top_ranks(function: &dyn WindowExpr, kind: RankKind, rows: usize, sort: &SortExec) -> Option<Ranking> {
    let partition_by = function.partition_by().to_vec();
    let order_by = match kind {
        // The sort of a subquery can have further keys, which then decide between rows that tie in the window's order.
        RankKind::RowNumber => {
            sort.expr().iter().filter(|key| !partition_by.contains(&key.expr)).cloned().collect()
        }
        RankKind::DenseRank if rows > 1 => return None,
        RankKind::Rank | RankKind::DenseRank => function.order_by().to_vec(),
    };
    Some(Ranking { partition_by, order_by, limit: RowLimit { rows, with_ties: kind != RankKind::RowNumber } })
}

/// Returns the rows that `value = max(value) OVER (PARTITION BY …)` or the same with `min` can select.
fn extreme_rows(function: &dyn WindowExpr, value: &Arc<dyn PhysicalExpr>) -> Option<Ranking> {
    let aggregate = function.as_any().downcast_ref::<PlainAggregateWindowExpr>()?;
    let name = aggregate.get_aggregate_expr().fun().name();
    let frame = function.get_window_frame();
    let is_extreme = matches!(name, "min" | "max")
        && function.expressions() == [Arc::clone(value)]
        && aggregate.filter_expr().is_none()
        && frame.start_bound.is_unbounded()
        && frame.end_bound.is_unbounded();
    let options = SortOptions { descending: name == "max", nulls_first: false };
    is_extreme.then(|| Ranking {
        partition_by: function.partition_by().to_vec(),
        order_by: vec![PhysicalSortExpr::new(Arc::clone(value), options)],
        limit: RowLimit { rows: 1, with_ties: true },
    })
}

fn keys(ranking: &Ranking) -> impl Iterator<Item = &Arc<dyn PhysicalExpr>> {
    ranking.partition_by.iter().chain(ranking.order_by.iter().map(|key| &key.expr))
}

/// Sorts, groups and `max` disagree about NULL and -0.0 inside a struct or a list.
fn is_simple_key(key: &Arc<dyn PhysicalExpr>, schema: &Schema) -> bool {
    !is_volatile(key) && key.data_type(schema).is_ok_and(|data_type| !data_type.is_nested())
}

/// Inserts the operator below the topmost sort of `plan`.
fn with_top_rows(plan: Plan, ranking: &Ranking) -> Result<Transformed<Plan>> {
    if !plan.is::<SortExec>() {
        return plan.map_children(|input| with_top_rows(input, ranking));
    }
    plan.map_children(|input| {
        let ranking = ranking.clone();
        let schema = input.schema();
        let RowLimit { rows, with_ties } = ranking.limit;
        let node: Plan = Arc::new(OperatorExec {
            name: "TopRowsExec",
            details: format!("rows={rows}, with_ties={with_ties}"),
            properties: Arc::clone(input.properties()),
            input,
            expressions: keys(&ranking).cloned().collect(),
            new_operator: Arc::new(move |context| {
                Box::new(TopRows::new(ranking.clone(), Arc::clone(&schema), context))
            }),
        });
        Ok(Transformed::yes(node))
    })
}
