//! What `DuckDB` allows in a `SELECT` and `DataFusion` does not, and the names that it gives to results.

use std::collections::HashSet;
use std::mem;
use std::ops::ControlFlow;

use datafusion::error::{DataFusionError, Result};
use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, Ident, JoinConstraint, JoinOperator, Select, SelectItem,
    SelectItemQualifiedWildcardKind, SetExpr, Statement, TableAlias, TableFactor, VisitMut, VisitorMut,
    visit_expressions_mut,
};

use crate::dialect::grammar::{expression, parse};
use crate::dialect::names::{Names, alias_of, free_name, last_field, name_of};
use crate::dialect::{Visited, visited};
use crate::fault::wrong;

/// Has the names of a query, and the number of its subqueries without one.
pub(super) struct Selects<'n>(pub(super) &'n Names, pub(super) u32);

impl VisitorMut for Selects<'_> {
    type Break = Box<DataFusionError>;

    /// `DataFusion` cannot join a subquery without a name to a table that has one of its columns.
    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> Visited {
        if let TableFactor::Derived { alias: alias @ None, .. } = factor {
            self.1 += 1;
            *alias = Some(alias_of(Ident::new(format!("subquery_{}", self.1))));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut Select) -> Visited {
        self.name_results(select);
        self.resolve_aliases(select);
        visited(join_lists(select))
    }
}

impl Selects<'_> {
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
                && !matches!(&path.0[..], [table] if table.as_ident().is_some_and(|table| self.0.is_table(table)))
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
                        && self.0.is_table(table) =>
                {
                    (name.value.clone(), true)
                }
                _ => (last_field(expr).map_or_else(|| expr.to_string(), |name| name.value.clone()), false),
            };
            // A star may bring a column of the same name.
            if has_star
                && self.0.meanings(&name) > usize::from(last_field(expr).is_some())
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
            replace(within, |expr| {
                let Expr::Identifier(name) = expr else { return None };
                let (_, meant) = known.iter().find(|(alias, _)| *alias == name.value.to_lowercase())?;
                Some(Expr::Nested(Box::new(meant.clone())))
            });
        };
        for item in &mut select.projection {
            if let SelectItem::ExprWithAlias { expr, alias } = item {
                resolve(expr, &known);
                if self.0.meanings(&alias.value) == 1 {
                    known.push((alias.value.to_lowercase(), expr.clone()));
                }
            }
        }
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

fn replace(within: &mut impl VisitMut, other: impl Fn(&Expr) -> Option<Expr>) {
    let _never_breaks = visit_expressions_mut(within, |expr| {
        if let Some(other) = other(expr) {
            *expr = other;
        }
        ControlFlow::<()>::Continue(())
    });
}

/// Returns the list and the alias of `unnest(list) AS alias`.
fn unnested(factor: &TableFactor) -> Option<(Expr, Option<TableAlias>)> {
    let (name, args, alias) = match factor {
        TableFactor::UNNEST { array_exprs, alias, with_ordinality: false, .. }
            if let [list] = &array_exprs[..] =>
        {
            return Some((list.clone(), alias.clone()));
        }
        TableFactor::Table { name, args: Some(args), alias, with_ordinality: false, .. } => {
            (name, &args.args, alias)
        }
        TableFactor::Function { name, args, alias, with_ordinality: false, .. } => (name, args, alias),
        _ => return None,
    };
    let [FunctionArg::Unnamed(FunctionArgExpr::Expr(list))] = &args[..] else { return None };
    name.to_string().eq_ignore_ascii_case("unnest").then(|| (list.clone(), alias.clone()))
}

/// Turns `FROM t, unnest(list) u(item)` into `FROM (SELECT *, unnest(list) AS item FROM t) t`.
fn join_lists(select: &mut Select) -> Result<()> {
    let mut lists = Vec::new();
    let mut is_first = true;
    select.from.retain_mut(|tables| {
        let list =
            unnested(&tables.relation).filter(|_| !mem::take(&mut is_first) && tables.joins.is_empty());
        is_first = false;
        tables.joins.retain(|join| {
            let list = unnested(&join.relation)
                .filter(|_| join.join_operator == JoinOperator::CrossJoin(JoinConstraint::None));
            list.map(|list| lists.push(list)).is_none()
        });
        list.map(|list| lists.push(list)).is_none()
    });
    let mut columns = Vec::new();
    for (mut list, alias) in lists {
        columns.iter().for_each(|column| drop_table(&mut list, column));
        let table = alias.as_ref().map_or_else(|| Ident::new("unnest"), |alias| alias.name.clone());
        let item = alias
            .and_then(|alias| alias.columns.into_iter().next())
            .map_or_else(|| table.clone(), |column| column.name);
        let mut factors: Vec<&mut TableFactor> = select
            .from
            .iter_mut()
            .flat_map(|tables| {
                [&mut tables.relation]
                    .into_iter()
                    .chain(tables.joins.iter_mut().map(|join| &mut join.relation))
            })
            .collect();
        let text = list.to_string().replace('"', "").to_lowercase();
        let has_list = |factor: &&mut TableFactor| {
            name_of(factor).is_some_and(|name| text.starts_with(&format!("{}.", name.value.to_lowercase())))
        };
        let owner = factors.swap_remove(factors.iter().position(has_list).unwrap_or(0));
        *owner = with_items(owner, &list, &item)?;
        columns.push((table, item));
    }
    columns.iter().for_each(|column| drop_table(select, column));
    Ok(())
}

fn with_items(owner: &TableFactor, list: &Expr, item: &Ident) -> Result<TableFactor> {
    let unknown = || wrong("this unnest cannot be joined: write it in the SELECT of a subquery");
    let Statement::Query(mut subquery) = parse(&format!("SELECT *, unnest({list}) AS {item} FROM t"))? else {
        return Err(unknown());
    };
    let SetExpr::Select(inner) = &mut *subquery.body else { return Err(unknown()) };
    inner.from.iter_mut().for_each(|tables| tables.relation = owner.clone());
    Ok(TableFactor::Derived {
        lateral: false,
        subquery,
        alias: name_of(owner).cloned().map(alias_of),
        sample: None,
    })
}

/// Turns `u.item.qty` into `item.qty`, because the table `u` is gone.
fn drop_table(within: &mut impl VisitMut, (table, item): &(Ident, Ident)) {
    let is = |name: &Ident, other: &Ident| name.value.to_lowercase() == other.value.to_lowercase();
    replace(within, |expr| {
        let Expr::CompoundIdentifier(path) = expr else { return None };
        let [first, second, rest @ ..] = &path[..] else { return None };
        let is_item = is(first, table) && (is(second, item) || (is(table, item) && second.value == "unnest"));
        let path = || [std::slice::from_ref(item), rest].concat();
        is_item.then(|| {
            if rest.is_empty() { Expr::Identifier(item.clone()) } else { Expr::CompoundIdentifier(path()) }
        })
    });
}
