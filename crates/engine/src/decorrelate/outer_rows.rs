//! `OuterRows`: joins the input of a node with the results of its correlated subqueries.

use std::sync::Arc;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::compute;
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, TableReference};
use datafusion::error::Result;
use datafusion::functions_aggregate::expr_fn::{count, max};
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::expr::{Exists, InSubquery, SetComparison};
use datafusion::logical_expr::{
    Aggregate, Case, Expr, FetchType, JoinType, LogicalPlan, LogicalPlanBuilder, Window, lit,
};
use engine_rows::{row_key, row_key_value};

use crate::decorrelate::Decorrelate;
use crate::decorrelate::domain::{Domain, Keyed};
use crate::decorrelate::per_key::{join_on_key, per_key};
use crate::decorrelate::repeated_tables::share_repeated_tables;
use crate::decorrelate::simple::needs_domain;
use crate::dialect::from_kernel;
use crate::error::{invalid_query, rejected};
use crate::optimizer::UNORDERED_TABLE;
use crate::outer_references::{as_subquery, subquery_of};
use crate::plans::{columns, filtered, hidden_column, hidden_name, named_like, projected};
use crate::subplans::{repeatable, repeatable_in_optimizer};

pub(super) struct OuterRows {
    /// The rows that each domain comes from.
    source: LogicalPlan,
    /// The same rows, with the results so far.
    pub(super) joined: LogicalPlan,
    row_number: Option<Column>,
    /// Rewrites the subqueries within a subquery.
    decorrelate: Decorrelate,
}

impl OuterRows {
    /// A subquery with a function such as `random()` must be evaluated for each row, even if two have the same values.
    pub(super) fn new(
        mut rows: LogicalPlan,
        has_volatile_subquery: bool,
        decorrelate: Decorrelate,
    ) -> Result<OuterRows> {
        let mut number = None;
        if has_volatile_subquery {
            let name = hidden_name("row");
            rows = LogicalPlan::Window(Window::try_new(vec![row_number().alias(&name)], Arc::new(rows))?);
            number = Some(Column::new_unqualified(name));
        }
        let source = repeatable("outer_rows", rows)?;
        Ok(OuterRows { joined: source.clone(), source, row_number: number, decorrelate })
    }

    /// Rewrites the subqueries of an expression. It is evaluated only for the rows that meet `guard`.
    pub(super) fn rewrite(&mut self, expr: Expr, guard: Option<&Expr>) -> Result<Transformed<Expr>> {
        expr.transform_down(|part| match part {
            Expr::Case(case) if guard.is_none() && case.expr.is_none() => {
                Ok(Transformed::new(Expr::Case(self.rewrite_case(case)?), true, TreeNodeRecursion::Jump))
            }
            _ if needs_domain(&part)? => self.rewrite_subquery(part, guard).map(Transformed::yes),
            _ => Ok(Transformed::no(part)),
        })
    }

    /// Spares the subqueries of a branch the rows that the first condition keeps from it, and so their errors.
    fn rewrite_case(&mut self, mut case: Case) -> Result<Case> {
        let Some((first, _)) = case.when_then_expr.first() else { return Ok(case) };
        let can_repeat = !first.is_volatile() && !first.exists(|part| Ok(subquery_of(part).is_some()))?;
        let [holds, fails] = if can_repeat {
            [first.clone().is_true(), first.clone().is_not_true()]
        } else {
            [lit(true), lit(true)]
        };

        let branches = case.when_then_expr.iter_mut().flat_map(|(condition, result)| [condition, result]);
        for (position, part) in branches.chain(&mut case.else_expr).enumerate() {
            let guard = if position == 1 { &holds } else { &fails };
            **part = self.rewrite(std::mem::take(part), Some(guard))?.data;
        }
        Ok(case)
    }

    fn rewrite_subquery(&mut self, mut expr: Expr, guard: Option<&Expr>) -> Result<Expr> {
        let Some(subquery) = subquery_of(&expr).map(|it| Arc::clone(&it.subquery)) else { return Ok(expr) };
        let (domain, rows) = self.evaluate(&subquery, guard)?;

        // `DataFusion`'s rules have the logic for NULL, and need only one equality.
        let is_copied = matches!(expr, Expr::SetComparison(_));
        if let Expr::Exists(Exists { subquery: own, .. })
        | Expr::InSubquery(InSubquery { subquery: own, .. })
        | Expr::SetComparison(SetComparison { subquery: own, .. }) = &mut expr
        {
            let outputs = columns(subquery.schema());
            let key = rows.key()?;
            let mut plan = projected(rows.plan, [outputs.clone(), vec![key.clone()]].concat())?;
            if is_copied {
                plan = repeatable_in_optimizer("subquery", plan)?;
            }
            *own = as_subquery(projected(filtered(plan, [key.eq(domain.key_of_outer_row())])?, outputs)?);
            return Ok(expr);
        }
        self.join_value(&subquery, &domain, rows)
    }

    /// Returns the rows of a subquery for all outer rows that meet `guard`.
    fn evaluate(&self, subquery: &LogicalPlan, guard: Option<&Expr>) -> Result<(Domain, Keyed)> {
        let source = filtered(self.source.clone(), guard.cloned())?;
        let domain = Domain::new(subquery, source, self.row_number.as_ref())?;
        let rows = per_key(share_repeated_tables(subquery.clone(), &domain, self.decorrelate)?, &domain)?;
        Ok((domain, Keyed { plan: (self.decorrelate)(rows.plan)?, ..rows }))
    }

    /// Joins the value of a scalar subquery, and returns its expression.
    fn join_value(&mut self, subquery: &LogicalPlan, domain: &Domain, rows: Keyed) -> Result<Expr> {
        let [value] = <[Expr; 1]>::try_from(columns(subquery.schema()))
            .map_err(|_| invalid_query("a subquery that stands for a value must have one column"))?;
        let [result, rows_count] = ["value", "rows"].map(hidden_name);
        let key = rows.key()?;
        if has_one_row_at_most(subquery) {
            let results = projected(rows.plan, vec![key, value.alias(&result)])?;
            self.join(results, &rows.key, domain)?;
            return hidden_column(&self.joined, &result);
        }

        // A second row is an error only where the value is used. As a key, a value of any type has a maximum.
        let fields = subquery.schema().fields();
        let calls = vec![max(row_key(vec![value], fields)).alias(&result), count(lit(1)).alias(&rows_count)];
        let results = Aggregate::try_new(Arc::new(rows.plan), vec![key], calls)?;
        self.join(LogicalPlan::Aggregate(results), &rows.key, domain)?;
        let only = only_row(hidden_column(&self.joined, &result)?, hidden_column(&self.joined, &rows_count)?);
        Ok(row_key_value(only, fields, 0))
    }

    /// Adds the columns of `results`, which has at most one row for each key.
    fn join(&mut self, results: LogicalPlan, key: &str, domain: &Domain) -> Result<()> {
        let results = unordered(results)?;
        let keys = (hidden_column(&results, key)?, domain.key_of_row()?);
        self.joined = join_on_key(results, self.joined.clone(), JoinType::Right, keys, None)?;
        Ok(())
    }

    /// Returns a `LATERAL` join of the outer rows with `subquery`, whose columns have the names of `table`.
    pub(super) fn join_lateral(
        self,
        subquery: &LogicalPlan,
        table: &LogicalPlan,
        join_type: JoinType,
        filter: Option<Expr>,
    ) -> Result<LogicalPlan> {
        let (domain, rows) = self.evaluate(subquery, None)?;
        let numbered =
            columns(subquery.schema()).into_iter().map(|column| column.alias(hidden_name("column")));
        let outputs = numbered.chain([rows.key()?]).collect();
        let results = unordered(projected(rows.plan, outputs)?)?;

        let key = hidden_column(&results, &rows.key)?;
        let outputs = [named_like(columns(results.schema()), table.schema()), vec![key.clone()]].concat();
        let keys = (key, domain.key_of_row()?);
        join_on_key(projected(results, outputs)?, self.joined, join_type.swap(), keys, filter)
    }
}

/// Keeps the order of a subquery's tables from becoming that of the outer rows.
fn unordered(results: LogicalPlan) -> Result<LogicalPlan> {
    let name = format!("{UNORDERED_TABLE}{}", hidden_name(""));
    LogicalPlanBuilder::from(results).alias(TableReference::bare(name))?.build()
}

/// `DataFusion`'s `max_rows` trusts functional dependencies, which can be false.
fn has_one_row_at_most(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.is_empty(),
        LogicalPlan::EmptyRelation(_) => true,
        LogicalPlan::Limit(limit)
            if matches!(limit.get_fetch_type(), Ok(FetchType::Literal(Some(0 | 1)))) =>
        {
            true
        }
        LogicalPlan::Filter(_)
        | LogicalPlan::Limit(_)
        | LogicalPlan::Projection(_)
        | LogicalPlan::Sort(_)
        | LogicalPlan::SubqueryAlias(_) => plan.inputs().into_iter().all(has_one_row_at_most),
        _ => false,
    }
}

/// Returns `value`, and fails if it stands for several rows.
fn only_row(value: Expr, rows: Expr) -> Expr {
    let function =
        from_kernel("only_row", [DataType::Binary, DataType::Int64], DataType::Binary, |[values, rows]| {
            if compute::max(rows.as_primitive::<Int64Type>()).is_some_and(|rows| rows > 1) {
                return Err(rejected(
                    "21000",
                    "more than one row returned by a subquery used as an expression",
                    "choose one with ORDER BY … LIMIT 1, or aggregate them",
                ));
            }
            Ok(Arc::clone(values))
        });
    function.call(vec![value, rows])
}
