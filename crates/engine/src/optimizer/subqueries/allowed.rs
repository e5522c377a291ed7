//! The operators that may stand between a correlated condition and the top of its subquery.

use datafusion::common::tree_node::TreeNode;
use datafusion::common::{Column, DFSchema, Dependency};
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable, LogicalPlan};
use engine_rows::query_error;

use crate::optimizer::subqueries::correlation::{definition, equality_key, has_grouping_sets, is_correlated};
use crate::optimizer::subqueries::empty_groups::keeps_empty_group;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::optimizer) enum SubqueryKind {
    /// `EXISTS` or `IN`, for which duplicate rows do not matter. `ANY` and `ALL` have become `EXISTS`.
    Predicate,
    Scalar,
    Lateral,
}

/// What decorrelation moves past a node.
#[derive(Default)]
struct Correlation {
    /// The inner operands of conditions other than equalities. `None` for one that is no longer an output.
    range_columns: Vec<Option<Expr>>,
    /// Whether the row of an empty group has to be restored.
    has_empty_group: bool,
}

pub(super) fn unsupported(what: &str, hint: &str) -> DataFusionError {
    query_error(format!("a subquery that uses the outer row is not supported with {what}"), hint)
}

pub(super) fn check(subquery: &LogicalPlan, kind: SubqueryKind) -> Result<()> {
    check_node(subquery, kind)?;
    if kind == SubqueryKind::Scalar && !has_one_row_at_most(subquery) {
        return Err(unsupported(
            "several rows for one value",
            "put its output in any_value(…), without GROUP BY",
        ));
    }
    Ok(())
}

/// The join that replaces a subquery sees only the columns of the query directly around it, which are `outer`.
pub(super) fn check_level(plan: &LogicalPlan, outer: &DFSchema) -> Result<()> {
    let is_too_far =
        |part: &Expr| Ok(matches!(part, Expr::OuterReferenceColumn(_, column) if !outer.has_column(column)));
    if let LogicalPlan::Filter(filter) = plan
        && filter.predicate.exists(is_too_far)?
    {
        return Err(unsupported(
            "a column from two levels up",
            "join that column's table again in the middle query, on its key, and use the column from there",
        ));
    }
    plan.inputs()
        .into_iter()
        .filter(|input| is_correlated(input))
        .try_for_each(|input| check_level(input, outer))
}

fn check_node(plan: &LogicalPlan, kind: SubqueryKind) -> Result<Correlation> {
    let mut below = Correlation::default();
    for input in plan.inputs().into_iter().filter(|input| is_correlated(input)) {
        let correlation = check_node(input, kind)?;
        below.range_columns.extend(correlation.range_columns);
        below.has_empty_group |= correlation.has_empty_group;
    }
    if below.has_empty_group && !passes_empty_group(plan, kind) {
        return Err(unsupported(
            "this use of an aggregate without GROUP BY",
            "select only the aggregate, and filter or join in the outer query, as in WHERE (SELECT count(*) …) < n",
        ));
    }

    match plan {
        LogicalPlan::Filter(filter) => {
            let mut ranges = split_conjunction(&filter.predicate);
            ranges.retain(|condition| condition.contains_outer() && equality_key(condition).is_none());
            below
                .range_columns
                .extend(ranges.into_iter().flat_map(Expr::column_refs).cloned().map(Expr::Column).map(Some));
        }
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => {
            for column in &mut below.range_columns {
                let mut outputs = plan.schema().columns().into_iter();
                *column = outputs.find(|output| definition(output, plan) == *column).map(Expr::Column);
            }
        }
        LogicalPlan::Aggregate(Aggregate { group_expr, aggr_expr, .. }) => {
            // The columns of the conditions become group keys. `DataFusion` itself rejects a range below aggregate calls.
            let splits_groups = below
                .range_columns
                .iter()
                .any(|column| column.as_ref().is_none_or(|it| !group_expr.contains(it)));
            if splits_groups && aggr_expr.is_empty() && kind != SubqueryKind::Predicate {
                return Err(unsupported(
                    "DISTINCT or GROUP BY above a condition other than =",
                    "write a join, and remove the duplicates in the outer query",
                ));
            }
            below.has_empty_group = group_expr.is_empty();
        }
        // Decorrelation takes any aggregate that it visits after a correlated condition for a correlated one.
        LogicalPlan::Join(join)
            if kind == SubqueryKind::Lateral
                && is_correlated(&join.left)
                && join.right.exists(|node| Ok(is_ungrouped(node)))? =>
        {
            return Err(unsupported(
                "a join with an aggregate",
                "move the condition to the WHERE after that join",
            ));
        }
        // Decorrelation checks the preconditions of these, and otherwise leaves the subquery, which fails the query.
        LogicalPlan::AsOfJoin(_)
        | LogicalPlan::Distinct(_)
        | LogicalPlan::Join(_)
        | LogicalPlan::Limit(_)
        | LogicalPlan::MaterializedCte(_)
        | LogicalPlan::Sort(_)
        | LogicalPlan::TableScan(_)
        | LogicalPlan::Union(_)
        | LogicalPlan::Unnest(_)
        | LogicalPlan::Values(_)
        | LogicalPlan::Window(_) => {}
        _ => return Err(unsupported("this kind of table", "write it as a join")),
    }
    Ok(below)
}

fn is_ungrouped(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Aggregate(aggregate) if aggregate.group_expr.is_empty())
}

fn passes_empty_group(plan: &LogicalPlan, kind: SubqueryKind) -> bool {
    match plan {
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Limit(_) => true,
        LogicalPlan::Filter(having) => {
            kind == SubqueryKind::Predicate
                && !having.predicate.contains_outer()
                && keeps_empty_group(&having.predicate, &having.input) == Some(true)
        }
        _ => false,
    }
}

/// A second row would double the outer row. `DataFusion` accepts any key that occurs in a correlated condition.
fn has_one_row_at_most(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(node) => has_one_row_at_most(&node.input),
        LogicalPlan::SubqueryAlias(node) => has_one_row_at_most(&node.input),
        LogicalPlan::Filter(node) => {
            let schema = plan.schema();
            let is_looked_up = |index: &usize| is_fixed(&Expr::from(schema.qualified_field(*index)), plan);
            let mut keys =
                schema.functional_dependencies().iter().filter(|key| key.mode == Dependency::Single);
            keys.any(|key| key.source_indices.iter().all(is_looked_up)) || has_one_row_at_most(&node.input)
        }
        LogicalPlan::Aggregate(node) => {
            !has_grouping_sets(node)
                && node.group_expr.iter().all(|key| is_fixed(&key.clone().unalias(), &node.input))
        }
        _ => plan.max_rows().is_some_and(|rows| rows <= 1),
    }
}

/// Returns whether an expression over the output of `plan` has one value for each outer row.
fn is_fixed(value: &Expr, plan: &LogicalPlan) -> bool {
    if let LogicalPlan::Filter(filter) = plan {
        let mut keys = split_conjunction(&filter.predicate).into_iter().filter_map(equality_key);
        if keys.any(|key| key == value || without_widening(key, plan.schema()) == value) {
            return true;
        }
    }
    let Expr::Column(column) = value else {
        let is_fixed_column = |column: &Column| is_fixed(&Expr::Column(column.clone()), plan);
        return !matches!(value, Expr::AggregateFunction(_))
            && !value.is_volatile()
            && value.column_refs().into_iter().all(is_fixed_column);
    };
    plan.inputs().into_iter().any(|input| match plan {
        LogicalPlan::Filter(_) | LogicalPlan::Join(_) => {
            is_correlated(input) && input.schema().has_column(column) && is_fixed(value, input)
        }
        _ => definition(column, plan).is_some_and(|value| is_fixed(&value, input)),
    })
}

/// Removes a cast that keeps different values apart.
fn without_widening<'e>(key: &'e Expr, schema: &DFSchema) -> &'e Expr {
    let Expr::Cast(cast) = key else { return key };
    let to = cast.field.data_type();
    match cast.expr.get_type(schema) {
        Ok(from) if to.is_string() || (from.is_integer() && (to.is_integer() || to.is_decimal())) => {
            &cast.expr
        }
        _ => key,
    }
}
