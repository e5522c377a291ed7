//! Rewrites lateral joins with `unnest` in `FROM`. `DataFusion` can unnest a table's own columns only in a select list.

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, Ident, JoinConstraint, JoinOperator, Select, SetExpr, Statement,
    TableAlias, TableFactor, VisitMut,
};

use crate::dialect::names::{is_same_name, new_table_alias, visible_name};
use crate::dialect::parser::parse;
use crate::dialect::walk::replace_exprs;
use crate::error::invalid_query;

/// Returns the list and the alias of `unnest(list) AS alias`.
fn as_unnest(factor: &TableFactor) -> Option<(Expr, Option<TableAlias>)> {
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
pub(super) fn rewrite_lateral_joins(select: &mut Select, order_by: &mut impl VisitMut) -> Result<()> {
    let mut lists = Vec::new();
    let mut is_first = true;
    select.from.retain_mut(|tables| {
        let is_lateral = !is_first && tables.joins.is_empty();
        is_first = false;
        if is_lateral && let Some(list) = as_unnest(&tables.relation) {
            lists.push(list);
            return false;
        }
        tables.joins.retain(|join| {
            if join.join_operator == JoinOperator::CrossJoin(JoinConstraint::None)
                && let Some(list) = as_unnest(&join.relation)
            {
                lists.push(list);
                return false;
            }
            true
        });
        true
    });
    let mut columns = Vec::new();
    for (mut list, alias) in lists {
        for (table, item) in &columns {
            strip_qualifier(&mut list, table, item);
        }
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
            visible_name(factor)
                .is_some_and(|name| text.starts_with(&format!("{}.", name.value.to_lowercase())))
        };
        let source = factors.swap_remove(factors.iter().position(has_list).unwrap_or(0));
        *source = unnesting_subquery(source, &list, &item)?;
        columns.push((table, item));
    }
    for (table, item) in &columns {
        strip_qualifier(select, table, item);
        strip_qualifier(order_by, table, item);
    }
    Ok(())
}

fn unnesting_subquery(source: &TableFactor, list: &Expr, item: &Ident) -> Result<TableFactor> {
    let unsupported = || invalid_query("this unnest cannot be joined: write it in the SELECT of a subquery");
    let Statement::Query(mut subquery) = parse(&format!("SELECT *, unnest({list}) AS {item} FROM t"))? else {
        return Err(unsupported());
    };
    let SetExpr::Select(inner) = &mut *subquery.body else { return Err(unsupported()) };
    for tables in &mut inner.from {
        tables.relation = source.clone();
    }
    Ok(TableFactor::Derived {
        lateral: false,
        subquery,
        alias: visible_name(source).cloned().map(new_table_alias),
        sample: None,
    })
}

/// Turns `u.item.qty` into `item.qty`, because the rewritten query no longer has the table alias `u`.
fn strip_qualifier(node: &mut impl VisitMut, table: &Ident, item: &Ident) {
    replace_exprs(node, |expr, _| {
        let Expr::CompoundIdentifier(path) = expr else { return None };
        let [first, second, rest @ ..] = &path[..] else { return None };
        let is_item = is_same_name(first, table)
            && (is_same_name(second, item) || (is_same_name(table, item) && second.value == "unnest"));
        if !is_item {
            None
        } else if rest.is_empty() {
            Some(Expr::Identifier(item.clone()))
        } else {
            Some(Expr::CompoundIdentifier([std::slice::from_ref(item), rest].concat()))
        }
    });
}
