//! Finds the tables that a statement names, at the server or in the catalog, and registers them for its query.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::common::TableReference;
use datafusion::error::Result;
use datafusion::prelude::SessionContext;
use datafusion::sql::sqlparser::ast::Statement;
use query_wire::{EngineRequest, PostgresSession, TableList};

use crate::catalog::{self, Catalog, CatalogTable, SystemTable};
use crate::dialect::{self, Relation};
use crate::error::external_error;
use crate::ipc::ServerLink;
use crate::semantics::Semantics;
use crate::views::Finder;

/// Registers the tables of a statement, and the catalog's functions if it needs them.
pub(crate) async fn register_tables(
    context: &SessionContext,
    statement: &mut Statement,
    link: &ServerLink,
) -> Result<()> {
    let session = context.state_ref().read().config().get_extension::<PostgresSession>();
    let session = session.as_deref();
    let semantics = if session.is_some() { Semantics::Postgres } else { Semantics::DuckDb };
    let mut relations =
        dialect::resolve_relations(statement, session.map(|session| session.database.as_str()))?;
    let mut seen = HashSet::new();
    relations.retain(|relation| seen.insert(relation.qualified_name.clone()));
    let system_table = |relation: &Relation| {
        SystemTable::find(&relation.qualified_name).filter(|table| match session {
            Some(_) => true,
            None => relation.namespace.is_some() && table.is_in_information_schema(),
        })
    };
    let has_system_tables = relations.iter().any(|relation| system_table(relation).is_some());
    let catalog = load_catalog(statement, session, has_system_tables, link).await?;
    if let (Some(catalog), Some(_)) = (&catalog, session) {
        catalog::functions(catalog).for_each(|function| context.register_udf(function));
    }
    let finder = Finder::new(&context.copied_config(), context.runtime_env(), link)?;
    for relation in relations {
        let namespace = relation.namespace.as_deref();
        let table: Arc<dyn TableProvider> = match (system_table(&relation), &catalog) {
            // Over HTTP, a dataset that is called `information_schema` keeps its tables.
            (Some(table), Some(catalog))
                if !namespace.is_some_and(|it| catalog.has_server_table(it, &relation.name)) =>
            {
                Arc::new(CatalogTable::new(table, Arc::clone(catalog), link))
            }
            _ => {
                let namespace = if session.is_some() {
                    catalog::namespace_of(namespace, &relation.name)?
                } else {
                    namespace
                };
                let Some(table) = finder.find(namespace, &relation, semantics).await? else { continue };
                table
            }
        };
        context.register_table(TableReference::bare(relation.qualified_name), table)?;
    }
    Ok(())
}

/// Returns the catalog if the statement uses it. It has the server's tables only if the statement needs them.
async fn load_catalog(
    statement: &mut Statement,
    session: Option<&PostgresSession>,
    has_system_tables: bool,
    link: &ServerLink,
) -> Result<Option<Arc<Catalog>>> {
    let functions = if session.is_some() { dialect::catalog_functions(statement)? } else { Vec::new() };
    let list = if has_system_tables || functions.iter().any(|name| catalog::needs_tables(name)) {
        link.request_json(EngineRequest::List).await.map_err(external_error)?
    } else if functions.is_empty() {
        return Ok(None);
    } else {
        TableList::default()
    };
    Ok(Some(Arc::new(match session {
        Some(session) => Catalog::for_postgres(session, list),
        None => Catalog::for_http(list),
    })))
}
