//! The table references of a statement. They are resolved before planning, because the server must send each table.

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    CteAsMaterialized, Ident, ObjectName, ObjectNamePart, Query, Statement, TableFactor,
};

use crate::dialect::scope::is_same_name;
use crate::dialect::syntax::table_alias;
use crate::dialect::walk::{Visitor, walk};
use crate::error::{invalid_query, unsupported};

/// A table reference in a query.
pub(crate) struct Relation {
    /// The single identifier, including any namespace, by which the rewritten query refers to the table.
    pub(crate) qualified_name: String,
    pub(crate) namespace: Option<String>,
    pub(crate) name: String,
    /// Whether a common table expression (CTE) defines this name.
    pub(crate) is_cte: bool,
}

/// Returns the table references of a statement. Rewrites each `namespace.name` to one quoted identifier, and the name
/// of each CTE to one spelling. If the client has named a `database`, that may precede a namespace.
pub(crate) fn resolve_relations(statement: &mut Statement, database: Option<&str>) -> Result<Vec<Relation>> {
    let mut resolver = Resolver { database, ..Resolver::default() };
    walk(statement, &mut resolver)?;
    Ok(resolver.found)
}

#[derive(Default)]
struct Resolver<'d> {
    database: Option<&'d str>,
    cte_names: Vec<String>,
    found: Vec<Relation>,
}

impl Resolver<'_> {
    fn cte_name(&self, name: &Ident) -> Option<String> {
        self.cte_names.iter().find(|cte| is_same_name(cte, &name.value)).cloned()
    }
}

impl Visitor for Resolver<'_> {
    fn enter_query(&mut self, query: &mut Query) -> Result<()> {
        for cte in query.with.iter_mut().flat_map(|with| &mut with.cte_tables) {
            match self.cte_name(&cte.alias.name) {
                Some(spelling) => cte.alias.name.value = spelling,
                None => self.cte_names.push(cte.alias.name.value.clone()),
            }
        }
        Ok(())
    }

    fn enter_table(&mut self, factor: &mut TableFactor) -> Result<()> {
        let TableFactor::Table { name: full_name, alias, args: None, .. } = factor else { return Ok(()) };
        let parts: Vec<Ident> = full_name.0.iter().filter_map(ObjectNamePart::as_ident).cloned().collect();
        let (namespace, name) = match &parts[..] {
            [name] => (None, name),
            [namespace, name] => (Some(namespace.value.clone()), name),
            [database, namespace, name] if let Some(own) = self.database => {
                if !is_same_name(own, &database.value) {
                    return Err(unsupported(format!(
                        "cross-database references are not implemented: {full_name}"
                    )));
                }
                (Some(namespace.value.clone()), name)
            }
            _ => {
                return Err(invalid_query(format!(
                    "a table name must be NAME or NAMESPACE.NAME, not {full_name}"
                )));
            }
        };

        let cte_name = self.cte_name(name).filter(|_| namespace.is_none());
        let is_cte = cte_name.is_some();
        let bare_name = cte_name.unwrap_or_else(|| name.value.clone());
        let mut qualified_name = bare_name.clone();
        if let Some(namespace) = &namespace {
            alias.get_or_insert_with(|| table_alias(name.clone()));
            qualified_name = format!("{namespace}.{bare_name}");
        }

        *full_name = ObjectName::from(Ident::with_quote_and_span('"', name.span, &qualified_name));
        self.found.push(Relation { qualified_name, namespace, name: bare_name, is_cte });
        Ok(())
    }
}

/// Marks each CTE as materialized, so that the plan shows its reads. Returns the names of those that the query marks.
pub(super) fn materialize_ctes(statement: &mut Statement) -> Result<Vec<String>> {
    let mut materializer = Materializer::default();
    walk(statement, &mut materializer)?;
    Ok(materializer.requested)
}

#[derive(Default)]
struct Materializer {
    requested: Vec<String>,
}

impl Visitor for Materializer {
    fn enter_query(&mut self, query: &mut Query) -> Result<()> {
        for cte in query.with.iter_mut().flat_map(|with| &mut with.cte_tables) {
            if cte.materialized.replace(CteAsMaterialized::Materialized)
                == Some(CteAsMaterialized::Materialized)
            {
                self.requested.push(cte.alias.name.value.clone());
            }
        }
        Ok(())
    }
}

pub(super) fn table_names(query: &mut Query) -> Result<Vec<String>> {
    let mut resolver = Resolver::default();
    walk(query, &mut resolver)?;
    Ok(resolver.found.into_iter().map(|relation| relation.qualified_name).collect())
}
