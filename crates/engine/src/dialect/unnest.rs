//! Joins a table to the items of its own lists, which `DataFusion` only does in a `SELECT`.

use std::mem;

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, Ident, JoinConstraint, JoinOperator, Select, SetExpr, Statement,
    TableAlias, TableFactor, VisitMut,
};

use crate::dialect::grammar::parse;
use crate::dialect::names::{alias_of, is_same, name_of};
use crate::dialect::walk::replace;
use crate::fault::wrong;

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
pub(super) fn join_lists(select: &mut Select, after: &mut impl VisitMut) -> Result<()> {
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
        for column in &columns {
            drop_table(&mut list, column);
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
            name_of(factor).is_some_and(|name| text.starts_with(&format!("{}.", name.value.to_lowercase())))
        };
        let owner = factors.swap_remove(factors.iter().position(has_list).unwrap_or(0));
        *owner = with_items(owner, &list, &item)?;
        columns.push((table, item));
    }
    for column in &columns {
        drop_table(select, column);
        drop_table(after, column);
    }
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
    replace(within, |expr, _| {
        let Expr::CompoundIdentifier(path) = expr else { return None };
        let [first, second, rest @ ..] = &path[..] else { return None };
        let is_item = is_same(first, table)
            && (is_same(second, item) || (is_same(table, item) && second.value == "unnest"));
        let path = || [std::slice::from_ref(item), rest].concat();
        is_item.then(|| {
            if rest.is_empty() { Expr::Identifier(item.clone()) } else { Expr::CompoundIdentifier(path()) }
        })
    });
}
