//! `Binder`: resolves the names in the clauses of one `SELECT`.
//!
//! | clause | a name is, by priority |
//! |---|---|
//! | select list, `ON`, `WHERE`, an aggregate's arguments | a column, a column of an outer query, an earlier output |
//! | `GROUP BY` | a column, an output |
//! | `HAVING`, `QUALIFY` | a column (only a grouped one if the query has groups), an output |
//! | `ORDER BY`, `DISTINCT ON` | an alias or a selected column, and then as in `HAVING` |
//!
//! On the `PostgreSQL` port, a name in an expression of `ORDER BY` is as in `HAVING`, and an exact spelling comes before
//! one that differs in case.

use std::mem;
use std::sync::Arc;

use datafusion::common::tree_node::TreeNode;
use datafusion::common::{DFSchema, not_impl_err};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::SessionState;
use datafusion::logical_expr;
use datafusion::logical_expr::planner::RelationPlannerContext;
use datafusion::sql::sqlparser::ast::{
    AccessExpr, Distinct, Expr, GroupByExpr, Ident, OrderBy, OrderByKind, Select, SelectItem,
    SelectItemQualifiedWildcardKind, Value, ValueWithSpan, VisitMut,
};

use crate::dialect::outputs::{Origin, Output, assign_names};
use crate::dialect::parser::fill_template;
use crate::dialect::postgres::with_whole_row;
use crate::dialect::scope::{Scope, is_same_name};
use crate::dialect::syntax::{
    as_path, contains, function_name, is_aggregate, is_subquery, quoted, with_fields,
};
use crate::dialect::volatility::is_volatile;
use crate::dialect::walk::{Step, rewrite_scope};
use crate::dialect::wildcards::{check_wildcard_argument, wildcard_columns, wildcard_outputs};
use crate::error::{invalid_name, invalid_query, rejected};
use crate::outer_references::{is_correlated, subquery_of};
use crate::semantics::Semantics;

pub(super) struct Binder<'s> {
    state: &'s SessionState,
    scope: Arc<Scope>,
    /// The scopes of the enclosing queries, outermost first.
    outer_scopes: Vec<Arc<Scope>>,
    outputs: Vec<Output>,
    /// The planned group keys, if the query has groups and an output has the name of a column.
    group_keys: Option<Vec<logical_expr::Expr>>,
    /// Whether the clauses must repeat an output's expression, because `DISTINCT ON` is planned below the outputs.
    inlines_outputs: bool,
}

/// Plans an expression over the columns of the `FROM` clause.
type PlanExpr<'p> = dyn FnMut(Expr) -> Result<logical_expr::Expr> + 'p;

impl Binder<'_> {
    pub(super) fn new(state: &SessionState, scope: Arc<Scope>, outer_scopes: Vec<Arc<Scope>>) -> Binder<'_> {
        Binder { state, scope, outer_scopes, outputs: Vec::new(), group_keys: None, inlines_outputs: false }
    }

    /// Resolves all clauses but `FROM`, whose plan has this `schema`.
    pub(super) fn bind_select(
        mut self,
        select: &mut Select,
        order_by: &mut Option<OrderBy>,
        schema: &DFSchema,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<Vec<Output>> {
        for item in mem::take(&mut select.projection) {
            self.add_outputs(item, schema, context)?;
        }
        assign_names(&mut self.outputs, schema, Semantics::of(self.state));
        select.projection = self.outputs.iter().map(Output::select_item).collect();
        self.bind_inputs(&mut select.selection)?;
        self.bind_inputs(&mut select.named_window)?;

        let plan = &mut |expr| context.sql_to_expr(expr, schema);
        let keys = self.bind_group_by(&mut select.group_by, plan)?;
        if self.has_output_named_like_a_column() && (!keys.is_empty() || self.has_aggregate_output()?) {
            self.group_keys = Some(keys.into_iter().filter_map(|key| plan(key).ok()).collect());
        }
        for condition in select.having.iter_mut().chain(&mut select.qualify) {
            self.bind_results(condition, false, plan)?;
        }
        if let Some(condition) = &mut select.qualify {
            self.mention_a_window(condition)?;
        }
        if let Some(Distinct::On(keys)) = &mut select.distinct {
            self.inlines_outputs = true;
            for key in keys {
                self.bind_sort_key(key, plan)?;
            }
        }
        if let Some(OrderBy { kind: OrderByKind::Expressions(keys), .. }) = order_by {
            for key in keys {
                self.bind_sort_key(&mut key.expr, plan)?;
            }
        }
        Ok(self.outputs)
    }

    fn add_outputs(
        &mut self,
        item: SelectItem,
        schema: &DFSchema,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<()> {
        let (prefix, mut options) = match item {
            SelectItem::Wildcard(options) => (None, options),
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(prefix), options) => {
                (Some(prefix), options)
            }
            SelectItem::ExprWithAlias { mut expr, alias } => {
                self.bind_inputs(&mut expr)?;
                self.outputs.push(Output::new(expr, Origin::Alias, &alias.value));
                return Ok(());
            }
            SelectItem::UnnamedExpr(expr) => {
                let output = self.unnamed_output(expr)?;
                self.outputs.push(output);
                return Ok(());
            }
            other => return not_impl_err!("the select item {other}"),
        };
        self.bind_inputs(&mut options.opt_replace)?;
        let columns = wildcard_columns(&self.scope, prefix.as_ref(), schema, context)?;
        self.outputs.extend(wildcard_outputs(columns, options)?);
        Ok(())
    }

    /// A column keeps the spelling of its table, and a field gets that of the query.
    fn unnamed_output(&self, mut expr: Expr) -> Result<Output> {
        let written = as_path(&expr).and_then(<[Ident]>::last).map(|name| name.value.clone());
        let has_qualifier = matches!(expr, Expr::CompoundIdentifier(_));
        self.bind_inputs(&mut expr)?;
        let column = self.scope.columns.iter().find(|column| {
            written.as_ref().is_some_and(|name| is_same_name(name, &column.name)) && column.value == expr
        });
        let name = match (column, written, &expr) {
            (Some(column), ..) if has_qualifier => {
                return Ok(Output::new(expr, Origin::QualifiedColumn, &column.name));
            }
            (Some(column), ..) => column.name.clone(),
            (None, Some(written), _) => written,
            (None, None, Expr::CompoundFieldAccess { access_chain, .. })
                if let Some(AccessExpr::Dot(Expr::Value(field))) = access_chain.last() =>
            {
                field.value.clone().into_string().unwrap_or_default()
            }
            _ => return Ok(Output::new(expr, Origin::Unnest, "")),
        };
        Ok(Output::new(expr, Origin::Path, &name))
    }

    /// Resolves the names in expressions over the rows of the `FROM` clause.
    pub(super) fn bind_inputs(&self, node: &mut impl VisitMut) -> Result<()> {
        rewrite_scope(node, |expr| {
            check_wildcard_argument(expr, &self.scope)?;
            if self.is_postgres()
                && let Some(row) = with_whole_row(expr, &self.scope, |path| self.column(path))?
            {
                *expr = row;
                return Ok(Step::Skip);
            }
            let Some(path) = as_path(expr) else { return Ok(Step::Descend) };
            *expr = match self.column(path)? {
                Some(column) => column,
                None => self.inlined_output(path)?,
            };
            Ok(Step::Skip)
        })
    }

    /// Resolves a path that begins with a column of this query or of an outer one.
    fn column(&self, path: &[Ident]) -> Result<Option<Expr>> {
        let scopes = [&self.scope].into_iter().chain(self.outer_scopes.iter().rev());
        let exact =
            scopes.clone().filter(|scope| matches!(path, [name] if self.has_exact_column(scope, name)));
        exact.chain(scopes).find_map(|scope| scope.resolve(path).transpose()).transpose()
    }

    /// Returns whether a column has a name in the spelling that `PostgreSQL` would demand. Always false over HTTP.
    fn has_exact_column(&self, scope: &Scope, name: &Ident) -> bool {
        self.is_postgres()
            && scope.columns.iter().any(|column| !column.is_hidden && column.name == name.value)
    }

    fn has_exact_output(&self, name: &Ident) -> bool {
        self.is_postgres() && self.outputs.iter().any(|output| output.name == name.value)
    }

    fn is_postgres(&self) -> bool {
        Semantics::of(self.state) == Semantics::Postgres
    }

    /// Returns whether `name` can mean an output that is called `own`.
    fn is_named(&self, own: &str, name: &Ident) -> bool {
        own == name.value
            || (is_same_name(own, &name.value)
                && !self.has_exact_output(name)
                && !self.has_exact_column(&self.scope, name))
    }

    /// Resolves a path that begins with the name of an output to the expression of that output.
    fn inlined_output(&self, path: &[Ident]) -> Result<Expr> {
        let [name, fields @ ..] = path else { return Err(self.scope.unknown(path)) };
        let Some(output) = self.output(name)? else { return Err(self.unknown(path)) };
        if is_volatile(&output.expr) {
            let message = format!("{} cannot be used here, because it would be computed again", name.value);
            return Err(invalid_name(name, message, "compute it in a subquery"));
        }
        Ok(with_fields(Expr::Nested(Box::new(output.expr.clone())), fields))
    }

    /// Returns the error for a path that does not resolve, with the candidates of the query that has its table.
    fn unknown(&self, path: &[Ident]) -> DataFusionError {
        let mut scopes = [&self.scope].into_iter().chain(self.outer_scopes.iter().rev());
        if let [table] = path
            && self.is_postgres()
            && scopes.clone().any(|scope| scope.has_table(table))
        {
            let message = format!("the whole row of {} as a value is not supported", table.value);
            return rejected("0A000", message, "name its columns, as in jsonb_build_object('id', id, …)");
        }
        let with_table = scopes.find(|scope| matches!(path, [table, _, ..] if scope.has_table(table)));
        with_table.unwrap_or(&self.scope).unknown(path)
    }

    /// Finds an output by its alias, or else by its name in the result.
    fn output(&self, name: &Ident) -> Result<Option<&Output>> {
        let by_name = || self.outputs.iter().find(|output| self.is_named(&output.final_name, name));
        Ok(self.alias(name)?.or_else(by_name))
    }

    fn alias(&self, name: &Ident) -> Result<Option<&Output>> {
        let has_alias =
            |output: &&Output| output.origin == Origin::Alias && self.is_named(&output.name, name);
        let mut outputs = self.outputs.iter().filter(has_alias);
        let first = outputs.next();
        if outputs.any(|other| first.is_some_and(|first| first.expr != other.expr)) {
            let message = format!("several outputs have the alias {}", name.value);
            return Err(invalid_name(name, message, "give them different aliases"));
        }
        Ok(first)
    }

    /// Returns the output that a key such as the `1` in `GROUP BY 1` stands for.
    fn output_at(&self, key: &Expr) -> Result<Option<&Output>> {
        match key {
            Expr::Nested(inner) => self.output_at(inner),
            Expr::Value(ValueWithSpan { value: Value::Number(number, _), .. }) => {
                let index = number.parse::<usize>().ok().and_then(|position| position.checked_sub(1));
                let count = self.outputs.len();
                let error =
                    || invalid_query(format!("there is no output {number}: the query has 1 to {count}"));
                index.and_then(|index| self.outputs.get(index)).map(Some).ok_or_else(error)
            }
            _ => Ok(None),
        }
    }

    /// Resolves the group keys, and returns their expressions.
    fn bind_group_by(&self, group_by: &mut GroupByExpr, plan: &mut PlanExpr<'_>) -> Result<Vec<Expr>> {
        if matches!(group_by, GroupByExpr::All(_)) {
            *group_by = GroupByExpr::Expressions(self.implicit_group_keys(plan)?, Vec::new());
        }
        let GroupByExpr::Expressions(keys, _) = group_by else { return Ok(Vec::new()) };
        if self.is_postgres() {
            self.ensure_distinct_aliases(keys)?;
        }
        let mut bound = Vec::new();
        for key in keys {
            if let Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets) = key {
                for member in sets.iter_mut().flatten() {
                    *member = self.group_key(member)?;
                    bound.push(member.clone());
                }
            } else {
                let value = self.group_key(key)?;
                // `DataFusion` would take an output that is a number for a position.
                let position = self.outputs.iter().position(|output| output.expr == value);
                *key = position.map_or_else(|| value.clone(), position_literal);
                bound.push(value);
            }
        }
        Ok(bound)
    }

    /// Returns the keys of `GROUP BY ALL`: the positions of the outputs that are neither aggregates nor constants.
    fn implicit_group_keys(&self, plan: &mut PlanExpr<'_>) -> Result<Vec<Expr>> {
        let mut keys = Vec::new();
        for (index, Output { expr, .. }) in self.outputs.iter().enumerate() {
            let reads_rows = |expr: &Expr| {
                as_path(expr).is_some()
                    || is_window(expr)
                    || matches!(expr, Expr::Function(call) if function_name(call) == "unnest")
            };
            if !contains(expr, |expr| is_aggregate(expr, self.state))?
                && (contains(expr, reads_rows)? || is_volatile(expr) || has_correlated_subquery(expr, plan)?)
            {
                keys.push(position_literal(index));
            }
        }
        Ok(keys)
    }

    /// Rejects a grouping set that has only one of two outputs with the same expression. To `PostgreSQL` they are different
    /// keys, so one is NULL in a row in which the other is not.
    fn ensure_distinct_aliases(&self, keys: &[Expr]) -> Result<()> {
        // The first unit is in every set. The keys of each other unit are left out together.
        let mut units = vec![Vec::new()];
        for key in keys {
            if let Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets) = key {
                for set in sets {
                    units.push(
                        set.iter()
                            .filter_map(|member| self.grouped_output(member).transpose())
                            .collect::<Result<_>>()?,
                    );
                }
            } else if let Some(always) = units.first_mut() {
                always.extend(self.grouped_output(key)?);
            }
        }

        let has =
            |unit: &[&Output], output: &Output| unit.iter().any(|it| it.final_name == output.final_name);
        let is_always = |output: &Output| units.first().is_some_and(|always| has(always, output));
        for unit in &units {
            for output in unit {
                let mut twins = units.iter().flatten().filter(|other| other.expr == output.expr);
                if let Some(other) = twins.find(|other| !has(unit, other) && !is_always(other)) {
                    let message = format!(
                        "grouping sets over {} and {}, which have one value, are not supported",
                        output.name, other.name
                    );
                    return Err(rejected("0A000", message, "group by one of them"));
                }
            }
        }
        Ok(())
    }

    /// Returns the output that a group key names, by its alias or its position.
    fn grouped_output(&self, key: &Expr) -> Result<Option<&Output>> {
        match key {
            Expr::Identifier(name)
                if (self.has_exact_output(name) && !self.has_exact_column(&self.scope, name))
                    || self.scope.position(None, name)?.is_none() =>
            {
                self.output(name)
            }
            _ => self.output_at(key),
        }
    }

    fn group_key(&self, key: &Expr) -> Result<Expr> {
        if let Some(output) = self.grouped_output(key)? {
            return Ok(output.expr.clone());
        }
        let mut key = key.clone();
        self.bind_inputs(&mut key)?;
        Ok(key)
    }

    fn has_output_named_like_a_column(&self) -> bool {
        self.outputs
            .iter()
            .filter(|output| !output.is_plain_column())
            .any(|output| self.scope.columns.iter().any(|column| is_same_name(&column.name, &output.name)))
    }

    fn has_aggregate_output(&self) -> Result<bool> {
        let has_aggregate = |output: &Output| contains(&output.expr, |expr| is_aggregate(expr, self.state));
        self.outputs.iter().try_fold(false, |found, output| Ok(found || has_aggregate(output)?))
    }

    /// Adds a term to `QUALIFY` that is always true, and refers to a window function of the select list. `DataFusion`
    /// rejects a condition without one.
    fn mention_a_window(&self, condition: &mut Expr) -> Result<()> {
        if contains(condition, is_window)? {
            return Ok(());
        }
        for output in &self.outputs {
            if contains(&output.expr, is_window)? && !is_volatile(&output.expr) {
                *condition =
                    fill_template("($1) AND ($2 IS NULL OR true)", &[condition, &self.reference(output)])?;
                break;
            }
        }
        Ok(())
    }

    fn bind_sort_key(&self, key: &mut Expr, plan: &mut PlanExpr<'_>) -> Result<()> {
        // The positions after an `unnest` are unknown, because it may become several columns.
        if matches!(key, Expr::Value(_)) && self.outputs.iter().any(|output| output.origin == Origin::Unnest)
        {
            return Ok(());
        }
        if let Some(output) = self.output_at(key)? {
            *key = self.reference(output);
            return Ok(());
        }
        self.bind_results(key, !self.is_postgres() || is_bare_name(key), plan)?;
        // With `DISTINCT`, `DataFusion` can sort by an output only if the key refers to it.
        if let Some(output) = self.outputs.iter().find(|output| output.expr == *key) {
            *key = self.reference(output);
        }
        Ok(())
    }

    /// Resolves the names in an expression that is evaluated after grouping.
    fn bind_results(&self, root: &mut Expr, is_sort_key: bool, plan: &mut PlanExpr<'_>) -> Result<()> {
        rewrite_scope(root, |expr| {
            if is_sort_key && let Some(output) = self.reference_to(expr, |name| self.sorted_output(name))? {
                *expr = output;
            } else if is_aggregate(expr, self.state) || self.is_group_key(expr, plan) {
                self.bind_inputs(expr)?;
            } else if let Some(path) = as_path(expr) {
                // If there are groups, a column that gets here is not grouped, so its name can only mean an output.
                let prefers_output = self.group_keys.is_some() || self.scope.resolve(path)?.is_none();
                match self.reference_to(expr, |name| self.output(name))? {
                    Some(output) if prefers_output => *expr = output,
                    _ => self.bind_inputs(expr)?,
                }
            } else {
                check_wildcard_argument(expr, &self.scope)?;
                return Ok(Step::Descend);
            }
            Ok(Step::Skip)
        })
    }

    /// Finds the output that a name in `ORDER BY` means even if a column has the same name.
    fn sorted_output(&self, name: &Ident) -> Result<Option<&Output>> {
        let is_selected_column = |output: &&Output| {
            matches!(output.origin, Origin::Path | Origin::QualifiedColumn)
                && matches!(output.expr, Expr::CompoundIdentifier(_))
                && self.is_named(&output.name, name)
        };
        Ok(self.alias(name)?.or_else(|| self.outputs.iter().find(is_selected_column)))
    }

    fn is_group_key(&self, expr: &Expr, plan: &mut PlanExpr<'_>) -> bool {
        let Some(keys) = self.group_keys.as_ref().filter(|keys| !keys.is_empty()) else { return false };
        let mut expr = expr.clone();
        self.bind_inputs(&mut expr).and_then(|()| plan(expr)).is_ok_and(|planned| keys.contains(&planned))
    }

    /// Resolves `expr` if it is a path that begins with the name of an output, which `find` looks up.
    fn reference_to<'b>(
        &'b self,
        expr: &Expr,
        find: impl Fn(&Ident) -> Result<Option<&'b Output>>,
    ) -> Result<Option<Expr>> {
        match as_path(expr) {
            Some([name, fields @ ..]) if fields.is_empty() || !self.scope.has_table(name) => {
                Ok(find(name)?.map(|output| with_fields(self.reference(output), fields)))
            }
            _ => Ok(None),
        }
    }

    fn reference(&self, output: &Output) -> Expr {
        if self.inlines_outputs || output.is_plain_column() || output.origin == Origin::Unnest {
            Expr::Nested(Box::new(output.expr.clone()))
        } else {
            Expr::Identifier(quoted(&output.label))
        }
    }
}

fn is_bare_name(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) => is_bare_name(inner),
        other => matches!(other, Expr::Identifier(_)),
    }
}

fn is_window(expr: &Expr) -> bool {
    matches!(expr, Expr::Function(call) if call.over.is_some())
}

fn has_correlated_subquery(expr: &Expr, plan: &mut PlanExpr<'_>) -> Result<bool> {
    if !contains(expr, is_subquery)? {
        return Ok(false);
    }
    plan(expr.clone())?.exists(|expr| subquery_of(expr).map_or(Ok(false), |it| is_correlated(&it.subquery)))
}

fn position_literal(index: usize) -> Expr {
    Expr::value(Value::Number((index + 1).to_string(), false))
}
