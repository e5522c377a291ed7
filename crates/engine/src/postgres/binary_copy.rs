//! Guards a binary `COPY` against schema evolution. Its rows have no types, so the client decodes them by what it was told
//! before, and would read a double as an integer.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::arrow::datatypes::{Fields, SchemaRef};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::LogicalPlan;
use engine_rows::postgres::PgType;
use query_wire::{DescribedColumn, DescribedQuery, EngineRequest, PostgresRequest, Query};

use crate::catalog::{is_system_schema, namespace_of, searched_schemas};
use crate::dialect::{Parameters, result_name};
use crate::error::{external_error, rejected};
use crate::ipc::ServerLink;
use crate::plan::Plan;
use crate::postgres::statement;
use crate::session::Session;

/// Fails if the client's description of the query, or of a subquery of it, no longer holds.
pub(super) async fn ensure_description_holds(
    session: &Arc<Session>,
    query: &Query,
    described: &DescribedQuery,
    fields: &Fields,
    link: &ServerLink,
) -> Result<()> {
    let mut current = describe(fields);
    if let Some(sql) = described.subquery.clone().and_then(|range| query.sql.get(range)) {
        let context = session.context(&query.protocol, link)?;
        let statement = statement::parse(sql)?.statement;
        let plan =
            Box::pin(Plan::new(&context, statement, &mut Parameters::Values(Vec::new()), link)).await?;
        current = describe(&plan.fields(&context)?);
    }
    if current == described.columns {
        return Ok(());
    }
    let message = "the columns of this COPY have changed since its query was described";
    Err(rejected("0A000", message, "prepare or run that query again on this connection"))
}

/// Fails if the columns that the catalog has given the client for one of the plan's tables no longer hold.
pub(super) async fn ensure_catalog_holds(
    plan: &Plan,
    has_wildcard: bool,
    request: &PostgresRequest,
    link: &ServerLink,
) -> Result<()> {
    let Plan::Query(plan) = plan else { return Ok(()) };
    let Usage { tables, column_names } = Usage::of(plan)?;
    for (table, schema) in tables {
        let current = describe(schema.fields());
        for known in recorded_columns(&table, request, link).await? {
            for (field, column) in schema.fields().iter().zip(&current) {
                let has_changed = |it: &DescribedColumn| it.name_hash == column.name_hash && it != column;
                if column_names.contains(field.name()) && known.iter().any(has_changed) {
                    let name = field.name();
                    let new_type = PgType::of(field).sql_name();
                    return Err(outdated(&format!("the column {name} of {table} has become {new_type}")));
                }
            }
            if has_wildcard && !known.iter().map(|it| it.name_hash).eq(current.iter().map(|it| it.name_hash))
            {
                return Err(outdated(&format!("{table} has gained or lost a column")));
            }
        }
    }
    Ok(())
}

fn describe(fields: &Fields) -> Vec<DescribedColumn> {
    fields
        .iter()
        .map(|field| DescribedColumn::new(result_name(field.name()), PgType::of(field).oid()))
        .collect()
}

/// What a plan reads.
#[derive(Default)]
struct Usage {
    /// By their names in the statement.
    tables: Vec<(String, SchemaRef)>,
    column_names: HashSet<String>,
}

impl Usage {
    fn of(plan: &LogicalPlan) -> Result<Usage> {
        let mut usage = Usage::default();
        plan.apply_with_subqueries(|node| {
            if let LogicalPlan::TableScan(scan) = node {
                usage.tables.push((scan.table_name.table().to_owned(), scan.source.schema()));
            }
            node.apply_expressions(|expr| {
                usage.column_names.extend(expr.column_refs().into_iter().map(|column| column.name.clone()));
                Ok(TreeNodeRecursion::Continue)
            })
        })?;
        Ok(usage)
    }
}

async fn recorded_columns(
    table: &str,
    request: &PostgresRequest,
    link: &ServerLink,
) -> Result<Vec<Vec<DescribedColumn>>> {
    let (schemas, name) = match table.split_once('.') {
        Some((schema, name)) => (vec![schema.to_owned()], name),
        None => (searched_schemas(&request.session), table),
    };
    for schema in schemas.iter().filter(|schema| !is_system_schema(schema)) {
        let namespace = namespace_of(Some(schema), name)?.map(str::to_owned);
        let request = EngineRequest::RecordedColumns(namespace, name.to_owned());
        let records: Vec<_> = link.request_json(request).await.map_err(external_error)?;
        if !records.is_empty() {
            return Ok(records);
        }
    }
    Ok(Vec::new())
}

fn outdated(change: &str) -> DataFusionError {
    rejected(
        "0A000",
        format!("{change} since this client read the catalog, so it would misread a binary COPY"),
        "read the table's columns again on this connection; in DuckDB, CALL pg_clear_cache(), or DETACH and ATTACH",
    )
}
