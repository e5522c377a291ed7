//! Finds the tables that a statement names, at the server or in the catalog, and registers them for its query.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::common::TableReference;
use datafusion::error::Result;
use datafusion::prelude::SessionContext;
use datafusion::sql::sqlparser::ast::Statement;
use query_wire::{EngineRequest, PostgresSession, QueryError, QueryErrorKind, TableList};

use crate::catalog::{self, Catalog, CatalogTable, SystemTable};
use crate::dialect::{self, Relation};
use crate::error::{external_error, rejected};
use crate::ipc::ServerLink;
use crate::semantics::Semantics;
use crate::views::{self, Finder};

/// What a name means.
enum Found {
    System(&'static SystemTable),
    Server(Arc<dyn TableProvider>),
    /// Only a CTE defines it.
    Nothing,
}

/// Registers the tables of a statement, and the catalog's functions if it needs them.
pub(crate) async fn register_tables(
    context: &SessionContext,
    statement: &mut Statement,
    link: &ServerLink,
) -> Result<()> {
    let config = context.copied_config();
    let session = config.get_extension::<PostgresSession>();
    let database = session.as_ref().map(|session| session.database.as_str());
    let mut relations = dialect::resolve_relations(statement, database)?;
    let mut seen = HashSet::new();
    relations.retain(|relation| seen.insert(relation.qualified_name.clone()));
    let finder = Finder::new(&*context.state_ref().read(), link)?;
    match &session {
        Some(session) => register_for_postgres(context, statement, session, relations, &finder, link).await,
        None => register_for_http(context, relations, &finder, link).await,
    }
}

async fn register_for_http(
    context: &SessionContext,
    relations: Vec<Relation>,
    finder: &Finder,
    link: &ServerLink,
) -> Result<()> {
    let system_table = |relation: &Relation| {
        let table = SystemTable::find(&relation.qualified_name);
        table.filter(|table| relation.namespace.is_some() && table.is_in_information_schema())
    };
    let has_system_tables = relations.iter().any(|relation| system_table(relation).is_some());
    let list = if has_system_tables { list_tables(link).await? } else { TableList::default() };
    let catalog = Arc::new(Catalog::for_http(list));
    for relation in relations {
        let namespace = relation.namespace.as_deref();
        let table: Arc<dyn TableProvider> = match system_table(&relation) {
            // A dataset that is called `information_schema` keeps its tables.
            Some(table) if !namespace.is_some_and(|it| catalog.has_server_table(it, &relation.name)) => {
                Arc::new(CatalogTable::new(table, Arc::clone(&catalog), link, views::describe))
            }
            _ if let Some(table) = finder.find(namespace, &relation, Semantics::DuckDb).await? => table,
            _ => continue,
        };
        context.register_table(TableReference::bare(relation.qualified_name), table)?;
    }
    Ok(())
}

/// The catalog has the server's tables only if the statement needs them.
async fn register_for_postgres(
    context: &SessionContext,
    statement: &mut Statement,
    session: &PostgresSession,
    relations: Vec<Relation>,
    finder: &Finder,
    link: &ServerLink,
) -> Result<()> {
    let mut system_tables = Vec::new();
    for relation in relations {
        let found = find(&relation, session, finder).await?;
        let name = TableReference::bare(relation.qualified_name);
        match found {
            Found::System(table) => system_tables.push((name, table)),
            Found::Server(table) => drop(context.register_table(name, table)?),
            Found::Nothing => {}
        }
    }

    let functions = dialect::catalog_functions(statement)?;
    if functions.is_empty() && system_tables.is_empty() {
        return Ok(());
    }

    let needs_tables = |function: &String| {
        catalog::needs_tables(function)
            || (function.starts_with("current_schema") && catalog::has_other_schemas(session))
    };
    let needs_list = !system_tables.is_empty() || functions.iter().any(needs_tables);
    let list = if needs_list { list_tables(link).await? } else { TableList::default() };
    let setting_changes = context.state_ref().read().config().get_extension();
    let catalog = Arc::new(Catalog::for_postgres(session, list, setting_changes));

    catalog::functions(&catalog).for_each(|function| context.register_udf(function));
    for (name, table) in system_tables {
        context.register_table(
            name,
            Arc::new(CatalogTable::new(table, Arc::clone(&catalog), link, views::describe)),
        )?;
    }
    Ok(())
}

async fn find(relation: &Relation, session: &PostgresSession, finder: &Finder) -> Result<Found> {
    let Some(schema) = &relation.namespace else {
        return find_on_search_path(relation, session, finder).await;
    };
    if let Some(table) = SystemTable::find(&relation.qualified_name) {
        return Ok(Found::System(table));
    }
    let namespace = catalog::namespace_of(Some(schema), &relation.name)?;
    Ok(finder.find(namespace, relation, Semantics::Postgres).await?.map_or(Found::Nothing, Found::Server))
}

async fn find_on_search_path(
    relation: &Relation,
    session: &PostgresSession,
    finder: &Finder,
) -> Result<Found> {
    let name = &relation.name;
    let mut missing_in_public = None;
    for schema in catalog::searched_schemas(session) {
        if catalog::is_system_schema(&schema) {
            match SystemTable::find(&format!("{schema}.{name}")) {
                Some(table) => return Ok(Found::System(table)),
                None => continue,
            }
        }

        let namespace = catalog::namespace_of(Some(&schema), name)?;
        match finder.try_find(namespace, relation, Semantics::Postgres).await? {
            // The dialect simplifies a statement by what it knows of the system table with this bare name.
            Ok(_) if SystemTable::find(name).is_some() => {
                let message = format!("a table before pg_catalog in the search path cannot be called {name}");
                return Err(rejected(
                    "0A000",
                    message,
                    format!("write {schema}.{name} or pg_catalog.{name}"),
                ));
            }
            Ok(table) => return Ok(Found::Server(table)),
            Err(missing) if namespace.is_none() => missing_in_public = Some(missing),
            Err(_) => {}
        }
    }

    match missing_in_public {
        _ if relation.is_cte => Ok(Found::Nothing),
        Some(missing) => Err(finder.with_similar_names(missing, name).await),
        None => {
            let error = QueryError::new(
                QueryErrorKind::NoTable,
                format!("there is no table {name} in the search path"),
            );
            Err(external_error(error.hint(format!("write {}.{name}, or RESET search_path", catalog::PUBLIC))))
        }
    }
}

async fn list_tables(link: &ServerLink) -> Result<TableList> {
    link.request_json(EngineRequest::List).await.map_err(external_error)
}
