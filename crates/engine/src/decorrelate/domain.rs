//! `Domain`: the distinct outer values of a correlated subquery.

use std::sync::Arc;

use datafusion::arrow::datatypes::Fields;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, ExprSchema, internal_datafusion_err};
use datafusion::error::Result;
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable, LogicalPlan, ident};
use engine_rows::{row_key, row_key_value};

use crate::outer_references::{outer_values, replace_in_expressions, replace_values_past};
use crate::plans::{extended, hidden_column, hidden_name, projected};
use crate::subplans::repeatable;

const KEY: &str = "#outer_key";

pub(super) struct Domain {
    /// The outer values as the subquery spells them.
    values: Vec<Expr>,
    fields: Fields,
    /// Has a row for each distinct key.
    keys: LogicalPlan,
}

/// The rows of a part of the subquery for each key of the domain. It has the columns of that part, and hidden ones.
pub(super) struct Keyed {
    pub(super) plan: LogicalPlan,
    /// The name of the key's column.
    pub(super) key: String,
    /// The names of the columns with the outer values.
    pub(super) values: Vec<String>,
}

impl Keyed {
    pub(super) fn key(&self) -> Result<Expr> {
        hidden_column(&self.plan, &self.key)
    }

    pub(super) fn hidden_columns(&self) -> Result<Vec<Expr>> {
        [&self.key].into_iter().chain(&self.values).map(|name| hidden_column(&self.plan, name)).collect()
    }
}

impl Domain {
    /// With a `row_number` of the outer rows, each of them has a key of its own.
    pub(super) fn new(
        subquery: &LogicalPlan,
        outer: LogicalPlan,
        row_number: Option<&Column>,
    ) -> Result<Domain> {
        let schema = Arc::clone(outer.schema());
        let mut values = outer_values(subquery)?;
        if let Some(column) = row_number {
            let field = Arc::clone(schema.field_from_column(column)?);
            values.push(Expr::OuterReferenceColumn(field, column.clone()));
        }

        let own_values: Vec<Expr> = values.iter().map(as_own_value).collect::<Result<_>>()?;
        let fields: Fields =
            own_values.iter().map(|value| Ok(value.to_field(&schema)?.1)).collect::<Result<_>>()?;
        let keys =
            Aggregate::try_new(Arc::new(outer), vec![row_key(own_values, &fields).alias(KEY)], Vec::new())?;
        Ok(Domain { values, fields, keys: repeatable("outer_values", LogicalPlan::Aggregate(keys))? })
    }

    /// Returns whether there are `values`, and the domain has all of them.
    pub(super) fn provides(&self, values: &[Expr]) -> bool {
        !values.is_empty() && values.iter().all(|value| self.values.contains(value))
    }

    /// Returns the key of an outer row, for the outer query.
    pub(super) fn key_of_row(&self) -> Result<Expr> {
        Ok(row_key(self.values.iter().map(as_own_value).collect::<Result<_>>()?, &self.fields))
    }

    /// Returns the key of an outer row, for a subquery.
    pub(super) fn key_of_outer_row(&self) -> Expr {
        row_key(self.values.clone(), &self.fields)
    }

    /// Returns a row for each key.
    pub(super) fn rows(&self) -> Result<Keyed> {
        let key = hidden_name("key");
        self.with_values(projected(self.keys.clone(), vec![ident(KEY).alias(&key)])?, key)
    }

    /// Restores the outer values of a plan that has only their key.
    pub(super) fn with_values(&self, plan: LogicalPlan, key: String) -> Result<Keyed> {
        let column = hidden_column(&plan, &key)?;
        let values: Vec<_> = self.values.iter().map(|_| hidden_name("outer")).collect();
        let decoded = values
            .iter()
            .enumerate()
            .map(|(index, name)| row_key_value(column.clone(), &self.fields, index).alias(name));
        Ok(Keyed { plan: extended(plan, decoded)?, key, values })
    }

    /// Lets a node and its subqueries take the outer values from `input`, which will become an input of it.
    pub(super) fn substitute(&self, node: LogicalPlan, input: &Keyed) -> Result<LogicalPlan> {
        let find = |value: &Expr| {
            let (_, name) = self
                .values
                .iter()
                .zip(&input.values)
                .find(|(known, _)| *known == value)
                .ok_or_else(|| internal_datafusion_err!("{value} is not in the domain"))?;
            input.plan.schema().qualified_field_with_unqualified_name(name)
        };

        let node = replace_values_past(node, &mut |value| {
            let (table, field) = find(&value)?;
            Ok(Expr::OuterReferenceColumn(Arc::clone(field), Column::from((table, field))))
        })?;
        replace_in_expressions(node, &mut |value| find(&value).map(Expr::from))
    }
}

/// Spells an outer value as the outer query does.
fn as_own_value(value: &Expr) -> Result<Expr> {
    let own = value.clone().transform_up(|part| match part {
        Expr::OuterReferenceColumn(_, column) => Ok(Transformed::yes(Expr::Column(column))),
        other => Ok(Transformed::no(other)),
    })?;
    Ok(own.data)
}
