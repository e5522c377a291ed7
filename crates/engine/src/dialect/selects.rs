//! What `DuckDB` allows in a `SELECT` and `DataFusion` does not, and the names that it gives to results.

use std::collections::HashSet;

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    Expr, Ident, LimitClause, OrderBy, Query, Select, SelectItem, SelectItemQualifiedWildcardKind, SetExpr,
    SetOperator, SetQuantifier, TableFactor, Value,
};

use crate::dialect::grammar::expression;
use crate::dialect::names::{Names, alias_of, free_name, is_same, last_field};
use crate::dialect::walk::{Visitor, replace};
use crate::dialect::{unnest, using};
use crate::fault::wrong;

pub(super) struct Selects<'n> {
    names: &'n Names,
    /// How many subqueries have got a name.
    named: u32,
    pub(super) has_sorted_subquery: bool,
}

impl Visitor for Selects<'_> {
    fn enter_query(&mut self, query: &mut Query) -> Result<()> {
        query
            .with
            .iter_mut()
            .flat_map(|with| &mut with.cte_tables)
            .for_each(|defined| self.keep_order(&mut defined.query));
        self.translate(&mut query.body, &mut query.order_by)
    }

    fn enter_table(&mut self, factor: &mut TableFactor) -> Result<()> {
        match factor {
            TableFactor::Table { sample: Some(_), .. } | TableFactor::Derived { sample: Some(_), .. } => {
                return Err(wrong("a table cannot be sampled: write WHERE random() < 0.1"));
            }
            TableFactor::Derived { subquery, .. } => self.keep_order(subquery),
            _ => {}
        }
        Ok(())
    }
}

impl Selects<'_> {
    pub(super) fn new(names: &Names) -> Selects<'_> {
        Selects { names, named: 0, has_sorted_subquery: false }
    }

    fn translate(&mut self, body: &mut SetExpr, order: &mut Option<OrderBy>) -> Result<()> {
        match body {
            // `DataFusion` miscounts the rows that are there several times.
            SetExpr::SetOperation { op, set_quantifier: SetQuantifier::All, .. }
                if *op != SetOperator::Union =>
            {
                Err(wrong(format!("{op} works here only without ALL")))
            }
            SetExpr::SetOperation { left, right, .. } => {
                [left, right].into_iter().try_for_each(|side| self.translate(side, &mut None))
            }
            SetExpr::Select(select) => {
                self.name_subqueries(select);
                self.name_results(select);
                self.resolve_aliases(select);
                using::spell_out(select, order, self.names)?;
                unnest::join_lists(select, order)
            }
            _ => Ok(()),
        }
    }

    /// `DataFusion` ignores the order of a subquery that has no limit.
    fn keep_order(&mut self, subquery: &mut Query) {
        if subquery.order_by.is_some() {
            let all = Some(Expr::value(Value::Number((1_u64 << 40).to_string(), false)));
            subquery.limit_clause.get_or_insert(LimitClause::LimitOffset {
                limit: all,
                offset: None,
                limit_by: Vec::new(),
            });
            self.has_sorted_subquery = true;
        }
    }

    /// `DataFusion` cannot join a subquery without a name to a table that has one of its columns.
    fn name_subqueries(&mut self, select: &mut Select) {
        for tables in &mut select.from {
            for factor in [&mut tables.relation]
                .into_iter()
                .chain(tables.joins.iter_mut().map(|join| &mut join.relation))
            {
                if let TableFactor::Derived { alias: alias @ None, .. } = factor {
                    self.named += 1;
                    *alias = Some(alias_of(Ident::new(format!("subquery_{}", self.named))));
                }
            }
        }
    }

    /// Calls `customer.city` `city`, and any other expression by its text.
    fn name_results(&self, select: &mut Select) {
        let has_star = select
            .projection
            .iter()
            .any(|item| matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..)));
        let mut taken: HashSet<String> =
            select.projection.iter().filter_map(alias_in).map(str::to_lowercase).collect();
        for item in &mut select.projection {
            if let SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(path), _) = item
                && !matches!(&path.0[..], [table] if table.as_ident().is_some_and(|table| self.names.is_table(table)))
                && let Ok(fields) = expression(&format!("unnest({item})").replace(".*)", ")"))
            {
                *item = SelectItem::UnnamedExpr(fields);
            }
            let SelectItem::UnnamedExpr(expr) = item else { continue };
            let (name, is_column) = match &*expr {
                // A struct is unnested into several columns.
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
            // A star may bring a column of the same name.
            if has_star
                && self.names.meanings(&name) > usize::from(last_field(expr).is_some())
                && !matches!(expr, Expr::CompoundIdentifier(_) if is_column)
            {
                taken.insert(name.to_lowercase());
            }
            let free = free_name(&name, &mut taken);
            if !is_column || free != name {
                *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::with_quote('"', free) };
            }
        }
    }

    /// Lets `WHERE` and later results use an alias, unless something else has its name.
    fn resolve_aliases(&self, select: &mut Select) {
        let mut known: Vec<(String, Expr)> = Vec::new();
        let resolve = |within: &mut Expr, known: &[(String, Expr)]| {
            replace(within, |expr, _| {
                let Expr::Identifier(name) = expr else { return None };
                let (_, meant) = known.iter().find(|(alias, _)| *alias == name.value.to_lowercase())?;
                Some(Expr::Nested(Box::new(meant.clone())))
            });
        };
        for item in &mut select.projection {
            if let SelectItem::ExprWithAlias { expr, alias } = item {
                resolve(expr, &known);
                if self.names.meanings(&alias.value) == 1 {
                    known.push((alias.value.to_lowercase(), expr.clone()));
                }
            }
        }
        // In `sum(x) AS x … HAVING x > 1`, the name can only mean the result.
        let Select { having, projection, .. } = select;
        replace(having, |expr, is_in_call| {
            let Expr::Identifier(name) = expr else { return None };
            projection.iter().find_map(|item| match item {
                SelectItem::ExprWithAlias { expr: meant @ Expr::Function(_), alias }
                    if !is_in_call && is_same(alias, name) =>
                {
                    Some(meant.clone())
                }
                _ => None,
            })
        });
        select.selection.iter_mut().for_each(|condition| resolve(condition, &known));
    }
}

/// Returns the aliases of the results of a query.
pub(super) fn aliases(body: &SetExpr) -> Vec<String> {
    match body {
        SetExpr::Select(select) => select.projection.iter().filter_map(alias_in).map(str::to_owned).collect(),
        SetExpr::Query(query) => aliases(&query.body),
        SetExpr::SetOperation { left, .. } => aliases(left),
        _ => Vec::new(),
    }
}

fn alias_in(item: &SelectItem) -> Option<&str> {
    if let SelectItem::ExprWithAlias { alias, .. } = item { Some(&alias.value) } else { None }
}
