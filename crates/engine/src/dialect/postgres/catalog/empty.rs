//! Removes the expressions that are never evaluated, because a system table has no rows or a column only one value.
//!
//! Clients ask about indexes, constraints and domains with correlated subqueries and functions that the engine lacks.
//! Those objects do not exist, so the result does not depend on these expressions. Each rule keeps the rows and the
//! names of the result, and the types of its plain columns and casts.

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Distinct, Expr, GroupByExpr, Ident, JoinConstraint, JoinOperator, OrderByKind, Query,
    Select, SelectItem, SetExpr, SetOperator, Statement, TableAlias, TableFactor, TableWithJoins, Value,
};

use crate::catalog::is_function;
use crate::dialect::macros::is_scalar;
use crate::dialect::parser::{fill_template, parse_select};
use crate::dialect::postgres::catalog::facts::Facts;
use crate::dialect::postgres::catalog::table_function;
use crate::dialect::syntax::{as_path, contains, derived_table, function_name, query_of};
use crate::dialect::walk::{Visitor, walk};

/// Parts of the names of functions that are no aggregates, although the common dialect does not know them.
const SCALAR_NAME_PARTS: [&str; 4] = ["pg_", "generate_subscripts", "json_build_", "jsonb_build_"];

pub(super) fn simplify(statement: &mut Statement, facts: &Facts) -> Result<()> {
    walk(statement, &mut Simplifier { facts })
}

struct Simplifier<'f> {
    facts: &'f Facts,
}

impl Visitor for Simplifier<'_> {
    fn enter_query(&mut self, query: &mut Query) -> Result<()> {
        self.simplify_body(query)
    }

    /// Removes a subquery from a branch of a `CASE` that is never taken.
    fn enter_expr(&mut self, expr: &mut Expr) -> Result<()> {
        let Expr::Case { operand: None, conditions, .. } = expr else { return Ok(()) };
        for branch in conditions {
            if matches!(branch.result, Expr::Subquery(_)) && self.is_never_true(&branch.condition) {
                branch.result = Expr::value(Value::Null);
            }
        }
        Ok(())
    }
}

impl Simplifier<'_> {
    fn simplify_body(&self, query: &mut Query) -> Result<()> {
        if !sorts_by_aggregate(query) {
            if self.is_empty(&query.body) {
                query.order_by = None;
            }
            self.simplify_selects(&mut query.body)?;
        }
        Ok(())
    }

    fn simplify_selects(&self, body: &mut SetExpr) -> Result<()> {
        match body {
            SetExpr::Select(select) if self.has_no_input(select) => {
                if !may_aggregate_all(select) {
                    clear_outputs(select);
                }
                select.from.iter_mut().try_for_each(clear_joins)?;
                select.selection = Some(never_true(select.selection.as_ref())?);
                Ok(())
            }
            SetExpr::SetOperation { left, right, .. } => {
                self.simplify_selects(left)?;
                self.simplify_selects(right)
            }
            _ => Ok(()),
        }
    }

    fn is_empty(&self, body: &SetExpr) -> bool {
        match body {
            SetExpr::Select(select) => self.has_no_input(select) && !may_aggregate_all(select),
            SetExpr::Query(query) => !sorts_by_aggregate(query) && self.is_empty(&query.body),
            SetExpr::SetOperation { left, op: SetOperator::Union, right, .. } => {
                self.is_empty(left) && self.is_empty(right)
            }
            _ => false,
        }
    }

    fn has_no_input(&self, select: &Select) -> bool {
        select.from.iter().any(|tables| self.is_empty_join(tables))
    }

    fn is_empty_join(&self, tables: &TableWithJoins) -> bool {
        use JoinOperator::{CrossJoin, FullOuter, Inner, Join, Left, LeftOuter, Right, RightOuter};
        tables.joins.iter().fold(self.is_empty_table(&tables.relation), |left, join| {
            let right = self.is_empty_table(&join.relation);
            match join.join_operator {
                Join(_) | Inner(_) | CrossJoin(_) => left || right,
                Left(_) | LeftOuter(_) => left,
                Right(_) | RightOuter(_) => right,
                FullOuter(_) => left && right,
                _ => false,
            }
        })
    }

    fn is_empty_table(&self, factor: &TableFactor) -> bool {
        match factor {
            TableFactor::Derived { subquery, .. } => {
                !sorts_by_aggregate(subquery) && self.is_empty(&subquery.body)
            }
            TableFactor::NestedJoin { table_with_joins, .. } => self.is_empty_join(table_with_joins),
            _ if let Some(call) = table_function(factor) => {
                let list = call.only_argument().and_then(|list| self.facts.column(list));
                call.name == "unnest" && list.is_some_and(|(table, column)| table.is_always_null(column))
            }
            _ => self.facts.system_table(factor).is_some_and(|table| self.facts.is_empty(table)),
        }
    }

    /// Returns whether a condition compares a constant column with another text.
    fn is_never_true(&self, condition: &Expr) -> bool {
        let Expr::BinaryOp { left, op: BinaryOperator::Eq, right } = condition else { return false };
        let constant = self.facts.column(left).and_then(|(table, column)| table.constant_text(column));
        matches!((constant, &**right), (Some(constant), Expr::Value(literal))
            if matches!(&literal.value, Value::SingleQuotedString(text) if !text.starts_with(constant)))
    }
}

/// Returns whether a `SELECT` may have a group of all rows, which exists even if there are none.
fn may_aggregate_all(select: &Select) -> bool {
    let is_set =
        |key: &Expr| matches!(key, Expr::Rollup(_) | Expr::Cube(_) | Expr::GroupingSets(_) | Expr::Tuple(_));
    let has_aggregate = |item: &SelectItem| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => may_have_aggregate(expr),
        _ => false,
    };
    match &select.group_by {
        GroupByExpr::All(_) => true,
        GroupByExpr::Expressions(keys, _) if !keys.is_empty() => keys.iter().any(is_set),
        GroupByExpr::Expressions(..) => {
            select.having.is_some() || select.projection.iter().any(has_aggregate)
        }
    }
}

fn sorts_by_aggregate(query: &Query) -> bool {
    let has_groups = matches!(&*query.body, SetExpr::Select(select)
        if matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if !keys.is_empty()));
    !has_groups
        && matches!(query.order_by.as_ref().map(|order| &order.kind), Some(OrderByKind::Expressions(keys))
            if keys.iter().any(|key| may_have_aggregate(&key.expr)))
}

/// A function counts as an aggregate unless it is known not to be one.
fn may_have_aggregate(expr: &Expr) -> bool {
    let may_be_aggregate = |part: &Expr| {
        let Expr::Function(call) = part else { return false };
        let name = function_name(call);
        let is_known = is_scalar(part) || is_function(&name) || name == "array";
        call.over.is_none() && !is_known && !SCALAR_NAME_PARTS.iter().any(|known| name.contains(known))
    };
    contains(expr, may_be_aggregate).unwrap_or(true)
}

/// Replaces the computed outputs of a `SELECT` without rows by NULL, and removes the clauses that may refer to them.
fn clear_outputs(select: &mut Select) {
    for item in &mut select.projection {
        match item {
            SelectItem::ExprWithAlias { expr, .. } if as_path(expr).is_some() => {}
            SelectItem::ExprWithAlias { expr: Expr::Cast { expr: value, .. }, .. } => {
                **value = Expr::value(Value::Null);
            }
            SelectItem::ExprWithAlias { expr, .. } => *expr = Expr::value(Value::Null),
            _ => {}
        }
    }
    if matches!(select.distinct, Some(Distinct::On(_))) {
        select.distinct = None;
    }
    select.group_by = GroupByExpr::Expressions(Vec::new(), Vec::new());
    select.having = None;
    select.qualify = None;
    select.named_window.clear();
}

/// Removes the conditions and the functions from a `FROM` clause whose rows are not needed.
fn clear_joins(tables: &mut TableWithJoins) -> Result<()> {
    use JoinOperator::{FullOuter, Inner, Join, Left, LeftOuter, Right, RightOuter};
    clear_table(&mut tables.relation)?;
    for join in &mut tables.joins {
        clear_table(&mut join.relation)?;
        if let Join(on) | Inner(on) | Left(on) | LeftOuter(on) | Right(on) | RightOuter(on) | FullOuter(on) =
            &mut join.join_operator
            && let JoinConstraint::On(condition) = on
        {
            *condition = never_true(Some(condition))?;
        }
    }
    Ok(())
}

/// Replaces a table that may use the columns of others by one with the same columns, all NULL.
fn clear_table(factor: &mut TableFactor) -> Result<()> {
    if let TableFactor::NestedJoin { table_with_joins, .. } = factor {
        return clear_joins(table_with_joins);
    }
    let (alias, own_names) = match &*factor {
        TableFactor::Derived { lateral: true, subquery, alias: Some(alias), .. } => {
            match output_names(subquery) {
                Some(names) => (alias.clone(), names),
                None => return Ok(()),
            }
        }
        other if let Some(call) = table_function(other) => {
            let ordinality = call.has_ordinality.then(|| Ident::new("ordinality"));
            (call.alias(), [call.alias().name].into_iter().chain(ordinality).collect())
        }
        _ => return Ok(()),
    };
    let renamed = alias.columns.iter().map(|column| column.name.clone());
    let names = renamed.chain(own_names.into_iter().skip(alias.columns.len()));
    let null = |alias| SelectItem::ExprWithAlias { expr: Expr::value(Value::Null), alias };
    let select = Select { projection: names.map(null).collect(), ..parse_select("SELECT 1")? };
    let alias = TableAlias { columns: Vec::new(), ..alias };
    *factor = derived_table(query_of(SetExpr::Select(Box::new(select))), Some(alias));
    Ok(())
}

/// Returns `None` if the query has a wildcard, or is no plain `SELECT`.
fn output_names(query: &Query) -> Option<Vec<Ident>> {
    let SetExpr::Select(select) = &*query.body else { return None };
    let name = |item: &SelectItem| match item {
        SelectItem::ExprWithAlias { alias, .. } => Some(alias.clone()),
        SelectItem::UnnamedExpr(column) => as_path(column)?.last().cloned(),
        _ => None,
    };
    select.projection.iter().map(name).collect()
}

/// Returns `false`, and with it the comparisons of `condition` that give an unbound parameter the type of a column.
fn never_true(condition: Option<&Expr>) -> Result<Expr> {
    use BinaryOperator::{And, Or};
    let is_parameter =
        |expr: &Expr| matches!(expr, Expr::Value(it) if matches!(it.value, Value::Placeholder(_)));

    let mut result = Expr::value(Value::Boolean(false));
    let mut parts = Vec::from_iter(condition);
    while let Some(part) = parts.pop() {
        let operands: Vec<&Expr> = match part {
            Expr::Nested(inner) | Expr::UnaryOp { expr: inner, .. } => {
                parts.push(inner);
                continue;
            }
            Expr::BinaryOp { left, op: And | Or, right } => {
                parts.extend([&**left, &**right]);
                continue;
            }
            Expr::BinaryOp { left, right, .. }
            | Expr::AnyOp { left, right, .. }
            | Expr::AllOp { left, right, .. } => {
                vec![left, right]
            }
            Expr::InList { expr, list, .. } => list.iter().chain([&**expr]).collect(),
            Expr::Between { expr, low, high, .. } => vec![expr, low, high],
            _ => continue,
        };

        let is_plain = |operand: &&Expr| as_path(operand).is_some() || matches!(operand, Expr::Value(_));
        if operands.iter().all(is_plain) && operands.into_iter().any(is_parameter) {
            result = fill_template("$1 AND $2", &[&result, part])?;
        }
    }
    Ok(result)
}
