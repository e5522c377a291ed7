//! The planner hook that resolves the names of each `SELECT`, once its `FROM` clause is planned.
//!
//! `DataFusion` has no hook for a `SELECT`, only one for a table. So [`prepare`] turns each `SELECT …` into
//! `SELECT * FROM TABLE((SELECT …))`, which `DataFusion` hands to [`SelectPlanner`] when the CTEs and the outer queries
//! are known. The hook hands a finished plan back to `DataFusion` as `TABLE(index)`. With an alias, the table is the
//! body of a CTE.

use std::sync::{Arc, Mutex};
use std::{iter, mem, ptr};

use datafusion::common::internal_datafusion_err;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::execution::SessionState;
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::logical_expr::{self, LogicalPlan};
use datafusion::sql::sqlparser::ast::{
    AccessExpr, Expr, GroupByExpr, Ident, Query, Select, SetExpr, SetQuantifier, Statement, TableFactor,
    TableWithJoins,
};

use crate::dialect::binder::Binder;
use crate::dialect::common_types::{unify_column, with_final_types};
use crate::dialect::outputs::{rename_columns, select_keys_beside_unnest, with_final_names, without_columns};
use crate::dialect::parser::parse_select;
use crate::dialect::postgres::plan_set_operation;
use crate::dialect::relations::table_names;
use crate::dialect::scope::{Scope, is_same_name};
use crate::dialect::series;
use crate::dialect::syntax::{
    as_path, call_of, contains, derived_table, field_access, is_subquery, query_of, select_all,
    set_operations, single_table, table_alias,
};
use crate::dialect::values::plan_values;
use crate::dialect::walk::{Visitor, walk};
use crate::ipc::locked;
use crate::optimizer::hide_dependencies;
use crate::semantics::Semantics;
use crate::subplans::wrapped_cte_body;

/// The hook for one statement.
#[derive(Debug)]
pub(super) struct SelectPlanner {
    pub(super) state: SessionState,
    /// The plans that `TABLE(index)` stands for.
    plans: Mutex<Vec<LogicalPlan>>,
    /// The scopes of the enclosing queries, outermost first.
    outer_scopes: Mutex<Vec<Arc<Scope>>>,
}

impl RelationPlanner for SelectPlanner {
    fn plan_relation(
        &self,
        relation: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<RelationPlanning> {
        let plan = match relation {
            TableFactor::TableFunction { expr: Expr::Subquery(body), alias: Some(_) } => {
                wrapped_cte_body(with_final_types(context.plan(derived_table(body, None))?)?)?
            }
            TableFactor::TableFunction { expr: Expr::Subquery(query), .. } => {
                self.plan_query(query, context)?
            }
            TableFactor::TableFunction { expr: Expr::Identifier(index), .. } => {
                let plan =
                    index.value.parse().ok().and_then(|index: usize| locked(&self.plans).get(index).cloned());
                plan.ok_or_else(|| internal_datafusion_err!("there is no plan {index}"))?
            }
            other => return Ok(RelationPlanning::Original(Box::new(other))),
        };
        Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(plan, None))))
    }
}

impl SelectPlanner {
    pub(super) fn new(state: SessionState) -> SelectPlanner {
        SelectPlanner { state, plans: Mutex::default(), outer_scopes: Mutex::default() }
    }

    fn plan_query(
        &self,
        mut query: Box<Query>,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<LogicalPlan> {
        let semantics = Semantics::of(&self.state);
        let Query { body, order_by, .. } = &mut *query;
        let SetExpr::Select(select) = &mut **body else {
            if has_union_by_name(body) {
                self.unify_spellings(body, &mut Vec::new(), context)?;
            } else if semantics == Semantics::Postgres {
                return plan_set_operation(*query.body, context);
            } else if let SetExpr::Values(values) = &mut **body {
                return plan_values(mem::take(&mut values.rows), context, unify_column);
            }
            return context.plan(derived_table(query, None));
        };

        let input = self.plan_from(mem::take(&mut select.from), context)?;
        let has_dependencies = !input.plan.schema().functional_dependencies().is_empty();
        let table = hide_dependencies(input.plan.clone())?.data;
        let schema = Arc::clone(table.schema());
        select.from = vec![single_table(self.as_table(table))];

        let scope = Arc::new(input.scope);
        let binder = self.binder(Arc::clone(&scope));
        let outputs = self.within(&scope, || binder.bind_select(select, order_by, &schema, context))?;
        let sort_keys = select_keys_beside_unnest(select, order_by)?;

        let is_grouped = !matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
        let second_attempt = (has_dependencies && is_grouped).then(|| query.clone());
        let mut plan = self.within(&scope, || context.plan(derived_table(query, None)));
        // Only a query that groups by a key and selects other columns of its table needs the dependencies.
        if plan.is_err()
            && let Some(mut query) = second_attempt
            && let SetExpr::Select(select) = &mut *query.body
        {
            select.from = vec![single_table(self.as_table(input.plan))];
            plan = self.within(&scope, || context.plan(derived_table(query, None)));
        }

        with_final_names(without_columns(plan?, &sort_keys)?, &outputs, semantics)
    }

    /// Plans each operand of a set operation, and spells its columns as the `earlier` ones do. `DataFusion` would not
    /// match `id` with `ID` in a `UNION BY NAME`.
    fn unify_spellings(
        &self,
        operand: &mut SetExpr,
        earlier: &mut Vec<String>,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<()> {
        if let SetExpr::SetOperation { left, right, .. } = operand {
            self.unify_spellings(left, earlier, context)?;
            return self.unify_spellings(right, earlier, context);
        }
        let plan = rename_columns(context.plan(derived_table(query_of(operand.clone()), None))?, |column| {
            earlier.iter().find(|name| is_same_name(name, &column.name)).unwrap_or(&column.name).clone()
        })?;
        earlier.extend(plan.schema().fields().iter().map(|field| field.name().clone()));
        *operand = SetExpr::Select(Box::new(select_all(single_table(self.as_table(plan)))?));
        Ok(())
    }

    /// Returns a table that stands for a finished plan. Its columns keep their qualifiers.
    pub(super) fn as_table(&self, plan: LogicalPlan) -> TableFactor {
        let mut plans = locked(&self.plans);
        let index = Ident::new(plans.len().to_string());
        plans.push(plan);
        TableFactor::TableFunction { expr: Expr::Identifier(index), alias: None }
    }

    pub(super) fn binder(&self, scope: Arc<Scope>) -> Binder<'_> {
        Binder::new(&self.state, scope, locked(&self.outer_scopes).clone())
    }

    /// Runs `plan`, and lets the subqueries that it meets see `scope`.
    pub(super) fn within<T>(&self, scope: &Arc<Scope>, plan: impl FnOnce() -> T) -> T {
        locked(&self.outer_scopes).push(Arc::clone(scope));
        let result = plan();
        locked(&self.outer_scopes).pop();
        result
    }
}

/// Brings a statement into the form that [`SelectPlanner`] expects. No rewrite of the syntax tree may follow.
pub(super) fn prepare(statement: &mut Statement, semantics: Semantics) -> Result<()> {
    walk(statement, &mut Preparer { semantics, anonymous_subqueries: 0, recursive_ctes: Vec::new() })
}

struct Preparer {
    semantics: Semantics,
    anonymous_subqueries: u32,
    /// The addresses of the queries that read their own result. `DataFusion` must see their `UNION` itself.
    recursive_ctes: Vec<*const Query>,
}

impl Visitor for Preparer {
    /// Removes the parentheses in `(SELECT …) ORDER BY …`, whose keys may refer to the tables inside.
    fn enter_query(&mut self, query: &mut Query) -> Result<()> {
        if let SetExpr::Query(inner) = &*query.body
            && inner.with.is_none()
            && inner.order_by.is_none()
            && inner.limit_clause.is_none()
        {
            let body = inner.body.clone();
            query.body = body;
        }
        for cte in query.with.iter_mut().filter(|with| with.recursive).flat_map(|with| &mut with.cte_tables) {
            if table_names(&mut cte.query)?.contains(&cte.alias.name.value) {
                self.recursive_ctes.push(ptr::from_ref(&*cte.query));
            }
        }
        Ok(())
    }

    fn enter_table(&mut self, factor: &mut TableFactor) -> Result<()> {
        if let TableFactor::NestedJoin { table_with_joins, alias: alias @ Some(_) } = factor {
            let select = select_all((**table_with_joins).clone())?;
            *factor = derived_table(query_of(SetExpr::Select(Box::new(select))), alias.take());
        }
        // Each column needs a qualifier, so that it can be told from an alias, and from the columns of other tables.
        if let TableFactor::Derived { alias: alias @ None, .. } = factor {
            self.anonymous_subqueries += 1;
            *alias = Some(table_alias(Ident::new(format!("subquery_{}", self.anonymous_subqueries))));
        }
        Ok(())
    }

    fn enter_expr(&mut self, expr: &mut Expr) -> Result<()> {
        // `DataFusion` plans the elements of a list literal without the CTEs and the outer queries.
        let needs_context = |part: &Expr| as_path(part).is_some() || is_subquery(part);
        if matches!(expr, Expr::Array(_))
            && contains(expr, needs_context)?
            && let Expr::Array(list) = expr
        {
            *expr = call_of("make_array", mem::take(&mut list.elem));
        }

        // In `a.b[1].c`, the names before the first subscript form a path. The later ones can only be struct fields.
        let Expr::CompoundFieldAccess { root, access_chain } = expr else { return Ok(()) };
        if let Expr::Identifier(first) = &**root {
            let mut path = vec![first.clone()];
            while let Some(AccessExpr::Dot(Expr::Identifier(next))) = access_chain.first() {
                path.push(next.clone());
                access_chain.remove(0);
                **root = Expr::CompoundIdentifier(path.clone());
            }
        }
        for step in access_chain {
            if let AccessExpr::Dot(Expr::Identifier(name)) = step {
                *step = field_access(&name.value);
            }
        }
        Ok(())
    }

    fn enter_select(&mut self, select: &mut Select) -> Result<()> {
        let tables = select.from.iter_mut().flat_map(|tables| {
            iter::once(&mut tables.relation).chain(tables.joins.iter_mut().map(|join| &mut join.relation))
        });
        tables.skip(1).try_for_each(series::as_lateral_subquery)
    }

    fn leave_select(&mut self, select: &mut Select) -> Result<()> {
        let inner = mem::replace(select, parse_select("SELECT *")?);
        *select = through_hook(SetExpr::Select(Box::new(inner)))?;
        Ok(())
    }

    /// Moves the `ORDER BY` to the inner `SELECT`, whose tables it may refer to. A set operation gets a `SELECT` for that.
    fn leave_query(&mut self, query: &mut Query) -> Result<()> {
        let needs_common_types = self.semantics == Semantics::Postgres
            && matches!(*query.body, SetExpr::SetOperation { .. } | SetExpr::Values(_))
            && !self.recursive_ctes.contains(&ptr::from_ref(query));
        if !needs_common_types {
            values_through_hook(&mut query.body)?;
        }
        if !matches!(*query.body, SetExpr::Select(_))
            && (query.order_by.is_some() || has_union_by_name(&query.body) || needs_common_types)
        {
            let mut select = through_hook((*query.body).clone())?;
            self.leave_select(&mut select)?;
            *query.body = SetExpr::Select(Box::new(select));
        }
        if let SetExpr::Select(wrapper) = &mut *query.body
            && let [TableWithJoins { relation, .. }] = &mut wrapper.from[..]
            && let TableFactor::TableFunction { expr: Expr::Subquery(inner), .. } = relation
        {
            inner.order_by = query.order_by.take();
        }

        for cte in query.with.iter_mut().flat_map(|with| &mut with.cte_tables) {
            if !self.recursive_ctes.contains(&ptr::from_ref(&*cte.query)) {
                let alias = Some(table_alias(cte.alias.name.clone()));
                let body = TableFactor::TableFunction { expr: Expr::Subquery(cte.query.clone()), alias };
                *cte.query = *query_of(SetExpr::Select(Box::new(select_all(single_table(body))?)));
            }
        }
        Ok(())
    }
}

/// Builds `SELECT * FROM TABLE((body))`.
fn through_hook(body: SetExpr) -> Result<Select> {
    select_all(single_table(TableFactor::TableFunction { expr: Expr::Subquery(query_of(body)), alias: None }))
}

/// Hands each `VALUES` of a query's body to the hook, also as an operand of a set operation.
fn values_through_hook(body: &mut SetExpr) -> Result<()> {
    let mut operands = vec![body];
    while let Some(operand) = operands.pop() {
        match operand {
            SetExpr::SetOperation { left, right, .. } => operands.extend([&mut **left, &mut **right]),
            SetExpr::Values(_) => {
                let select = through_hook(operand.clone())?;
                *operand = SetExpr::Select(Box::new(through_hook(SetExpr::Select(Box::new(select)))?));
            }
            _ => {}
        }
    }
    Ok(())
}

fn has_union_by_name(body: &SetExpr) -> bool {
    use SetQuantifier::{AllByName, ByName, DistinctByName};
    set_operations(body).any(|(_, quantifier)| matches!(quantifier, ByName | AllByName | DistinctByName))
}

/// Removes the projections of the `SELECT *` that [`prepare`] has added. `DataFusion` recognizes some subqueries by
/// their top node.
pub(super) fn without_wrappers(plan: LogicalPlan) -> Result<LogicalPlan> {
    use LogicalPlan::{Distinct, Projection, Sort};
    let unwrapped = plan.transform_down_with_subqueries(|node| match node {
        Projection(wrapper)
            if matches!(*wrapper.input, Projection(_) | Sort(_) | Distinct(_))
                && wrapper.expr.iter().all(|expr| matches!(expr, logical_expr::Expr::Column(_)))
                && wrapper.schema.columns() == wrapper.input.schema().columns() =>
        {
            Ok(Transformed::yes(Arc::unwrap_or_clone(wrapper.input)))
        }
        other => Ok(Transformed::no(other)),
    })?;
    Ok(unwrapped.data)
}
