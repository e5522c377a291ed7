//! Turns `JOIN … USING` into `JOIN … ON`.
//!
//! A `USING` key is a single output column. `DataFusion` would take its value from either table, even from the side
//! that an outer join has padded with NULLs.

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    Expr, Ident, JoinConstraint, JoinOperator, OrderBy, Select, SelectItem, TableFactor, TableWithJoins,
    WildcardAdditionalOptions,
};

use crate::dialect::names::{NameResolver, is_same_name, visible_name};
use crate::dialect::parser::{parse_expr, parse_select_list};
use crate::dialect::walk::replace_exprs;
use crate::error::invalid_query;

struct JoinKey {
    name: Ident,
    /// The joined tables that have this `USING` column. `SELECT *` lists it once, among the columns of the first of
    /// them.
    tables: Vec<Ident>,
    /// The SQL expression for the value of the `USING` column in the join's result.
    value: String,
}

pub(super) fn rewrite_joins(
    select: &mut Select,
    order: &mut Option<OrderBy>,
    names: &NameResolver,
) -> Result<()> {
    let mut keys = Vec::new();
    for tables in &mut select.from {
        keys.extend(rewrite_constraints(tables, names)?);
    }
    if keys.is_empty() {
        return Ok(());
    }
    let values =
        keys.iter().map(|key| Ok((&key.name, parse_expr(&key.value)?))).collect::<Result<Vec<_>>>()?;
    let value_of = |expr: &Expr| {
        let Expr::Identifier(name) = expr else { return None };
        values.iter().find(|(key, _)| is_same_name(key, name)).map(|(_, value)| value.clone())
    };
    for item in &mut select.projection {
        if let SelectItem::UnnamedExpr(expr @ Expr::Identifier(_)) = item
            && let (Some(value), Expr::Identifier(name)) = (value_of(expr), &*expr)
        {
            *item = SelectItem::ExprWithAlias { expr: value, alias: name.clone() };
        }
    }
    let is_alias = |expr: &Expr, items: &[SelectItem]| {
        items.iter().any(|item| matches!((item, expr), (SelectItem::ExprWithAlias { alias, .. }, Expr::Identifier(name)) if is_same_name(alias, name)))
    };
    replace_exprs(order, |expr, _| if is_alias(expr, &select.projection) { None } else { value_of(expr) });
    replace_exprs(select, |expr, _| value_of(expr));
    for item in std::mem::take(&mut select.projection) {
        match item {
            SelectItem::Wildcard(options)
                if options.to_string() == WildcardAdditionalOptions::default().to_string() =>
            {
                select.projection.extend(parse_select_list(&expand_wildcard(&select.from, &keys)?)?);
            }
            SelectItem::Wildcard(_) => {
                return Err(invalid_query(
                    "a star with EXCLUDE or REPLACE needs a join with ON, and not with USING",
                ));
            }
            item => select.projection.push(item),
        }
    }
    Ok(())
}

fn rewrite_constraints(
    TableWithJoins { relation, joins }: &mut TableWithJoins,
    names: &NameResolver,
) -> Result<Vec<JoinKey>> {
    use JoinOperator::{FullOuter, Inner, Join, Left, LeftOuter, Right, RightOuter};
    let mut keys = Vec::<JoinKey>::new();
    let mut earlier = vec![&*relation];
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
                return Err(invalid_query("an outer join needs USING or ON, and cannot be NATURAL"));
            }
            Some(constraint @ JoinConstraint::Using(_)) => {
                let right = require_name(&join.relation)?;
                let mut equalities = Vec::new();
                let JoinConstraint::Using(columns) = &*constraint else { continue };
                for name in columns.iter().filter_map(|column| column.0.last()?.as_ident()) {
                    let mut key = match keys.iter().position(|key| is_same_name(&key.name, name)) {
                        Some(index) => keys.remove(index),
                        None => resolve_key(&earlier, name, names)?,
                    };
                    let other = format!("{right}.{}", names.column_ident(&join.relation, name));
                    equalities.push(format!("{} = {other}", key.value));
                    if keeps_right {
                        key.value =
                            if keeps_left { format!("coalesce({}, {other})", key.value) } else { other };
                    }
                    key.tables.push(right.clone());
                    keys.push(key);
                }
                *constraint = JoinConstraint::On(parse_expr(&equalities.join(" AND "))?);
            }
            _ => {}
        }
        earlier.push(&join.relation);
    }
    Ok(keys)
}

fn require_name(factor: &TableFactor) -> Result<&Ident> {
    visible_name(factor).ok_or_else(|| invalid_query("each table of a join with USING needs a name"))
}

/// Resolves the `USING` column `name` to the only one of `tables` that has it. If no table is known to have it, uses
/// the only one whose columns are still unknown, such as a subquery.
fn resolve_key(tables: &[&TableFactor], name: &Ident, names: &NameResolver) -> Result<JoinKey> {
    let tables_where =
        |has| tables.iter().filter(move |table| names.has_column(table, name) == has).collect::<Vec<_>>();
    let (([table], _) | ([], [table])) = (&tables_where(Some(true))[..], &tables_where(None)[..]) else {
        return Err(invalid_query(format!(
            "USING ({name}) needs exactly one table with that column before it: write the join with ON"
        )));
    };
    let table_name = require_name(table)?;
    Ok(JoinKey {
        name: name.clone(),
        tables: vec![table_name.clone()],
        value: format!("{table_name}.{}", names.column_ident(table, name)),
    })
}

/// Returns the select list that `*` expands to, with each join key listed once.
fn expand_wildcard(from: &[TableWithJoins], keys: &[JoinKey]) -> Result<String> {
    let clause = |word: &str, parts: Vec<String>| {
        if parts.is_empty() { String::new() } else { format!(" {word} ({})", parts.join(", ")) }
    };
    let table_wildcard = |factor| {
        let table = require_name(factor)?;
        let position = |key: &JoinKey| key.tables.iter().position(|other| is_same_name(other, table));
        let shown = keys
            .iter()
            .filter(|key| position(key) == Some(0))
            .map(|key| format!("{} AS {}", key.value, key.name));
        let hidden = keys.iter().filter(|key| position(key) > Some(0)).map(|key| key.name.to_string());
        Ok(format!("{table}.*{}{}", clause("EXCLUDE", hidden.collect()), clause("REPLACE", shown.collect())))
    };
    let factors = from.iter().flat_map(|tables| {
        [&tables.relation].into_iter().chain(tables.joins.iter().map(|join| &join.relation))
    });
    Ok(factors.map(table_wildcard).collect::<Result<Vec<_>>>()?.join(", "))
}
