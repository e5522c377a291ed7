//! Gives an `ORDER BY` to the aggregates that depend on the order of their input, because a parallel scan or a spill
//! would change that order.
//!
//! `first` and `last` get the order of a sorted subquery, or else of `_record`. Grouped `list` and `string_agg` get
//! only that of a sorted subquery, because they are slower with an `ORDER BY`. The sort keys reach the aggregate
//! as hidden columns.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::functions::core::expr_fn::greatest;
use datafusion::functions_nested::expr_fn::array_length;
use datafusion::functions_nested::range::range_udf;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    Aggregate, Distinct, DistinctOn, Expr, Join, JoinType, LogicalPlan, LogicalPlanBuilder, Projection, Sort,
    SortExpr, TableScan, Unnest, cast, lit,
};
use datafusion::optimizer::AnalyzerRule;

use crate::plans::{columns, extended, hidden_column, hidden_name, projected};
use crate::subplans::Subplan;
use crate::table::record_column;

/// Begins the name of a table whose rows have no order.
pub(crate) const UNORDERED_TABLE: &str = "#unordered";

/// Begins the names of the sort keys of a subplan.
const SORT_KEY: &str = "#sort_key";

const PICKING: [&str; 2] = ["first_value", "last_value"];
const COLLECTING: [&str; 2] = ["array_agg", "string_agg"];

#[derive(Debug)]
pub(crate) struct InputOrder;

impl AnalyzerRule for InputOrder {
    fn name(&self) -> &'static str {
        "input_order"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let rewritten = plan.transform_up_with_subqueries(|node| {
            if let LogicalPlan::Aggregate(aggregate) = &node
                && aggregate.aggr_expr.iter().any(depends_on_input_order)
                && let Some(ordered) = RowOrder::Known.order_calls(aggregate)?
            {
                return Ok(Transformed::yes(LogicalPlan::Aggregate(ordered)));
            }
            Ok(Transformed::no(node))
        })?;
        Ok(rewritten.data)
    }
}

/// Returns whether the result of an aggregate call depends on the order in which its rows arrive.
pub(crate) fn depends_on_input_order(call: &Expr) -> bool {
    has_call(call, |call| is_unordered(call, PICKING) || is_unordered(call, COLLECTING))
}

fn has_call(expr: &Expr, is_wanted: impl Fn(&AggregateFunction) -> bool) -> bool {
    expr.exists(|expr| Ok(matches!(expr, Expr::AggregateFunction(call) if is_wanted(call)))).unwrap_or(false)
}

fn is_unordered(call: &AggregateFunction, functions: [&str; 2]) -> bool {
    functions.contains(&call.func.name()) && call.params.order_by.is_empty() && !call.params.distinct
}

/// A plan with additional columns that order its rows.
pub(crate) struct Ordered {
    pub(crate) plan: LogicalPlan,
    keys: Vec<Key>,
    /// Whether the order comes from an `ORDER BY`.
    pub(crate) is_explicit: bool,
}

struct Key {
    /// The name of a hidden column.
    name: String,
    is_ascending: bool,
    nulls_first: bool,
}

impl Ordered {
    pub(crate) fn sort_exprs(&self) -> Result<Vec<SortExpr>> {
        let sort_expr =
            |key: &Key| Ok(hidden_column(&self.plan, &key.name)?.sort(key.is_ascending, key.nulls_first));
        self.keys.iter().map(sort_expr).collect()
    }
}

/// Which orders count.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RowOrder {
    /// Those that the manual promises, where the order of arrival does not provide them.
    Known,
    /// Also that of a list's elements, and for all calls. A decorrelated subquery has no order of arrival.
    Complete,
}

impl RowOrder {
    pub(crate) fn order_calls(self, aggregate: &Aggregate) -> Result<Option<Aggregate>> {
        let Some(input) = self.of(&aggregate.input)? else { return Ok(None) };

        // Without groups the rows arrive in order, unless they are sorted for another call. `first` and `last` need no sort.
        let requires_order = |call: &AggregateFunction| {
            !call.params.order_by.is_empty() && !PICKING.contains(&call.func.name())
        };
        let loses_order = !aggregate.group_expr.is_empty()
            || aggregate.aggr_expr.iter().any(|call| has_call(call, requires_order));
        let orders_lists = self == RowOrder::Complete || (input.is_explicit && loses_order);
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
    pub(crate) fn of(self, plan: &LogicalPlan) -> Result<Option<Ordered>> {
        match plan {
            LogicalPlan::TableScan(scan) if let Some(subplan) = Subplan::of(plan) => {
                ordered_subplan(scan, &subplan)
            }
            LogicalPlan::TableScan(scan) => record_column(scan)
                .map(|column| with_keys(plan, &[Expr::Column(column).sort(true, false)]))
                .transpose(),
            LogicalPlan::Sort(sort) => {
                let input = with_keys(&sort.input, &sort.expr)?;
                let expr = input.sort_exprs()?;
                let plan = LogicalPlan::Sort(Sort { expr, input: Arc::new(input.plan), fetch: sort.fetch });
                Ok(Some(Ordered { plan, keys: input.keys, is_explicit: true }))
            }
            LogicalPlan::Projection(projection) => {
                let Some(input) = self.of(&projection.input)? else { return Ok(None) };
                let mut columns = projection.expr.clone();
                columns.extend(input.sort_exprs()?.into_iter().map(|key| key.expr));
                let plan = LogicalPlan::Projection(Projection::try_new(columns, Arc::new(input.plan))?);
                Ok(Some(Ordered { plan, keys: input.keys, is_explicit: input.is_explicit }))
            }
            LogicalPlan::Filter(node) => self.passed_through(plan, &node.input),
            LogicalPlan::Limit(node) => self.passed_through(plan, &node.input),
            LogicalPlan::SubqueryAlias(node) if node.alias.table().starts_with(UNORDERED_TABLE) => Ok(None),
            LogicalPlan::SubqueryAlias(node) => self.passed_through(plan, &node.input),
            LogicalPlan::Window(node) => self.passed_through(plan, &node.input),
            LogicalPlan::Join(join) => self.ordered_join(join),
            LogicalPlan::Distinct(Distinct::On(distinct)) => ordered_distinct(distinct),
            LogicalPlan::Unnest(unnest) if self == RowOrder::Complete => self.ordered_unnest(unnest),
            _ => Ok(None),
        }
    }

    /// Like `of`, for a node that outputs all columns of its only input.
    fn passed_through(self, plan: &LogicalPlan, input: &LogicalPlan) -> Result<Option<Ordered>> {
        let Some(input) = self.of(input)? else { return Ok(None) };
        let plan = plan.clone().map_children(|_| Ok(Transformed::yes(input.plan.clone())))?.data;
        Ok(Some(Ordered { plan: plan.recompute_schema()?, ..input }))
    }

    /// Orders a join by its sides from left to right, but a sorted subquery comes before a table.
    fn ordered_join(self, join: &Join) -> Result<Option<Ordered>> {
        if !matches!(join.join_type, JoinType::Inner | JoinType::Left | JoinType::Right | JoinType::Full) {
            return Ok(None);
        }
        let mut join = join.clone();
        let mut sides = Vec::new();
        for input in [&mut join.left, &mut join.right] {
            if let Some(side) = self.of(input)? {
                *input = Arc::new(side.plan.clone());
                sides.push(side);
            }
        }
        sides.sort_by_key(|side| !side.is_explicit);
        let Some(is_explicit) = sides.first().map(|side| side.is_explicit) else { return Ok(None) };
        let keys = sides.into_iter().flat_map(|side| side.keys).collect();
        Ok(Some(Ordered { plan: LogicalPlan::Join(join).recompute_schema()?, keys, is_explicit }))
    }

    /// Orders the elements of lists by their row and their position.
    fn ordered_unnest(self, unnest: &Unnest) -> Result<Option<Ordered>> {
        if unnest.list_type_columns.iter().any(|(_, list)| list.depth > 1) {
            return Ok(None);
        }
        let unordered =
            || Ordered { plan: LogicalPlan::clone(&unnest.input), keys: Vec::new(), is_explicit: false };
        let mut input = self.of(&unnest.input)?.unwrap_or_else(unordered);

        let length = |index: usize| {
            cast(array_length(Expr::from(unnest.input.schema().qualified_field(index))), DataType::Int64)
        };
        let lengths: Vec<_> = unnest.list_type_columns.iter().map(|(index, _)| length(*index)).collect();
        let mut lists = unnest.exec_columns.clone();
        if !lengths.is_empty() {
            let name = hidden_name("position");
            let positions = range_udf().call(vec![lit(0_i64), greatest(lengths)]);
            input.plan = extended(input.plan, [positions.alias(&name)])?;
            lists.push(Column::new_unqualified(&name));
            input.keys.push(Key { name, is_ascending: true, nulls_first: false });
        }

        let plan = LogicalPlanBuilder::from(input.plan)
            .unnest_columns_with_options(lists, unnest.options.clone())?;
        let ordered = Ordered { plan: plan.build()?, ..input };
        Ok(Some(ordered).filter(|ordered| !ordered.keys.is_empty()))
    }
}

/// Returns a hidden key for each sort key, and the output that computes it.
fn hidden_keys(order: &[SortExpr]) -> (Vec<Key>, Vec<Expr>) {
    let hide = |key: &SortExpr| {
        let name = hidden_name("order");
        let output = key.expr.clone().unalias().alias(&name);
        (Key { name, is_ascending: key.asc, nulls_first: key.nulls_first }, output)
    };
    order.iter().map(hide).unzip()
}

fn with_keys(plan: &LogicalPlan, order: &[SortExpr]) -> Result<Ordered> {
    let (keys, outputs) = hidden_keys(order);
    Ok(Ordered { plan: extended(plan.clone(), outputs)?, keys, is_explicit: false })
}

fn ordered_distinct(distinct: &DistinctOn) -> Result<Option<Ordered>> {
    let DistinctOn { on_expr, select_expr, sort_expr: Some(order), input, .. } = distinct.clone() else {
        return Ok(None);
    };
    let (keys, outputs) = hidden_keys(&order);
    let distinct = DistinctOn::try_new(on_expr, [select_expr, outputs].concat(), Some(order), input)?;
    Ok(Some(Ordered { plan: LogicalPlan::Distinct(Distinct::On(distinct)), keys, is_explicit: true }))
}

/// Widens a subplan by its sort keys. They get the same names for each reader, because all read the same rows.
fn ordered_subplan(scan: &TableScan, subplan: &Subplan) -> Result<Option<Ordered>> {
    let Some(inner) = RowOrder::Known.of(subplan.plan())? else { return Ok(None) };
    let inner_order = inner.sort_exprs()?;
    let numbered = inner_order
        .iter()
        .enumerate()
        .map(|(index, key)| key.expr.clone().alias(format!("{SORT_KEY}{index}")));
    let mut own = columns(subplan.plan().schema());
    own.retain(|column| !column.try_as_col().is_some_and(|it| it.name.starts_with(SORT_KEY)));
    let own_count = own.len();
    let widened = projected(inner.plan, own.into_iter().chain(numbered).collect())?;
    let rows = subplan.widened(widened).read_as(scan.table_name.clone())?;

    // The scan has the sort keys too, if it was widened before.
    let mut outputs = columns(rows.schema());
    outputs.truncate(scan.projected_schema.fields().len());
    let key_columns = columns(rows.schema()).split_off(own_count);
    let order: Vec<_> =
        inner_order.iter().zip(key_columns).map(|(key, column)| key.with_expr(column)).collect();
    let (keys, key_outputs) = hidden_keys(&order);
    let plan = projected(rows, [outputs, key_outputs].concat())?;
    Ok(Some(Ordered { plan, keys, is_explicit: inner.is_explicit }))
}
