//! Rewrites a correlated plan into one that evaluates it for all keys of a domain at once.
//!
//! Each table is crossed with the keys. Each group, window, limit and join above it then keeps the keys apart.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, NullEquality};
use datafusion::error::{DataFusionError, Result};
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::{
    Aggregate, AsOfJoin, Distinct, DistinctOn, EmptyRelation, Expr, ExprFunctionExt, Join, JoinConstraint,
    JoinType, Limit, LogicalPlan, LogicalPlanBuilder, Projection, Union, Values, Window, WindowFrameUnits,
    cast, ident, lit, when,
};

use crate::decorrelate::domain::{Domain, Keyed};
use crate::error::rejected;
use crate::optimizer::{Ordered, RowOrder};
use crate::outer_references::{is_correlated, lateral_subquery, map_named_expressions};
use crate::plans::{columns, extended, filtered, hidden_column, hidden_name, named_like, projected};

/// The window functions that an `ORDER BY` would change: without one, all rows are peers.
const RANKS: [&str; 4] = ["cume_dist", "dense_rank", "percent_rank", "rank"];

pub(super) fn per_key(subquery: LogicalPlan, domain: &Domain) -> Result<Keyed> {
    Rewriter { domain }.rewrite(subquery)
}

struct Rewriter<'d> {
    domain: &'d Domain,
}

fn unsupported(construct: &str, hint: &str) -> DataFusionError {
    rejected("0A000", format!("{construct} is not supported in a subquery that uses the outer row"), hint)
}

impl Rewriter<'_> {
    fn rewrite(&self, plan: LogicalPlan) -> Result<Keyed> {
        if !is_correlated(&plan)? {
            return self.crossed(plan);
        }
        match plan {
            LogicalPlan::Aggregate(aggregate) => self.aggregate(aggregate),
            LogicalPlan::AsOfJoin(join) => self.asof_join(&join),
            LogicalPlan::Distinct(Distinct::All(input)) => {
                let (rows, key) = self.with_key_only(Arc::unwrap_or_clone(input))?;
                self.domain.with_values(LogicalPlan::Distinct(Distinct::All(Arc::new(rows))), key)
            }
            LogicalPlan::Distinct(Distinct::On(distinct)) => self.distinct_on(distinct),
            LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Unnest(_) => {
                self.passed_through(plan)
            }
            LogicalPlan::Join(_) => self.join(plan),
            LogicalPlan::Limit(limit) => self.limit(limit),
            LogicalPlan::Projection(projection) => self.projection(projection),
            // The operators above that need the order have its keys by now.
            LogicalPlan::Sort(sort) if sort.fetch.is_none() => self.rewrite(Arc::unwrap_or_clone(sort.input)),
            LogicalPlan::Union(union) => self.union(union.inputs, &union.schema),
            LogicalPlan::Values(values) => self.values(values),
            LogicalPlan::Window(window) => self.window(window),
            _ => Err(unsupported(
                "a recursive CTE",
                "define the CTE before the main query, with a column for the row that each path starts from, and \
                 compare that column with the outer row",
            )),
        }
    }

    fn crossed(&self, plan: LogicalPlan) -> Result<Keyed> {
        let rows = self.domain.rows()?;
        if matches!(&plan, LogicalPlan::EmptyRelation(it) if it.produce_one_row && it.schema.fields().is_empty())
        {
            return Ok(rows);
        }
        Ok(Keyed { plan: LogicalPlanBuilder::from(rows.plan).cross_join(plan)?.build()?, ..rows })
    }

    /// Returns a plan with the columns of `plan`, followed by only the key, and the name of that.
    fn with_key_only(&self, plan: LogicalPlan) -> Result<(LogicalPlan, String)> {
        let mut outputs = columns(plan.schema());
        let rows = self.rewrite(plan)?;
        outputs.push(rows.key()?);
        Ok((projected(rows.plan, outputs)?, rows.key))
    }

    /// Rewrites the only input of a node. Returns the node above it, with its old schema, and that input.
    fn with_keyed_input(&self, node: LogicalPlan) -> Result<(LogicalPlan, Keyed)> {
        let input = self.rewrite(node.inputs().swap_remove(0).clone())?;
        let node = node.map_children(|_| Ok(Transformed::yes(input.plan.clone())))?.data;
        Ok((self.domain.substitute(node, &input)?, input))
    }

    fn passed_through(&self, node: LogicalPlan) -> Result<Keyed> {
        let (node, input) = self.with_keyed_input(node)?;
        Ok(Keyed { plan: node.recompute_schema()?, ..input })
    }

    /// The branch of a union has the column names of the union, whatever its expressions are called.
    fn projection(&self, projection: Projection) -> Result<Keyed> {
        let schema = Arc::clone(&projection.schema);
        let (node, input) = self.with_keyed_input(LogicalPlan::Projection(projection))?;
        let outputs = named_like(node.expressions().into_iter().map(Expr::unalias), &schema);
        let outputs = [outputs, input.hidden_columns()?].concat();
        Ok(Keyed { plan: projected(input.plan, outputs)?, ..input })
    }

    fn aggregate(&self, aggregate: Aggregate) -> Result<Keyed> {
        check_aggregate(&aggregate)?;
        let aggregate = RowOrder::Complete.order_calls(&aggregate)?.unwrap_or(aggregate);
        let key_count = aggregate.group_expr.len();
        let schema = Arc::clone(&aggregate.schema);

        let (node, input) = self.with_keyed_input(LogicalPlan::Aggregate(aggregate))?;
        let mut keys = node.expressions();
        let calls = keys.split_off(key_count);
        keys.push(input.key()?);
        let no_rows = EmptyRelation { produce_one_row: false, schema: Arc::clone(input.plan.schema()) };
        let groups = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(input.plan), keys, calls.clone())?);
        if key_count > 0 {
            return self.domain.with_values(groups, input.key);
        }

        // Without `GROUP BY`, a key that has no rows gets the results for an empty input.
        let names: Vec<_> = calls.iter().map(|_| hidden_name("empty")).collect();
        let calls = calls.into_iter().zip(&names).map(|(call, name)| call.unalias().alias(name)).collect();
        let empty = Aggregate::try_new(Arc::new(LogicalPlan::EmptyRelation(no_rows)), Vec::new(), calls)?;

        let group_key = hidden_column(&groups, &input.key)?;
        let results = columns(&schema)
            .into_iter()
            .zip(&names)
            .map(|(result, name)| when(group_key.clone().is_null(), ident(name)).otherwise(result));
        let results = named_like(results.collect::<Result<Vec<_>>>()?, &schema);

        let all = self.domain.rows()?;
        let outputs = [results, all.hidden_columns()?].concat();
        let joined = join_on_key(groups, all.plan.clone(), JoinType::Right, (group_key, all.key()?), None)?;
        let joined = LogicalPlanBuilder::from(LogicalPlan::Aggregate(empty)).cross_join(joined)?.build()?;
        Ok(Keyed { plan: projected(joined, outputs)?, ..all })
    }

    fn window(&self, window: Window) -> Result<Keyed> {
        if window.window_expr.iter().any(needs_input_order)
            && let Some(input) = RowOrder::Complete.of(&window.input)?
        {
            return self.rewrite(ordered_windows(window, input)?);
        }

        let (node, input) = self.with_keyed_input(LogicalPlan::Window(window))?;
        let key = input.key()?;
        let node = map_named_expressions(node, &mut |call| {
            call.transform_up(|mut part| {
                if let Expr::WindowFunction(function) = &mut part {
                    function.params.partition_by.insert(0, key.clone());
                }
                Ok(Transformed::yes(part))
            })
        })?;
        Ok(Keyed { plan: node.recompute_schema()?, ..input })
    }

    fn limit(&self, Limit { skip, fetch, input }: Limit) -> Result<Keyed> {
        let (input, order) = match RowOrder::Complete.of(&input)? {
            Some(ordered) => {
                let order = ordered.sort_exprs()?;
                (ordered.plan, order)
            }
            None => (Arc::unwrap_or_clone(input), Vec::new()),
        };

        // A count that is NULL has no effect. The cast rejects a negative one.
        let rank = hidden_name("rank");
        let count = |count: Expr| cast(count, DataType::UInt64);
        let skipped = match skip {
            Some(skip) => when(skip.clone().is_null(), lit(0_u64)).otherwise(count(*skip))?,
            None => lit(0_u64),
        };
        let mut conditions = vec![ident(&rank).gt(skipped.clone())];
        conditions.extend(
            fetch.map(|fetch| fetch.clone().is_null().or(ident(&rank).lt_eq(skipped + count(*fetch)))),
        );

        let rows = self.rewrite(input)?;
        let mut call = row_number().partition_by(vec![rows.key()?]);
        if !order.is_empty() {
            call = call.order_by(order);
        }
        let ranked = Window::try_new(vec![call.build()?.alias(&rank)], Arc::new(rows.plan.clone()))?;
        let first_rows = filtered(LogicalPlan::Window(ranked), conditions)?;
        Ok(Keyed { plan: self.domain.substitute(first_rows, &rows)?, ..rows })
    }

    fn distinct_on(&self, distinct: DistinctOn) -> Result<Keyed> {
        let schema = Arc::clone(&distinct.schema);
        let (node, input) = self.with_keyed_input(LogicalPlan::Distinct(Distinct::On(distinct)))?;
        let LogicalPlan::Distinct(Distinct::On(mut distinct)) = node else { return Ok(input) };

        let key = input.key()?;
        distinct.on_expr.insert(0, key.clone());
        if let Some(order) = &mut distinct.sort_expr {
            order.insert(0, key.clone().sort(true, false));
        }
        let mut outputs = named_like(distinct.select_expr.into_iter().map(Expr::unalias), &schema);
        outputs.push(key);
        let distinct = DistinctOn::try_new(distinct.on_expr, outputs, distinct.sort_expr, distinct.input)?;
        self.domain.with_values(LogicalPlan::Distinct(Distinct::On(distinct)), input.key)
    }

    fn union(&self, inputs: Vec<Arc<LogicalPlan>>, schema: &DFSchema) -> Result<Keyed> {
        let key = hidden_name("key");
        let mut names: Vec<_> = schema.iter().map(|_| hidden_name("column")).collect();
        names.push(key.clone());

        let mut parts = Vec::new();
        for input in inputs {
            let (rows, _) = self.with_key_only(Arc::unwrap_or_clone(input))?;
            let outputs =
                columns(rows.schema()).into_iter().zip(&names).map(|(column, name)| column.alias(name));
            let outputs = outputs.collect();
            parts.push(Arc::new(projected(rows, outputs)?));
        }
        let all = match &parts[..] {
            [only] => LogicalPlan::clone(only),
            _ => LogicalPlan::Union(Union::try_new_with_loose_types(parts)?),
        };

        let outputs = [named_like(names.iter().map(ident), schema), vec![ident(&key)]].concat();
        self.domain.with_values(projected(all, outputs)?, key)
    }

    fn values(&self, Values { schema, values }: Values) -> Result<Keyed> {
        let mut rows = Vec::new();
        for row in values {
            let cells = row
                .into_iter()
                .zip(schema.fields())
                .map(|(cell, field)| cast(cell, field.data_type().clone()));
            let row = projected(LogicalPlanBuilder::empty(true).build()?, named_like(cells, &schema))?;
            rows.push(Arc::new(row));
        }
        self.union(rows, &schema)
    }

    /// A side gets the keys if it uses the outer row, or if the join keeps its rows for each key.
    fn join(&self, node: LogicalPlan) -> Result<Keyed> {
        use JoinType::{Full, Inner, Right, RightAnti, RightSemi};
        let is_lateral = lateral_subquery(&node).is_some();
        let LogicalPlan::Join(mut join) = node else { return self.crossed(node) };
        let uses_left = is_correlated(&join.left)?;
        let uses_right = !is_lateral && is_correlated(&join.right)?;
        let keeps_right = matches!(join.join_type, Right | RightAnti | RightSemi)
            || (join.join_type == Inner && uses_right && !uses_left);

        let (kept, other, uses_other) = if keeps_right {
            (&mut join.right, &mut join.left, uses_left)
        } else {
            (&mut join.left, &mut join.right, uses_right)
        };
        let rows = self.rewrite(LogicalPlan::clone(kept))?;
        *kept = Arc::new(rows.plan.clone());
        let mut other_key = None;
        if uses_other || join.join_type == Full {
            let (plan, key) = self.with_key_only(LogicalPlan::clone(other))?;
            let keys = (rows.key()?, hidden_column(&plan, &key)?);
            other_key = Some(keys.1.clone());
            *other = Arc::new(plan);
            join.on.push(if keeps_right { (keys.1, keys.0) } else { keys });
        }

        let is_full = join.join_type == Full;
        let joined = self.domain.substitute(LogicalPlan::Join(join), &rows)?.recompute_schema()?;
        match other_key {
            Some(other_key) if is_full => {
                let key = hidden_name("key");
                let either = when(rows.key()?.is_null(), other_key).otherwise(rows.key()?)?;
                self.domain.with_values(extended(joined, [either.alias(&key)])?, key)
            }
            _ => Ok(Keyed { plan: joined, ..rows }),
        }
    }

    fn asof_join(&self, join: &AsOfJoin) -> Result<Keyed> {
        let left = self.rewrite(LogicalPlan::clone(&join.left))?;
        let (right, key) = self.with_key_only(LogicalPlan::clone(&join.right))?;
        let mut join = AsOfJoin::clone(join);
        join.on.push((left.key()?, hidden_column(&right, &key)?));
        join.left = Arc::new(left.plan.clone());
        join.right = Arc::new(right);
        if LogicalPlan::AsOfJoin(join.clone()).contains_outer_reference() {
            return Err(unsupported(
                "an outer column in the condition of an ASOF JOIN",
                "select the value in one of the joined subqueries, and compare its column",
            ));
        }
        Ok(Keyed { plan: LogicalPlan::AsOfJoin(join).recompute_schema()?, ..left })
    }
}

fn needs_input_order(call: &Expr) -> bool {
    matches!(call.clone().unalias(), Expr::WindowFunction(call)
        if call.params.order_by.is_empty()
            && call.params.window_frame.units == WindowFrameUnits::Rows
            && !RANKS.contains(&call.fun.name()))
}

/// Gives the order of the input to the calls that need it. Each call gets its own node, whose calls must share an order.
fn ordered_windows(window: Window, input: Ordered) -> Result<LogicalPlan> {
    let order = input.sort_exprs()?;
    let mut plan = input.plan;
    for call in window.window_expr {
        let name = call.schema_name().to_string();
        let needs_order = needs_input_order(&call);
        let mut call = call.unalias();
        if needs_order && let Expr::WindowFunction(function) = &mut call {
            function.params.order_by.clone_from(&order);
        }
        plan = LogicalPlan::Window(Window::try_new(vec![call.alias(name)], Arc::new(plan))?);
    }
    Ok(plan)
}

fn check_aggregate(aggregate: &Aggregate) -> Result<()> {
    if matches!(aggregate.group_expr.first(), Some(Expr::GroupingSet(_))) {
        return Err(unsupported(
            "ROLLUP, CUBE or GROUPING SETS",
            "write a plain GROUP BY for each set, and combine them with UNION ALL",
        ));
    }

    // By the standard, such a call aggregates the rows of the outer query.
    for call in &aggregate.aggr_expr {
        let Expr::AggregateFunction(call) = call.clone().unalias() else { continue };
        let mut operands = call.params.args.iter().chain(call.params.filter.as_deref());
        if operands.clone().any(Expr::contains_outer) && !operands.any(Expr::any_column_refs) {
            return Err(unsupported(
                "an aggregate of only outer columns",
                "compute the aggregate in a CTE, and use its column in the subquery",
            ));
        }
    }
    Ok(())
}

/// Without statistics, `DataFusion` builds its hash table from the left side.
pub(super) fn join_on_key(
    left: LogicalPlan,
    right: LogicalPlan,
    join_type: JoinType,
    keys: (Expr, Expr),
    filter: Option<Expr>,
) -> Result<LogicalPlan> {
    let join = Join::try_new(
        Arc::new(left),
        Arc::new(right),
        vec![keys],
        filter,
        join_type,
        JoinConstraint::On,
        NullEquality::NullEqualsNothing,
        false,
    )?;
    Ok(LogicalPlan::Join(join))
}
