//! `Facts`: which names of a statement mean system tables.
//!
//! Names are not resolved yet. So a name counts only if it has one meaning in the whole statement, whatever its scope.

use std::collections::{HashMap, HashSet};

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{Expr, Query, Statement, TableFactor};
use engine_rows::postgres::PgType;

use crate::catalog::SystemTable;
use crate::dialect::postgres::catalog::table_function;
use crate::dialect::syntax::as_path;
use crate::dialect::walk::{Visitor, walk};

#[derive(Default)]
pub(super) struct Facts {
    cte_names: HashSet<String>,
    system_tables: Vec<&'static SystemTable>,
    names_typreceive: bool,
    /// The system table that each qualifier stands for, or `None` if it may stand for anything else.
    qualifiers: HashMap<String, Option<&'static SystemTable>>,
}

impl Facts {
    pub(super) fn collect(statement: &mut Statement) -> Result<Facts> {
        let mut facts = Facts::default();
        walk(statement, &mut facts)?;
        Ok(facts)
    }

    pub(super) fn has_system_tables(&self) -> bool {
        !self.system_tables.is_empty()
    }

    pub(super) fn system_table(&self, factor: &TableFactor) -> Option<&'static SystemTable> {
        let name = table_name(factor).filter(|name| !self.cte_names.contains(name))?;
        SystemTable::find(&name)
    }

    /// Returns whether a table has no rows for this statement. `pg_proc` has them only for the drivers that find the arrays
    /// by their `typreceive`. Other statements about functions need much that the engine lacks.
    pub(super) fn is_empty(&self, table: &SystemTable) -> bool {
        table.is_always_empty() || (table.has_only_receive_functions() && !self.names_typreceive)
    }

    /// Returns the system table and the name of a column with a qualifier.
    pub(super) fn column<'e>(&self, expr: &'e Expr) -> Option<(&'static SystemTable, &'e str)> {
        let Expr::CompoundIdentifier(path) = expr else { return None };
        let [qualifier, column] = path.as_slice() else { return None };
        Some(((*self.qualifiers.get(&qualifier.value.to_lowercase())?)?, &column.value))
    }

    pub(super) fn has_regproc_column(&self, name: &str) -> bool {
        self.system_tables.iter().any(|table| table.column_type(name) == Some(PgType::Regproc))
    }
}

impl Visitor for Facts {
    fn enter_query(&mut self, query: &mut Query) -> Result<()> {
        let ctes = query.with.iter().flat_map(|with| &with.cte_tables);
        self.cte_names.extend(ctes.map(|cte| cte.alias.name.value.to_lowercase()));
        Ok(())
    }

    fn enter_expr(&mut self, expr: &mut Expr) -> Result<()> {
        let name = as_path(expr).and_then(<[_]>::last);
        self.names_typreceive |= name.is_some_and(|name| name.value.eq_ignore_ascii_case("typreceive"));
        Ok(())
    }

    fn enter_table(&mut self, factor: &mut TableFactor) -> Result<()> {
        let table = self.system_table(factor);
        self.system_tables.extend(table);
        let alias = match &*factor {
            _ if let Some(call) = table_function(factor) => Some(call.alias()),
            TableFactor::Table { alias, .. }
            | TableFactor::Derived { alias, .. }
            | TableFactor::NestedJoin { alias, .. } => alias.clone(),
            _ => None,
        };
        let table = table.filter(|_| alias.as_ref().is_none_or(|alias| alias.columns.is_empty()));
        if let Some(qualifier) =
            alias.map(|alias| alias.name.value.to_lowercase()).or_else(|| table_name(factor))
        {
            let known = self.qualifiers.entry(qualifier).or_insert(table);
            *known = known.filter(|known| table.is_some_and(|table| std::ptr::eq(*known, table)));
        }
        Ok(())
    }
}

/// Returns the one identifier that `resolve_relations` has made of a table's name.
fn table_name(factor: &TableFactor) -> Option<String> {
    let TableFactor::Table { name, args: None, .. } = factor else { return None };
    Some(name.0.last()?.as_ident()?.value.to_lowercase())
}
