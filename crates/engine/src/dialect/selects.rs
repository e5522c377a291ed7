//! Rewrites the forms of `SELECT` that `DuckDB` allows and `DataFusion` does not, and names output columns as `DuckDB`
//! does.

use std::collections::HashSet;

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    Expr, Ident, LimitClause, OrderBy, Query, Select, SelectItem, SelectItemQualifiedWildcardKind, SetExpr,
    SetOperator, SetQuantifier, TableFactor, Value,
};

use crate::dialect::names::{NameResolver, is_same_name, last_field, new_table_alias, unique_name};
use crate::dialect::parser::parse_expr;
use crate::dialect::walk::{Visitor, replace_exprs};
use crate::dialect::{unnest, using};
use crate::error::invalid_query;

pub(super) struct SelectRewriter<'n> {
    names: &'n NameResolver,
    /// The number of subquery aliases generated so far.
    generated_aliases: u32,
    pub(super) has_sorted_subquery: bool,
}

impl Visitor for SelectRewriter<'_> {
    fn enter_query(&mut self, query: &mut Query) -> Result<()> {
        if let Some(with) = &mut query.with {
            for cte in &mut with.cte_tables {
                self.preserve_order(&mut cte.query);
            }
        }
        self.translate(&mut query.body, &mut query.order_by)
    }

    fn enter_table(&mut self, factor: &mut TableFactor) -> Result<()> {
        match factor {
            TableFactor::Table { sample: Some(_), .. } | TableFactor::Derived { sample: Some(_), .. } => {
                return Err(invalid_query("a table cannot be sampled: write WHERE random() < 0.1"));
            }
            TableFactor::Derived { subquery, .. } => self.preserve_order(subquery),
            _ => {}
        }
        Ok(())
    }
}

impl SelectRewriter<'_> {
    pub(super) fn new(names: &NameResolver) -> SelectRewriter<'_> {
        SelectRewriter { names, generated_aliases: 0, has_sorted_subquery: false }
    }

    fn translate(&mut self, body: &mut SetExpr, order: &mut Option<OrderBy>) -> Result<()> {
        match body {
            // Reject `INTERSECT ALL` and `EXCEPT ALL`, because `DataFusion` miscounts duplicate rows in them.
            SetExpr::SetOperation { op, set_quantifier: SetQuantifier::All, .. }
                if *op != SetOperator::Union =>
            {
                Err(invalid_query(format!("{op} works here only without ALL")))
            }
            SetExpr::SetOperation { left, right, .. } => {
                self.translate(left, &mut None)?;
                self.translate(right, &mut None)
            }
            SetExpr::Select(select) => {
                self.name_subqueries(select);
                self.name_output_columns(select);
                self.resolve_aliases(select);
                using::rewrite_joins(select, order, self.names)?;
                unnest::rewrite_lateral_joins(select, order)
            }
            _ => Ok(()),
        }
    }

    /// Adds a huge limit to a sorted subquery, because `DataFusion` drops an `ORDER BY` that has no limit there.
    fn preserve_order(&mut self, subquery: &mut Query) {
        if subquery.order_by.is_some() {
            let unlimited = Some(Expr::value(Value::Number((1_u64 << 40).to_string(), false)));
            subquery.limit_clause.get_or_insert(LimitClause::LimitOffset {
                limit: unlimited,
                offset: None,
                limit_by: Vec::new(),
            });
            self.has_sorted_subquery = true;
        }
    }

    /// Gives each anonymous subquery an alias. Without one, `DataFusion` cannot join it to a table that has a column of
    /// the same name.
    fn name_subqueries(&mut self, select: &mut Select) {
        for tables in &mut select.from {
            for factor in [&mut tables.relation]
                .into_iter()
                .chain(tables.joins.iter_mut().map(|join| &mut join.relation))
            {
                if let TableFactor::Derived { alias: alias @ None, .. } = factor {
                    self.generated_aliases += 1;
                    *alias =
                        Some(new_table_alias(Ident::new(format!("subquery_{}", self.generated_aliases))));
                }
            }
        }
    }

    /// Names the output columns: `customer.city` becomes `city`, and any other expression is named by its SQL text.
    fn name_output_columns(&self, select: &mut Select) {
        let has_wildcard = select
            .projection
            .iter()
            .any(|item| matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..)));
        let mut taken: HashSet<String> =
            select.projection.iter().filter_map(item_alias).map(str::to_lowercase).collect();
        for item in &mut select.projection {
            if let SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(path), _) = item
                && !matches!(&path.0[..], [table] if table.as_ident().is_some_and(|table| self.names.is_table(table)))
                && let Ok(fields) = parse_expr(&format!("unnest({item})").replace(".*)", ")"))
            {
                *item = SelectItem::UnnamedExpr(fields);
            }
            let SelectItem::UnnamedExpr(expr) = item else { continue };
            let (name, is_column) = match &*expr {
                // `unnest` gets no alias, because it expands a struct into several columns.
                Expr::Function(function) if function.name.to_string().eq_ignore_ascii_case("unnest") => {
                    continue;
                }
                Expr::Identifier(name) => (name.value.clone(), true),
                Expr::CompoundIdentifier(path)
                    if let [table, name] = &path[..]
                        && self.names.is_table(table) =>
                {
                    (name.value.clone(), true)
                }
                _ => (last_field(expr).map_or_else(|| expr.to_string(), |name| name.value.clone()), false),
            };
            // A `*` in the select list may expand to a column with the same name as this select item. Treat the name as
            // taken, so that the item gets a different one.
            if has_wildcard
                && self.names.definition_count(&name) > usize::from(last_field(expr).is_some())
                && !matches!(expr, Expr::CompoundIdentifier(_) if is_column)
            {
                taken.insert(name.to_lowercase());
            }
            let unique = unique_name(&name, &mut taken);
            if !is_column || unique != name {
                *item =
                    SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::with_quote('"', unique) };
            }
        }
    }

    /// Resolves lateral column aliases: `WHERE` and later select items may use an alias, unless another column or alias
    /// has the same name.
    fn resolve_aliases(&self, select: &mut Select) {
        let mut definitions: Vec<(String, Expr)> = Vec::new();
        let resolve = |target: &mut Expr, definitions: &[(String, Expr)]| {
            replace_exprs(target, |expr, _| {
                let Expr::Identifier(name) = expr else { return None };
                let (_, definition) =
                    definitions.iter().find(|(alias, _)| *alias == name.value.to_lowercase())?;
                Some(Expr::Nested(Box::new(definition.clone())))
            });
        };
        for item in &mut select.projection {
            if let SelectItem::ExprWithAlias { expr, alias } = item {
                resolve(expr, &definitions);
                if self.names.definition_count(&alias.value) == 1 {
                    definitions.push((alias.value.to_lowercase(), expr.clone()));
                }
            }
        }
        // In `sum(x) AS x … HAVING x > 1`, an `x` outside of a function call can only refer to the alias.
        let Select { having, projection, .. } = select;
        replace_exprs(having, |expr, is_in_call| {
            let Expr::Identifier(name) = expr else { return None };
            projection.iter().find_map(|item| match item {
                SelectItem::ExprWithAlias { expr: definition @ Expr::Function(_), alias }
                    if !is_in_call && is_same_name(alias, name) =>
                {
                    Some(definition.clone())
                }
                _ => None,
            })
        });
        if let Some(condition) = &mut select.selection {
            resolve(condition, &definitions);
        }
    }
}

/// Returns the aliases of a query's output columns.
pub(super) fn output_aliases(body: &SetExpr) -> Vec<String> {
    match body {
        SetExpr::Select(select) => {
            select.projection.iter().filter_map(item_alias).map(str::to_owned).collect()
        }
        SetExpr::Query(query) => output_aliases(&query.body),
        SetExpr::SetOperation { left, .. } => output_aliases(left),
        _ => Vec::new(),
    }
}

fn item_alias(item: &SelectItem) -> Option<&str> {
    if let SelectItem::ExprWithAlias { alias, .. } = item { Some(&alias.value) } else { None }
}
