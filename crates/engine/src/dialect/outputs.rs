//! The output columns of a `SELECT`, and their names.
//!
//! `DataFusion` lets an alias hide the input column of the same name, in every clause. So such an output is planned
//! under an internal label, and gets its name after planning.

use std::collections::{HashMap, HashSet};

use datafusion::common::{Column, DFSchema, TableReference};
use datafusion::error::Result;
use datafusion::logical_expr::{self, LogicalPlan, LogicalPlanBuilder};
use datafusion::sql::sqlparser::ast::{
    AccessExpr, Expr, OrderBy, OrderByKind, Select, SelectItem, Statement,
};

use crate::dialect::syntax::{as_path, contains, function_name, quoted};
use crate::dialect::walk::{Visitor, walk};
use crate::semantics::Semantics;

/// What follows a name that repeats an earlier one on the `PostgreSQL` port, whose results may have duplicate names.
const DUPLICATE: &str = "#duplicate";

/// Where the name of an output comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Wildcard,
    Alias,
    /// A column with its table, as in `o.id`.
    QualifiedColumn,
    /// A bare column, or the last field of a path such as `customer.city`.
    Path,
    /// An `unnest` without an alias. `DataFusion` names it, because a struct becomes several columns.
    Unnest,
}

pub(super) struct Output {
    /// The expression, with resolved names.
    pub(super) expr: Expr,
    pub(super) origin: Origin,
    /// The name as the query gives it.
    pub(super) name: String,
    /// The name in the result, with a numeric suffix if it is a duplicate.
    pub(super) final_name: String,
    /// The name during planning.
    pub(super) label: String,
    /// Whether it is a column of an outer query.
    is_outer: bool,
}

impl Output {
    pub(super) fn new(expr: Expr, origin: Origin, name: &str) -> Output {
        Output {
            expr,
            origin,
            name: name.to_owned(),
            final_name: name.to_owned(),
            label: name.to_owned(),
            is_outer: false,
        }
    }

    /// Returns whether it is a column of a table under that column's own name.
    pub(super) fn is_plain_column(&self) -> bool {
        !self.is_outer
            && matches!(&self.expr, Expr::CompoundIdentifier(path)
            if path.last().is_some_and(|column| column.value == self.final_name))
    }

    pub(super) fn select_item(&self) -> SelectItem {
        match self.origin {
            Origin::Unnest => SelectItem::UnnamedExpr(self.expr.clone()),
            _ => SelectItem::ExprWithAlias { expr: self.expr.clone(), alias: quoted(&self.label) },
        }
    }
}

/// Gives each select item that has no name the SQL text of its expression as an alias. It must run before any
/// expression is rewritten.
pub(super) fn name_expressions(statement: &mut Statement) -> Result<()> {
    walk(statement, &mut ExpressionNamer)
}

struct ExpressionNamer;

impl Visitor for ExpressionNamer {
    fn enter_select(&mut self, select: &mut Select) -> Result<()> {
        for item in &mut select.projection {
            let SelectItem::UnnamedExpr(expr) = item else { continue };
            let has_name = match &*expr {
                Expr::CompoundFieldAccess { access_chain, .. } => {
                    matches!(access_chain.last(), Some(AccessExpr::Dot(Expr::Identifier(_))))
                }
                Expr::Function(call) => function_name(call) == "unnest",
                other => as_path(other).is_some(),
            };
            if !has_name {
                *item = SelectItem::ExprWithAlias { alias: quoted(&expr.to_string()), expr: expr.clone() };
            }
        }
        Ok(())
    }
}

/// Sets the final name and the label of each output. `input` is the schema of the `FROM` clause.
pub(super) fn assign_names(outputs: &mut [Output], input: &DFSchema, semantics: Semantics) {
    for output in outputs.iter_mut() {
        if let Expr::CompoundIdentifier(path) = &output.expr
            && let [.., table, name] = &path[..]
        {
            let column = Column::new(Some(TableReference::bare(table.value.as_str())), &name.value);
            output.is_outer = !input.has_column(&column);
        }
    }

    let names_from = |origin| -> HashSet<String> {
        outputs
            .iter()
            .filter(|output| output.origin == origin)
            .map(|output| name_key(&output.name, semantics))
            .collect()
    };
    let mut taken = names_from(Origin::Alias);
    let wildcard_names = names_from(Origin::Wildcard);

    // An implicit name gives way to an alias, and unless it has a qualifier, also to a wildcard.
    for output in outputs.iter_mut() {
        if output.origin == Origin::Path {
            taken.extend(wildcard_names.get(&name_key(&output.name, semantics)).cloned());
        }
        if matches!(output.origin, Origin::Path | Origin::QualifiedColumn) {
            output.final_name = unique_name(&output.name, &mut taken, semantics);
        }
    }
    taken.extend(wildcard_names);

    // Of the remaining duplicates, the first keeps its name. The columns of different tables may share one until the end.
    let mut named: HashMap<String, Vec<&Output>> = HashMap::new();
    for (index, output) in
        outputs.iter_mut().enumerate().filter(|(_, output)| output.origin != Origin::Unnest)
    {
        let namesakes = named.entry(name_key(&output.final_name, semantics)).or_default();
        let may_share = |other: &&Output| {
            output.is_plain_column() && other.is_plain_column() && other.expr != output.expr
        };
        if !namesakes.iter().all(may_share) {
            output.final_name = unique_name(&output.final_name, &mut taken, semantics);
        }
        output.label = output.final_name.clone();
        if !output.is_plain_column() && input.has_column_with_unqualified_name(&output.label) {
            output.label = format!("{}#output{index}", output.label);
        }
        namesakes.push(output);
    }
}

/// Adds the sort keys to the outputs of a bound `SELECT` that calls `unnest`, and returns their labels. `DataFusion` would
/// not carry their columns through that call.
pub(super) fn select_keys_beside_unnest(
    select: &mut Select,
    order_by: &mut Option<OrderBy>,
) -> Result<Vec<String>> {
    let mut labels = Vec::new();
    let Some(OrderBy { kind: OrderByKind::Expressions(keys), .. }) = order_by else { return Ok(labels) };
    let is_unnest = |expr: &Expr| matches!(expr, Expr::Function(call) if function_name(call) == "unnest");
    let mut has_unnest = false;
    for item in &select.projection {
        if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item {
            has_unnest |= contains(expr, is_unnest)?;
        }
    }
    if !has_unnest || select.distinct.is_some() {
        return Ok(labels);
    }
    for key in keys {
        // A column of a table has a qualifier, and an output has none.
        if contains(&key.expr, |part| matches!(part, Expr::CompoundIdentifier(_) | Expr::Function(_)))?
            && !contains(&key.expr, |part| matches!(part, Expr::Identifier(_)) || is_unnest(part))?
        {
            let label = format!("#unnest_key{}", labels.len());
            let expr = std::mem::replace(&mut key.expr, Expr::Identifier(quoted(&label)));
            select.projection.push(SelectItem::ExprWithAlias { expr, alias: quoted(&label) });
            labels.push(label);
        }
    }
    Ok(labels)
}

pub(super) fn without_columns(plan: LogicalPlan, labels: &[String]) -> Result<LogicalPlan> {
    if labels.is_empty() {
        return Ok(plan);
    }
    let kept = plan.schema().columns().into_iter().filter(|column| !labels.contains(&column.name));
    LogicalPlanBuilder::from(plan).project(kept.map(logical_expr::Expr::Column))?.build()
}

/// Replaces the labels in the plan of a `SELECT` with the final names, and gives the fields of an unnested struct their
/// bare names.
pub(super) fn with_final_names(
    plan: LogicalPlan,
    outputs: &[Output],
    semantics: Semantics,
) -> Result<LogicalPlan> {
    let final_names: HashMap<&str, &str> =
        outputs.iter().map(|output| (output.label.as_str(), output.final_name.as_str())).collect();
    let is_field = |name: &str| !final_names.contains_key(name) && !name.ends_with(')');
    // The name of a field was unknown so far, and may be a duplicate.
    let has_fields = plan.schema().fields().iter().any(|field| is_field(field.name()));
    // Around a subquery, `DataFusion` would give duplicates a suffix that `result_name` does not know.
    let makes_unique = has_fields || semantics == Semantics::Postgres;
    let mut taken = HashSet::new();
    rename_columns(plan, |column| {
        let name = match final_names.get(column.name.as_str()) {
            Some(final_name) => final_name,
            None if is_field(&column.name) => column.name.rsplit('.').next().unwrap_or_default(),
            None => column.name.as_str(),
        };
        if makes_unique { unique_name(name, &mut taken, semantics) } else { name.to_owned() }
    })
}

/// Gives duplicate column names, as from a join, a numeric suffix, because a JSON object would keep only one of them.
pub(super) fn with_unique_names(plan: LogicalPlan, semantics: Semantics) -> Result<LogicalPlan> {
    let mut taken = HashSet::new();
    rename_columns(plan, |column| unique_name(&column.name, &mut taken, semantics))
}

pub(super) fn rename_columns(
    plan: LogicalPlan,
    new_name: impl FnMut(&Column) -> String,
) -> Result<LogicalPlan> {
    let columns = plan.schema().columns();
    let names: Vec<String> = columns.iter().map(new_name).collect();
    if columns.iter().map(|column| &column.name).eq(&names) {
        return Ok(plan);
    }
    let renamed = columns.into_iter().zip(names).map(|(column, name)| {
        let is_unchanged = column.name == name;
        let column = logical_expr::Expr::Column(column);
        if is_unchanged { column } else { column.alias(name) }
    });
    LogicalPlanBuilder::from(plan).project(renamed)?.build()
}

/// Returns the first of `name`, `name_1`, `name_2` and so on whose key is not in `taken`, and adds that there.
fn unique_name(name: &str, taken: &mut HashSet<String>, semantics: Semantics) -> String {
    let separator = if semantics == Semantics::Postgres { DUPLICATE } else { "_" };
    let mut names =
        [name.to_owned()].into_iter().chain((1..).map(|number| format!("{name}{separator}{number}")));
    names.find(|name| taken.insert(name_key(name, semantics))).unwrap_or_default()
}

/// Returns what the names that count as duplicates have in common.
fn name_key(name: &str, semantics: Semantics) -> String {
    if semantics == Semantics::Postgres { name.to_owned() } else { name.to_lowercase() }
}

/// Returns the name under which a client of the `PostgreSQL` port gets a column of a plan.
pub(crate) fn result_name(name: &str) -> &str {
    name.split_once(DUPLICATE).map_or(name, |(name, _)| name)
}
