//! Stored views. Their SQL always has the dialect of HTTP, so a view has the same rows on both ports.
//!
//! A view is planned and analyzed in a context of its own, because the rules of the `PostgreSQL` port would give it other
//! meanings. The query reads it as a subplan.

mod portable;

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use chrono::{DateTime, Utc};
use datafusion::arrow::datatypes::{Field, Schema};
use datafusion::catalog::{Session as CatalogSession, TableProvider};
use datafusion::common::TableReference;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::empty::EmptyTable;
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::LogicalPlan;
use datafusion::prelude::SessionContext;
use datafusion::sql::sqlparser::ast::Statement;
use futures_util::future::BoxFuture;
use query_wire::{EngineRequest, QueryError, QueryErrorKind, TableSnapshot};
use serde_json::Value;

use crate::analysis::analyze;
use crate::catalog::View;
use crate::dialect::{self, Parameters, Relation};
use crate::error::{external_error, from_datafusion, invalid_query, unknown_name};
use crate::ipc::{ServerLink, locked};
use crate::semantics::Semantics;
use crate::session::{Session, state_of};
use crate::subplans::Subplan;
use crate::table::{ServerTable, arrow_fields};
use crate::views::portable::{for_postgres, with_fixed_zone};

/// The most views within each other.
const DEPTH_MAX: usize = 8;

/// The most operators in the plans of one query's views.
const OPERATORS_MAX: usize = 5000;

/// The name of a table within the view that filters it.
const FILTERED_TABLE: &str = "filtered";

/// Returns the columns of a view, for the catalog.
pub(crate) fn describe<'v>(
    view: View<'v>,
    state: &'v dyn CatalogSession,
    link: &'v ServerLink,
) -> BoxFuture<'v, Result<Vec<Field>>> {
    Box::pin(async move {
        let mut finder = Finder::new(state, link)?;
        finder.describes_in = Some(view.namespace.to_owned());
        let table = finder.view(view.name, view.sql, Semantics::Postgres).await?;
        Ok(table.schema().fields().iter().map(|field| Field::clone(field)).collect())
    })
}

/// Finds the tables and views of the server for one query.
#[derive(Clone)]
pub(crate) struct Finder {
    link: ServerLink,
    session: Arc<Session>,
    query_start: Option<DateTime<Utc>>,
    /// The views that are planned, by their name and SQL. All reads of a view must have the same subplan.
    views: Arc<Mutex<HashMap<(String, String), Subplan>>>,
    /// The views that contain the names to be found, outermost first.
    within: Vec<String>,
    operators: Arc<AtomicUsize>,
    /// The server's own namespace, if only the columns of tables are needed. They then do not count as the query's tables.
    describes_in: Option<String>,
}

impl Finder {
    pub(crate) fn new(query: &dyn CatalogSession, link: &ServerLink) -> Result<Finder> {
        Ok(Finder {
            link: link.clone(),
            session: Session::of(query.config())?,
            query_start: query.execution_props().query_execution_start_time,
            views: Arc::default(),
            within: Vec::new(),
            operators: Arc::default(),
            describes_in: None,
        })
    }

    /// Returns a table or a view, or `None` for a name that only a CTE defines.
    pub(crate) async fn find(
        &self,
        namespace: Option<&str>,
        relation: &Relation,
        semantics: Semantics,
    ) -> Result<Option<Arc<dyn TableProvider>>> {
        match self.try_find(namespace, relation, semantics).await? {
            Ok(table) => Ok(Some(table)),
            Err(_) if relation.is_cte => Ok(None),
            Err(missing) => Err(self.with_similar_names(missing, &relation.name).await),
        }
    }

    /// The inner error says that there is no such table or view.
    pub(crate) async fn try_find(
        &self,
        namespace: Option<&str>,
        relation: &Relation,
        semantics: Semantics,
    ) -> Result<Result<Arc<dyn TableProvider>, QueryError>> {
        let missing = match self.table(namespace, &relation.name, semantics).await? {
            Ok(table) => return Ok(Ok(table)),
            Err(missing) => missing,
        };
        let request = EngineRequest::View(namespace.map(str::to_owned), relation.name.clone());
        let view = match self.link.request_json::<Option<String>>(request).await {
            Ok(Some(sql)) => self.view(&relation.name, &sql, semantics).await,
            Ok(None) => return Ok(Err(missing)),
            Err(error) => Err(external_error(error)),
        };
        // A broken view must not fail a query that only has a CTE of its name.
        if relation.is_cte { Ok(view.map_err(|_| missing)) } else { view.map(Ok) }
    }

    /// Adds a hint to the error for a table that does not exist.
    pub(crate) async fn with_similar_names(&self, missing: QueryError, name: &str) -> DataFusionError {
        match self.link.request_json::<Vec<String>>(EngineRequest::Names).await {
            Ok(names) => unknown_name(missing, name, names.iter().map(String::as_str)),
            Err(error) => external_error(error),
        }
    }

    /// The inner error says that there is no such table.
    async fn table(
        &self,
        namespace: Option<&str>,
        name: &str,
        semantics: Semantics,
    ) -> Result<Result<Arc<dyn TableProvider>, QueryError>> {
        if let Some(own) = &self.describes_in {
            let request = EngineRequest::Schema(namespace.unwrap_or(own).to_owned(), name.to_owned());
            let schema: Value = self.link.request_json(request).await.map_err(external_error)?;
            let Some(fields) = arrow_fields(&schema, semantics) else {
                return Ok(Err(QueryError::new(
                    QueryErrorKind::NoTable,
                    format!("there is no table {name}"),
                )));
            };
            let fields: Vec<Field> = fields.into_iter().map(|(_, field)| field).collect();
            return Ok(Ok(Arc::new(EmptyTable::new(Arc::new(Schema::new(fields))))));
        }
        let request = EngineRequest::Table(namespace.map(str::to_owned), name.to_owned());
        match self.link.request_json::<TableSnapshot>(request).await {
            Ok(snapshot) => {
                let table = Arc::new(ServerTable::new(&self.link, &snapshot, semantics)?);
                match &snapshot.condition {
                    Some(condition) => self.filtered(name, table, condition).await.map(Ok),
                    None => Ok(Ok(table)),
                }
            }
            Err(missing @ QueryError { cause: QueryErrorKind::NoTable, .. }) => Ok(Err(missing)),
            Err(error) => Err(external_error(error)),
        }
    }

    /// Returns a view with the rows of a table that meet a condition.
    fn filtered<'f>(
        &'f self,
        name: &'f str,
        table: Arc<dyn TableProvider>,
        condition: &'f str,
    ) -> BoxFuture<'f, Result<Arc<dyn TableProvider>>> {
        Box::pin(async move {
            let sql = format!("SELECT * FROM {FILTERED_TABLE} WHERE {condition}");
            let in_filter = |error: DataFusionError| {
                let error = from_datafusion(&error, &sql, &[]);
                external_error(QueryError {
                    what: format!("in the filter of {name}: {}", error.what),
                    place: None,
                    ..error
                })
            };
            let mut statement = dialect::parse(&sql).map_err(in_filter)?;
            let relations = dialect::resolve_relations(&mut statement, None).map_err(in_filter)?;
            let [relation] = relations.as_slice() else {
                return Err(in_filter(invalid_query("a condition cannot read a table")));
            };

            let context = self.session.view_context(self.query_start);
            context.register_table(TableReference::bare(relation.qualified_name.as_str()), table)?;
            let plan = self.plan(&context, &sql).await.map_err(in_filter)?;
            Ok(Arc::new(Subplan::new(name, plan)) as Arc<dyn TableProvider>)
        })
    }

    /// Plans a view for a query with these semantics. The future is boxed, because views contain views.
    fn view<'f>(
        &'f self,
        name: &'f str,
        sql: &'f str,
        semantics: Semantics,
    ) -> BoxFuture<'f, Result<Arc<dyn TableProvider>>> {
        Box::pin(async move {
            let name = name.to_ascii_lowercase();
            if self.within.contains(&name) {
                return Err(invalid_query(format!("the view {name} would contain itself")));
            }
            if self.within.len() >= DEPTH_MAX {
                return Err(invalid_query(format!("at most {DEPTH_MAX} views can be within each other")));
            }

            let key = (name.clone(), sql.to_owned());
            let known = locked(&self.views).get(&key).cloned();
            let view = if let Some(view) = known {
                view
            } else {
                let mut inner = self.clone();
                inner.within.push(name.clone());
                let context = self.session.view_context(self.query_start);
                let plan = inner.plan(&context, sql).await.map_err(|error| in_view(&error, &name, sql))?;
                let view = Subplan::new(&name, plan);
                locked(&self.views).insert(key, view.clone());
                view
            };

            let view = if semantics == Semantics::Postgres { for_postgres(&name, view)? } else { view };
            Ok(Arc::new(view) as Arc<dyn TableProvider>)
        })
    }

    /// Returns the analyzed plan of a view.
    async fn plan(&self, context: &SessionContext, sql: &str) -> Result<LogicalPlan> {
        let mut statement = dialect::parse(sql)?;
        let not_a_query = || invalid_query("a view must be a SELECT");
        if !matches!(statement, Statement::Query(_)) {
            return Err(not_a_query());
        }
        for relation in dialect::resolve_relations(&mut statement, None)? {
            let name = TableReference::bare(relation.qualified_name.as_str());
            if !context.table_exist(name.clone())?
                && let Some(table) =
                    self.find(relation.namespace.as_deref(), &relation, Semantics::DuckDb).await?
            {
                context.register_table(name, table)?;
            }
        }
        let plan = Box::pin(dialect::plan(state_of(context), statement, &Parameters::Json(None))).await?;
        plan.apply_with_subqueries(|_| {
            if self.operators.fetch_add(1, Ordering::Relaxed) >= OPERATORS_MAX {
                return Err(invalid_query(format!(
                    "the views of a query can have {OPERATORS_MAX} operators"
                )));
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        if !dialect::is_read_only(&plan) {
            return Err(not_a_query());
        }

        let state = state_of(context);
        analyze(with_fixed_zone(plan, state.config_options())?, &state)
    }
}

/// Names the view in an error. Its position would be taken for one in the query.
fn in_view(error: &DataFusionError, name: &str, sql: &str) -> DataFusionError {
    let error = from_datafusion(error, sql, &[]);
    let place = error.place.map_or_default(|(line, column)| format!(" (its line {line}, column {column})"));
    external_error(QueryError {
        what: format!("in the view {name}: {}{place}", error.what),
        place: None,
        ..error
    })
}
