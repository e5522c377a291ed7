//! Gives an `ORDER BY` to the aggregates that depend on the order of their input, because a parallel scan or a spill
//! would change that order.
//!
//! `first` and `last` get the order of a sorted subquery, or else of `_record`. Grouped `list` and `string_agg` get
//! only that of a sorted subquery, because they are slower with an `ORDER BY`. The sort keys reach the aggregate
//! as hidden columns.

use std::sync::Arc;

use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Aggregate, Expr, Join, JoinType, LogicalPlan, Projection, Sort, SortExpr};
use datafusion::optimizer::AnalyzerRule;

use crate::table::record_column;

const PICKING: [&str; 2] = ["first_value", "last_value"];
const COLLECTING: [&str; 2] = ["array_agg", "string_agg"];

#[derive(Debug)]
pub(crate) struct InputOrder;

impl AnalyzerRule for InputOrder {
    fn name(&self) -> &'static str {
        "input_order"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let mut rewriter = Rewriter { hidden_columns: 0 };
        let rewritten = plan.transform_up_with_subqueries(|node| {
            if let LogicalPlan::Aggregate(aggregate) = &node
                && aggregate.aggr_expr.iter().any(depends_on_input_order)
                && let Some(ordered) = rewriter.order_calls(aggregate)?
            {
                return Ok(Transformed::yes(LogicalPlan::Aggregate(ordered)));
            }
            Ok(Transformed::no(node))
        })?;
        Ok(rewritten.data)
    }
}

/// Returns whether the result of an aggregate call depends on the order in which its rows arrive.
pub(super) fn depends_on_input_order(call: &Expr) -> bool {
    has_call(call, |call| is_unordered(call, PICKING) || is_unordered(call, COLLECTING))
}

fn has_call(expr: &Expr, is_wanted: impl Fn(&AggregateFunction) -> bool) -> bool {
    expr.exists(|expr| Ok(matches!(expr, Expr::AggregateFunction(call) if is_wanted(call)))).unwrap_or(false)
}

fn is_unordered(call: &AggregateFunction, functions: [&str; 2]) -> bool {
    functions.contains(&call.func.name()) && call.params.order_by.is_empty() && !call.params.distinct
}

/// A plan with additional columns that order its rows.
struct Ordered {
    plan: LogicalPlan,
    keys: Vec<Key>,
    /// Whether the order comes from an `ORDER BY`.
    is_explicit: bool,
}

struct Key {
    /// The name of a hidden column. It is unique in the query, so it needs no qualifier.
    name: String,
    is_ascending: bool,
    nulls_first: bool,
}

impl Ordered {
    fn sort_exprs(&self) -> Result<Vec<SortExpr>> {
        let sort_expr = |key: &Key| {
            let column = Column::from(self.plan.schema().qualified_field_with_unqualified_name(&key.name)?);
            Ok(Expr::Column(column).sort(key.is_ascending, key.nulls_first))
        };
        self.keys.iter().map(sort_expr).collect()
    }
}

struct Rewriter {
    hidden_columns: usize,
}

impl Rewriter {
    fn order_calls(&mut self, aggregate: &Aggregate) -> Result<Option<Aggregate>> {
        let Some(input) = self.ordered(&aggregate.input)? else { return Ok(None) };

        // Without groups the rows arrive in order, unless they are sorted for another call. `first` and `last` need no sort.
        let requires_order = |call: &AggregateFunction| {
            !call.params.order_by.is_empty() && !PICKING.contains(&call.func.name())
        };
        let orders_lists = input.is_explicit
            && (!aggregate.group_expr.is_empty()
                || aggregate.aggr_expr.iter().any(|call| has_call(call, requires_order)));
        let needs_order = |call: &AggregateFunction| {
            is_unordered(call, PICKING) || (orders_lists && is_unordered(call, COLLECTING))
        };
        if !aggregate.aggr_expr.iter().any(|call| has_call(call, needs_order)) {
            return Ok(None);
        }

        let order = input.sort_exprs()?;
        let mut calls = Vec::new();
        for call in &aggregate.aggr_expr {
            let name = NamePreserver::new_for_projection().save(call);
            let rewritten = call.clone().transform_up(|mut expr| {
                if let Expr::AggregateFunction(call) = &mut expr
                    && needs_order(call)
                {
                    call.params.order_by.clone_from(&order);
                }
                Ok(Transformed::yes(expr))
            })?;
            calls.push(name.restore(rewritten.data));
        }
        Aggregate::try_new(Arc::new(input.plan), aggregate.group_expr.clone(), calls).map(Some)
    }

    /// Adds the sort keys to the output of `plan`. Returns `None` if its rows have no order.
    fn ordered(&mut self, plan: &LogicalPlan) -> Result<Option<Ordered>> {
        match plan {
            LogicalPlan::TableScan(scan) => record_column(scan)
                .map(|column| self.with_keys(plan, &[Expr::Column(column).sort(true, false)]))
                .transpose(),
            LogicalPlan::Sort(sort) => {
                let input = self.with_keys(&sort.input, &sort.expr)?;
                let expr = input.sort_exprs()?;
                let plan = LogicalPlan::Sort(Sort { expr, input: Arc::new(input.plan), fetch: sort.fetch });
                Ok(Some(Ordered { plan, keys: input.keys, is_explicit: true }))
            }
            LogicalPlan::Projection(projection) => {
                let Some(input) = self.ordered(&projection.input)? else { return Ok(None) };
                let mut columns = projection.expr.clone();
                columns.extend(input.sort_exprs()?.into_iter().map(|key| key.expr));
                let plan = LogicalPlan::Projection(Projection::try_new(columns, Arc::new(input.plan))?);
                Ok(Some(Ordered { plan, keys: input.keys, is_explicit: input.is_explicit }))
            }
            LogicalPlan::Filter(node) => self.passed_through(plan, &node.input),
            LogicalPlan::Limit(node) => self.passed_through(plan, &node.input),
            LogicalPlan::SubqueryAlias(node) => self.passed_through(plan, &node.input),
            LogicalPlan::Window(node) => self.passed_through(plan, &node.input),
            LogicalPlan::Join(join) => self.ordered_join(join),
            _ => Ok(None),
        }
    }

    /// Like `ordered`, for a node that outputs all columns of its only input.
    fn passed_through(&mut self, plan: &LogicalPlan, input: &LogicalPlan) -> Result<Option<Ordered>> {
        let Some(input) = self.ordered(input)? else { return Ok(None) };
        let plan = plan.clone().map_children(|_| Ok(Transformed::yes(input.plan.clone())))?.data;
        Ok(Some(Ordered { plan: plan.recompute_schema()?, ..input }))
    }

    /// Orders a join by its sides from left to right, but a sorted subquery comes before a table.
    fn ordered_join(&mut self, join: &Join) -> Result<Option<Ordered>> {
        if !matches!(join.join_type, JoinType::Inner | JoinType::Left | JoinType::Right | JoinType::Full) {
            return Ok(None);
        }
        let mut join = join.clone();
        let mut sides = Vec::new();
        for input in [&mut join.left, &mut join.right] {
            if let Some(side) = self.ordered(input)? {
                *input = Arc::new(side.plan.clone());
                sides.push(side);
            }
        }
        sides.sort_by_key(|side| !side.is_explicit);
        let Some(is_explicit) = sides.first().map(|side| side.is_explicit) else { return Ok(None) };
        let keys = sides.into_iter().flat_map(|side| side.keys).collect();
        Ok(Some(Ordered { plan: LogicalPlan::Join(join).recompute_schema()?, keys, is_explicit }))
    }

    fn with_keys(&mut self, plan: &LogicalPlan, order: &[SortExpr]) -> Result<Ordered> {
        let mut columns: Vec<Expr> = plan.schema().columns().into_iter().map(Expr::Column).collect();
        let mut keys = Vec::new();
        for key in order {
            self.hidden_columns += 1;
            let name = format!("__order_{}", self.hidden_columns);
            columns.push(key.expr.clone().unalias().alias(&name));
            keys.push(Key { name, is_ascending: key.asc, nulls_first: key.nulls_first });
        }
        let plan = LogicalPlan::Projection(Projection::try_new(columns, Arc::new(plan.clone()))?);
        Ok(Ordered { plan, keys, is_explicit: false })
    }
}
