//! Guards a binary `COPY` against schema evolution. Its rows have no types, so the client decodes them by what it was told
//! before, and would read a double as an integer.

use std::collections::HashSet;

use datafusion::arrow::datatypes::{Fields, SchemaRef};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::LogicalPlan;
use engine_rows::postgres::PgType;
use query_wire::{DescribedColumn, EngineRequest, PostgresRequest};

use crate::catalog::{description_key, searched_schemas};
use crate::error::{external_error, rejected};
use crate::ipc::ServerLink;
use crate::plan::Plan;

/// Fails if the client's last description of the result, or else of one of its tables, no longer holds.
pub(super) async fn ensure_columns_are_known(
    plan: &Plan,
    fields: &Fields,
    has_wildcard: bool,
    request: &PostgresRequest,
    link: &ServerLink,
) -> Result<()> {
    let Plan::Query(plan) = plan else { return Ok(()) };
    if describe(fields) == request.last_columns {
        return Ok(());
    }
    if request.copies_last_query {
        let message = "the columns of this COPY have changed since its query was described";
        return Err(rejected("0A000", message, "describe or run the query again before the COPY"));
    }
    let (tables, used_names) = tables_and_columns(plan)?;
    for (table, schema) in tables {
        let Some(known) = recorded_columns(&table, request, link).await? else { continue };
        let current = describe(schema.fields());
        for (field, column) in schema.fields().iter().zip(&current) {
            let has_changed = |it: &DescribedColumn| it.name_hash == column.name_hash && it != column;
            if used_names.contains(field.name()) && known.iter().any(has_changed) {
                let (name, new_type) = (field.name(), PgType::of(field).sql_name());
                return Err(outdated(&format!("the column {name} of {table} has become {new_type}")));
            }
        }
        if has_wildcard && !known.iter().map(|it| it.name_hash).eq(current.iter().map(|it| it.name_hash)) {
            return Err(outdated(&format!("{table} has gained or lost a column")));
        }
    }
    Ok(())
}

fn describe(fields: &Fields) -> Vec<DescribedColumn> {
    fields.iter().map(|field| DescribedColumn::new(field.name(), PgType::of(field).oid())).collect()
}

/// Returns the tables of a plan by their names in the statement, and the names of all columns that it uses.
fn tables_and_columns(plan: &LogicalPlan) -> Result<(Vec<(String, SchemaRef)>, HashSet<String>)> {
    let mut tables = Vec::new();
    let mut names = HashSet::new();
    plan.apply_with_subqueries(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            tables.push((scan.table_name.table().to_owned(), scan.source.schema()));
        }
        node.apply_expressions(|expr| {
            names.extend(expr.column_refs().into_iter().map(|column| column.name.clone()));
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok((tables, names))
}

async fn recorded_columns(
    table: &str,
    request: &PostgresRequest,
    link: &ServerLink,
) -> Result<Option<Vec<DescribedColumn>>> {
    let keys = match table.split_once('.') {
        Some((schema, name)) => vec![description_key(schema, name)],
        None => {
            searched_schemas(&request.session).iter().map(|schema| description_key(schema, table)).collect()
        }
    };
    for key in keys {
        if let Some(columns) =
            link.request_json(EngineRequest::RecordedColumns(key)).await.map_err(external_error)?
        {
            return Ok(Some(columns));
        }
    }
    Ok(None)
}

fn outdated(change: &str) -> DataFusionError {
    rejected(
        "0A000",
        format!("{change} since this client read the catalog, so it would misread a binary COPY"),
        "read the table's columns again on this connection; in DuckDB, CALL pg_clear_cache(), or DETACH and ATTACH",
    )
}
