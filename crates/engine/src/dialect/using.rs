//! Turns `JOIN … USING` into `JOIN … ON`.
//!
//! The key of such a join is one column. `DataFusion` takes it from either table, also from one that an outer join has filled
//! with nulls.

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    Expr, Ident, JoinConstraint, JoinOperator, OrderBy, Select, SelectItem, TableFactor, TableWithJoins,
    WildcardAdditionalOptions,
};

use crate::dialect::grammar::{expression, results};
use crate::dialect::names::{Names, is_same, name_of};
use crate::dialect::walk::replace;
use crate::fault::wrong;

struct Key {
    name: Ident,
    /// The tables that have it. A star shows it among the columns of the first.
    tables: Vec<Ident>,
    /// The SQL for its value.
    value: String,
}

pub(super) fn spell_out(select: &mut Select, order: &mut Option<OrderBy>, names: &Names) -> Result<()> {
    let mut keys = Vec::new();
    for tables in &mut select.from {
        keys.extend(keys_of(tables, names)?);
    }
    if keys.is_empty() {
        return Ok(());
    }
    let values =
        keys.iter().map(|key| Ok((&key.name, expression(&key.value)?))).collect::<Result<Vec<_>>>()?;
    let value_of = |expr: &Expr| {
        let Expr::Identifier(name) = expr else { return None };
        values.iter().find(|(key, _)| is_same(key, name)).map(|(_, value)| value.clone())
    };
    for item in &mut select.projection {
        if let SelectItem::UnnamedExpr(expr @ Expr::Identifier(_)) = item
            && let (Some(value), Expr::Identifier(name)) = (value_of(expr), &*expr)
        {
            *item = SelectItem::ExprWithAlias { expr: value, alias: name.clone() };
        }
    }
    let is_alias = |expr: &Expr, items: &[SelectItem]| {
        items.iter().any(|item| matches!((item, expr), (SelectItem::ExprWithAlias { alias, .. }, Expr::Identifier(name)) if is_same(alias, name)))
    };
    replace(order, |expr, _| value_of(expr).filter(|_| !is_alias(expr, &select.projection)));
    replace(select, |expr, _| value_of(expr));
    for item in std::mem::take(&mut select.projection) {
        match item {
            SelectItem::Wildcard(options)
                if options.to_string() == WildcardAdditionalOptions::default().to_string() =>
            {
                select.projection.extend(results(&star(&select.from, &keys)?)?);
            }
            SelectItem::Wildcard(_) => {
                return Err(wrong("a star with EXCLUDE or REPLACE needs a join with ON, and not with USING"));
            }
            item => select.projection.push(item),
        }
    }
    Ok(())
}

fn keys_of(TableWithJoins { relation, joins }: &mut TableWithJoins, names: &Names) -> Result<Vec<Key>> {
    use JoinOperator::{FullOuter, Inner, Join, Left, LeftOuter, Right, RightOuter};
    let (mut keys, mut earlier) = (Vec::<Key>::new(), vec![&*relation]);
    for join in joins {
        let (keeps_left, keeps_right, constraint) = match &mut join.join_operator {
            Join(on) | Inner(on) => (false, false, Some(on)),
            Left(on) | LeftOuter(on) => (true, false, Some(on)),
            Right(on) | RightOuter(on) => (false, true, Some(on)),
            FullOuter(on) => (true, true, Some(on)),
            _ => (false, false, None),
        };
        match constraint {
            Some(JoinConstraint::Natural) if keeps_left || keeps_right => {
                return Err(wrong("an outer join needs USING or ON, and cannot be NATURAL"));
            }
            Some(constraint @ JoinConstraint::Using(_)) => {
                let (right, mut equalities) = (named(&join.relation)?, Vec::new());
                let JoinConstraint::Using(columns) = &*constraint else { continue };
                for name in columns.iter().filter_map(|column| column.0.last()?.as_ident()) {
                    let known =
                        keys.iter().position(|key| is_same(&key.name, name)).map(|place| keys.remove(place));
                    let mut key = known.map_or_else(|| key_in(&earlier, name, names), Ok)?;
                    let other = format!("{right}.{}", names.spelling_in(&join.relation, name));
                    equalities.push(format!("{} = {other}", key.value));
                    if keeps_right {
                        key.value =
                            if keeps_left { format!("coalesce({}, {other})", key.value) } else { other };
                    }
                    key.tables.push(right.clone());
                    keys.push(key);
                }
                *constraint = JoinConstraint::On(expression(&equalities.join(" AND "))?);
            }
            _ => {}
        }
        earlier.push(&join.relation);
    }
    Ok(keys)
}

fn named(factor: &TableFactor) -> Result<&Ident> {
    name_of(factor).ok_or_else(|| wrong("each table of a join with USING needs a name"))
}

/// Finds the one table with a column. The columns of a subquery are not known yet.
fn key_in(tables: &[&TableFactor], name: &Ident, names: &Names) -> Result<Key> {
    let those =
        |has| tables.iter().filter(move |table| names.has_column(table, name) == has).collect::<Vec<_>>();
    let (([table], _) | ([], [table])) = (&those(Some(true))[..], &those(None)[..]) else {
        return Err(wrong(format!(
            "USING ({name}) needs exactly one table with that column before it: write the join with ON"
        )));
    };
    let owner = named(table)?;
    Ok(Key {
        name: name.clone(),
        tables: vec![owner.clone()],
        value: format!("{owner}.{}", names.spelling_in(table, name)),
    })
}

/// Returns the SQL for all columns, with each key once.
fn star(from: &[TableWithJoins], keys: &[Key]) -> Result<String> {
    let clause = |word: &str, parts: Vec<String>| {
        if parts.is_empty() { String::new() } else { format!(" {word} ({})", parts.join(", ")) }
    };
    let of_table = |factor| {
        let table = named(factor)?;
        let place = |key: &Key| key.tables.iter().position(|own| is_same(own, table));
        let shown = keys
            .iter()
            .filter(|key| place(key) == Some(0))
            .map(|key| format!("{} AS {}", key.value, key.name));
        let hidden = keys.iter().filter(|key| place(key) > Some(0)).map(|key| key.name.to_string());
        Ok(format!("{table}.*{}{}", clause("EXCLUDE", hidden.collect()), clause("REPLACE", shown.collect())))
    };
    let factors = from.iter().flat_map(|tables| {
        [&tables.relation].into_iter().chain(tables.joins.iter().map(|join| &join.relation))
    });
    Ok(factors.map(of_table).collect::<Result<Vec<_>>>()?.join(", "))
}
