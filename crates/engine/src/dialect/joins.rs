//! Plans a `FROM` clause join by join, so that each `ON`, `USING` and `unnest` sees the columns before it.

use std::iter;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{TableReference, internal_err};
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::planner::RelationPlannerContext;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder, ident, lit};
use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, Ident, Join, JoinConstraint, JoinOperator, SelectItem, SetExpr,
    TableAlias, TableFactor, TableWithJoins, Value,
};
use engine_rows::postgres::json::entry_fields;
use engine_rows::postgres::sql_error;
use engine_rows::query_error;

use crate::catalog::hidden_columns;
use crate::dialect::asof;
use crate::dialect::common_types::with_final_types;
use crate::dialect::outputs::rename_columns;
use crate::dialect::parser::fill_template;
use crate::dialect::planner::SelectPlanner;
use crate::dialect::scope::{Column, SCALAR_COLUMN, Scope, is_same_name};
use crate::dialect::syntax::{
    conjunction, derived_table, query_of, quoted, select_all, single_table, with_fields,
};
use crate::error::invalid_query;
use crate::outer_references::{as_subquery, is_correlated};
use crate::plans::{columns, extended, filtered, hidden_name, projected};
use crate::semantics::Semantics;

const CROSS_JOIN: JoinOperator = JoinOperator::CrossJoin(JoinConstraint::None);

/// The plan of a `FROM` clause or of a part of it, with the names of its columns.
pub(super) struct Input {
    pub(super) plan: LogicalPlan,
    pub(super) scope: Scope,
}

impl Input {
    fn new(plan: LogicalPlan) -> Input {
        Input { scope: Scope::new(plan.schema()), plan }
    }

    /// Takes a table whose last `hidden` columns are system columns.
    fn of_table(plan: LogicalPlan, hidden: usize) -> Input {
        let mut input = Input::new(plan);
        for column in input.scope.columns.iter_mut().rev().take(hidden) {
            column.is_system = true;
        }
        input
    }

    fn single_row() -> Result<Input> {
        LogicalPlanBuilder::empty(true).build().map(Input::new)
    }
}

impl SelectPlanner {
    pub(super) fn plan_from(
        &self,
        from: Vec<TableWithJoins>,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<Input> {
        let mut from = from.into_iter();
        let Some(first) = from.next() else { return Input::single_row() };
        let mut input = self.plan_tables(first, context)?;
        for tables in from {
            // A comma binds less tightly than `JOIN`, but a lateral table must see the tables before the comma. Joining
            // from left to right gives the same rows, unless a join keeps the unmatched rows of its right side.
            if tables.joins.iter().any(|join| keeps_right_rows(&join.join_operator))
                || !iter::once(&tables.relation)
                    .chain(tables.joins.iter().map(|join| &join.relation))
                    .any(is_lateral)
            {
                let right = self.plan_tables(tables, context)?;
                input = self.join(input, right, CROSS_JOIN, context)?;
            } else {
                for join in iter::once(new_join(tables.relation, CROSS_JOIN)).chain(tables.joins) {
                    input = self.plan_join(input, join, context)?;
                }
            }
        }
        Ok(input)
    }

    fn plan_tables(&self, tables: TableWithJoins, context: &mut dyn RelationPlannerContext) -> Result<Input> {
        let first = self.plan_table(tables.relation, context)?;
        tables.joins.into_iter().try_fold(first, |left, join| self.plan_join(left, join, context))
    }

    fn plan_table(&self, mut factor: TableFactor, context: &mut dyn RelationPlannerContext) -> Result<Input> {
        if let Some(unnest) = Unnest::from_table(&factor) {
            return self.plan_unnest(Input::single_row()?, unnest, &CROSS_JOIN, context);
        }
        if let TableFactor::NestedJoin { table_with_joins, .. } = factor {
            return self.plan_tables(*table_with_joins, context);
        }
        // The arguments of a table function can use the outer queries.
        if let TableFactor::Table { args: Some(arguments), .. } = &mut factor {
            self.binder(Arc::default()).bind_inputs(arguments)?;
        }

        let is_postgres = Semantics::of(&self.state) == Semantics::Postgres;
        let is_function =
            matches!(factor, TableFactor::Table { args: Some(_), .. } | TableFactor::Function { .. });
        let alias = match &mut factor {
            TableFactor::Table { alias, args: None, .. } | TableFactor::Derived { alias, .. }
                if is_postgres =>
            {
                alias.take_if(|alias| !alias.columns.is_empty())
            }
            _ => None,
        };
        let mut plan = with_final_types(context.plan(factor)?)?;
        let hidden = hidden_columns(&plan);
        let is_scalar = is_function || plan.schema().has_column_with_unqualified_name(SCALAR_COLUMN);
        if let Some(alias) = alias {
            plan = with_alias(plan, alias, hidden)?;
        }
        let mut input = Input::of_table(plan, hidden);
        if let [column] = &mut input.scope.columns[..] {
            column.is_whole_row = is_postgres && is_scalar;
        }
        Ok(input)
    }

    fn plan_join(&self, left: Input, join: Join, context: &mut dyn RelationPlannerContext) -> Result<Input> {
        if let Some(unnest) = Unnest::from_table(&join.relation) {
            return self.plan_unnest(left, unnest, &join.join_operator, context);
        }
        let right = if !is_lateral(&join.relation) {
            self.plan_table(join.relation, context)?
        } else if keeps_right_rows(&join.join_operator) {
            return Err(invalid_query("a RIGHT or FULL JOIN cannot be LATERAL"));
        } else {
            // `DataFusion` plans a lateral subquery only as part of a join.
            let both = nested_join(self.as_table(left.plan.clone()), new_join(join.relation, CROSS_JOIN));
            match self.within(&Arc::new(left.scope.clone()), || context.plan(both))? {
                LogicalPlan::Join(both) => {
                    Input::new(marked_as_lateral(with_final_types(Arc::unwrap_or_clone(both.right))?)?)
                }
                _ => return internal_err!("a lateral join is no join"),
            }
        };
        self.join(left, right, join.join_operator, context)
    }

    fn join(
        &self,
        mut left: Input,
        mut right: Input,
        mut operator: JoinOperator,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<Input> {
        operator = match operator {
            JoinOperator::Semi(constraint) => JoinOperator::LeftSemi(constraint),
            JoinOperator::Anti(constraint) => JoinOperator::LeftAnti(constraint),
            other => other,
        };
        let is_inner_asof = asof::is_inner(&operator);
        let has_using = matches!(operator, JoinOperator::AsOf { constraint: JoinConstraint::Using(_), .. });

        let both = Arc::new(Scope { columns: [&left.scope.columns[..], &right.scope.columns].concat() });
        self.binder(Arc::clone(&both)).bind_inputs(&mut operator)?;
        merge_keys(&mut left.scope, &mut right.scope, &mut operator, Semantics::of(&self.state))?;
        asof::move_inequality(&mut operator, has_using, &mut |operand| {
            context.sql_to_expr(operand.clone(), right.plan.schema()).is_ok_and(|it| it.any_column_refs())
        })?;

        if keeps_right_rows(&operator) {
            left.scope.mark_as_padded();
        }
        if keeps_left_rows(&operator) && !is_inner_asof {
            right.scope.mark_as_padded();
        }
        let columns = match operator {
            JoinOperator::LeftSemi(_) | JoinOperator::LeftAnti(_) => left.scope.columns,
            JoinOperator::RightSemi(_) | JoinOperator::RightAnti(_) => {
                Scope::new(right.plan.schema()).columns
            }
            _ => [left.scope.columns, right.scope.columns].concat(),
        };
        let scope = Scope { columns };

        let mut plan_join = |right| {
            let join = nested_join(
                self.as_table(left.plan.clone()),
                new_join(self.as_table(right), operator.clone()),
            );
            self.within(&both, || context.plan(join))
        };
        let plan =
            if is_inner_asof { only_matches(right.plan, &mut plan_join)? } else { plan_join(right.plan)? };
        Ok(Input { plan, scope })
    }

    /// Plans `left, unnest(list)` as `SELECT *, unnest(list) FROM left`, the only form in which `DataFusion` can unnest a
    /// column.
    fn plan_unnest(
        &self,
        left: Input,
        Unnest { mut list, alias }: Unnest,
        operator: &JoinOperator,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<Input> {
        let template = unnest_template(operator)?;
        let scope = Arc::new(left.scope);
        self.binder(Arc::clone(&scope)).bind_inputs(&mut list)?;
        let table = alias.as_ref().map_or("unnest", |alias| &alias.name.value);
        let names = alias.as_ref().map_or(&[][..], |alias| &alias.columns);
        let name = names.first().map(|column| column.name.value.as_str());
        // The element has no qualifier in the plan, so its label must differ from all names and aliases.
        let label = format!("{}#element{}", name.unwrap_or(table), left.plan.schema().fields().len());

        let mut select = select_all(single_table(self.as_table(left.plan)))?;
        if scope.columns.is_empty() {
            select.projection.clear();
        }
        let expr = fill_template(template, &[&list])?;
        select.projection.push(SelectItem::ExprWithAlias { expr, alias: quoted(&label) });
        let rows = derived_table(query_of(SetExpr::Select(Box::new(select))), None);
        let plan = self.within(&scope, || context.plan(rows))?;

        let Ok(field) = plan.schema().field_with_unqualified_name(&label) else {
            let hint = "to get the fields of a struct, write SELECT name.*";
            return Err(query_error("unnest in FROM takes a list", hint));
        };
        let element = Column {
            table: Some(table.to_owned()),
            is_padded: keeps_left_rows(operator),
            is_whole_row: Semantics::of(&self.state) == Semantics::Postgres,
            ..Column::new(None, field)
        };

        let mut scope = Arc::unwrap_or_clone(scope);
        // The rows of `jsonb_each` have two columns.
        if let Some(fields) = entry_fields(field.data_type()) {
            if names.len() > fields.len() {
                return Err(too_many_names(table));
            }
            let mut names = names.iter().map(|column| column.name.value.as_str());
            for field in fields {
                scope.columns.push(Column {
                    name: names.next().unwrap_or(field.name().trim_start_matches('#')).to_owned(),
                    data_type: field.data_type().clone(),
                    value: with_fields(element.value.clone(), &[quoted(field.name())]),
                    is_whole_row: false,
                    ..element.clone()
                });
            }
        } else if names.len() > 1 {
            return Err(invalid_query(format!("{table} has one column, because it unnests one list")));
        } else if let Some(name) = name {
            scope.columns.push(Column { name: name.to_owned(), ..element });
        } else {
            // Without a column alias, the element is both `table` and `table.unnest`.
            scope.columns.push(Column { name: "unnest".to_owned(), is_hidden: true, ..element.clone() });
            scope.columns.push(Column { table: None, name: table.to_owned(), ..element });
        }
        Ok(Input { plan, scope })
    }
}

/// Plans a left join with `right`, and drops the rows that have no match.
fn only_matches(
    right: LogicalPlan,
    plan_join: &mut dyn FnMut(LogicalPlan) -> Result<LogicalPlan>,
) -> Result<LogicalPlan> {
    let marker = hidden_name("matched");
    let joined = plan_join(extended(right, [lit(true).alias(&marker)])?)?;
    let mut outputs = columns(joined.schema());
    outputs.pop();
    projected(filtered(joined, [ident(marker).is_not_null()])?, outputs)
}

/// Marks a table that uses the outer row. `DataFusion` misses one that does so only in its own subqueries.
fn marked_as_lateral(table: LogicalPlan) -> Result<LogicalPlan> {
    if !is_correlated(&table)? {
        return Ok(table);
    }
    let mark = |rows| Ok(Transformed::yes(LogicalPlan::Subquery(as_subquery(rows))));
    let marked =
        if matches!(table, LogicalPlan::SubqueryAlias(_)) { table.map_children(mark)? } else { mark(table)? };
    Ok(marked.data)
}

/// Applies an alias that may name only the first columns. `DataFusion` needs a name for each.
fn with_alias(plan: LogicalPlan, alias: TableAlias, hidden: usize) -> Result<LogicalPlan> {
    let table = alias.name.value;
    let count = plan.schema().fields().len() - hidden;
    if alias.columns.len() > count {
        return Err(too_many_names(&table));
    }
    let mut names = alias.columns.into_iter().map(|column| column.name.value);
    let plan = rename_columns(plan, |column| names.next().unwrap_or_else(|| column.name.clone()))?;
    LogicalPlanBuilder::from(plan).alias(TableReference::bare(table))?.build()
}

fn too_many_names(table: &str) -> DataFusionError {
    sql_error("42P10", format!("{table} has fewer columns than its alias names"))
}

/// `unnest(list) AS alias` in a `FROM` clause.
struct Unnest {
    list: Expr,
    alias: Option<TableAlias>,
}

impl Unnest {
    fn from_table(factor: &TableFactor) -> Option<Unnest> {
        let (name, args, alias) = match factor {
            TableFactor::Table { name, args: Some(args), alias, .. } => (name, &args.args, alias),
            TableFactor::Function { name, args, alias, .. } => (name, args, alias),
            _ => return None,
        };
        let [FunctionArg::Unnamed(FunctionArgExpr::Expr(list))] = &args[..] else { return None };
        is_same_name(&name.to_string(), "unnest").then(|| Unnest { list: list.clone(), alias: alias.clone() })
    }
}

fn unnest_template(operator: &JoinOperator) -> Result<&'static str> {
    use JoinOperator::{CrossJoin, Inner, Join, Left, LeftOuter};
    let always = JoinConstraint::On(Expr::value(Value::Boolean(true)));
    match operator {
        CrossJoin(JoinConstraint::None) => Ok("unnest($1)"),
        Join(on) | Inner(on) if *on == always => Ok("unnest($1)"),
        Left(on) | LeftOuter(on) if *on == always => Ok("unnest_outer($1)"),
        _ => Err(query_error(
            "a join with unnest cannot have a condition",
            "write CROSS JOIN unnest(…) with a WHERE, or LEFT JOIN unnest(…) ON true",
        )),
    }
}

fn is_lateral(factor: &TableFactor) -> bool {
    matches!(factor, TableFactor::Derived { lateral: true, .. } | TableFactor::Function { lateral: true, .. })
        || Unnest::from_table(factor).is_some()
}

fn keeps_left_rows(operator: &JoinOperator) -> bool {
    use JoinOperator::{AsOf, FullOuter, Left, LeftOuter};
    matches!(operator, Left(_) | LeftOuter(_) | FullOuter(_) | AsOf { .. })
}

fn keeps_right_rows(operator: &JoinOperator) -> bool {
    use JoinOperator::{FullOuter, Right, RightAnti, RightOuter, RightSemi};
    matches!(operator, Right(_) | RightOuter(_) | RightSemi(_) | RightAnti(_) | FullOuter(_))
}

fn new_join(relation: TableFactor, join_operator: JoinOperator) -> Join {
    Join { relation, global: false, join_operator }
}

fn nested_join(relation: TableFactor, join: Join) -> TableFactor {
    let tables = TableWithJoins { relation, joins: vec![join] };
    TableFactor::NestedJoin { table_with_joins: Box::new(tables), alias: None }
}

/// Turns `USING` and `NATURAL` into `ON`, and merges both columns of each key into one. `DataFusion` would take a key
/// from either table, even from the side that an outer join has padded with NULLs.
///
/// In `PostgreSQL`, the merged keys are the first columns, and have the common type of both sides.
fn merge_keys(
    left: &mut Scope,
    right: &mut Scope,
    operator: &mut JoinOperator,
    semantics: Semantics,
) -> Result<()> {
    use JoinOperator as Op;
    let (left_value, right_value) = match semantics {
        Semantics::DuckDb => ("$1", "$2"),
        Semantics::Postgres => ("pg_call('with_common_type', $1, $2)", "pg_call('with_common_type', $2, $1)"),
    };
    let (merged, constraint) = match operator {
        Op::FullOuter(constraint) => ("coalesce($1, $2)", constraint),
        Op::Right(constraint) | Op::RightOuter(constraint) => (right_value, constraint),
        Op::Join(constraint)
        | Op::Inner(constraint)
        | Op::Left(constraint)
        | Op::LeftOuter(constraint)
        | Op::LeftSemi(constraint)
        | Op::LeftAnti(constraint)
        | Op::RightSemi(constraint)
        | Op::RightAnti(constraint)
        | Op::AsOf { constraint, .. } => (left_value, constraint),
        _ => return Ok(()),
    };

    let names: Vec<Ident> = match constraint {
        JoinConstraint::Using(names) => {
            names.iter().filter_map(|name| name.0.last()?.as_ident()).cloned().collect()
        }
        JoinConstraint::Natural => {
            let on_right = |name| {
                right.columns.iter().any(|it| !it.is_hidden && !it.is_system && is_same_name(&it.name, name))
            };
            let shared = left
                .columns
                .iter()
                .filter(|column| !column.is_hidden && !column.is_system && on_right(&column.name));
            shared.map(|column| quoted(&column.name)).collect()
        }
        JoinConstraint::On(_) | JoinConstraint::None => return Ok(()),
    };

    let mut equalities = Vec::new();
    for name in names {
        let (index, left_key) = hide_key(left, &name)?;
        let (_, right_key) = hide_key(right, &name)?;
        let index = if semantics == Semantics::Postgres { equalities.len() } else { index };
        let sides = [&left_key.value, &right_key.value];
        equalities.push(fill_template("$1 = $2", &sides)?);
        left.columns.insert(index, Column { table: None, value: fill_template(merged, &sides)?, ..left_key });
    }

    *constraint = conjunction(equalities).map_or(JoinConstraint::None, JoinConstraint::On);
    Ok(())
}

/// Hides one side of a join key. Returns its index, and the column as it was.
fn hide_key(scope: &mut Scope, name: &Ident) -> Result<(usize, Column)> {
    if let Some(index) = scope.position(None, name)?
        && let Some(column) = scope.columns.get_mut(index)
    {
        let visible = column.clone();
        column.is_hidden = true;
        return Ok((index, visible));
    }
    Err(scope.unknown(std::slice::from_ref(name)))
}
