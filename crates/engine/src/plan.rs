//! Plans and executes a query: from SQL text to a stream of record batches.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch, StringArray};
use datafusion::arrow::datatypes::Schema;
use datafusion::common::TableReference;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::Result;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::logical_expr::{FetchType, LogicalPlan, SkipType};
use datafusion::physical_plan::execute_stream;
use datafusion::physical_plan::memory::MemoryStream;
use datafusion::prelude::{SQLOptions, SessionContext};
use datafusion::sql::sqlparser::ast::{DescribeAlias, Statement};
use engine_rows::sql_type_name;
use query_wire::{EngineRequest, Protocol, Query, QueryError, QueryErrorKind, TableSnapshot};

use crate::dialect::{self, Relation};
use crate::error::{external_error, invalid_query, unknown_name};
use crate::ipc::ServerLink;
use crate::optimizer::physical_plan;
use crate::session::Session;
use crate::table::ServerTable;

/// The largest limit for which top-k aggregation is used. `DataFusion` allocates a kilobyte for each row of the limit
/// up front, however few groups there are.
const TOP_K_LIMIT_MAX: usize = 10_000;

pub(crate) async fn execute(
    session: &Session,
    query: &Query,
    link: &ServerLink,
) -> Result<SendableRecordBatchStream> {
    let context = session.context(&query.protocol, link)?;
    let statement = match dialect::parse(&query.sql)? {
        Statement::ExplainTable { table_name, .. } => {
            dialect::parse(&format!("DESCRIBE SELECT * FROM {table_name}"))?
        }
        statement => statement,
    };
    let plan = match statement {
        Statement::ShowTables { .. } if statement.to_string() == "SHOW TABLES" => {
            return string_result([(
                "name",
                link.request_json(EngineRequest::Names).await.map_err(external_error)?,
            )]);
        }
        Statement::Explain {
            describe_alias: DescribeAlias::Desc | DescribeAlias::Describe,
            statement,
            ..
        } => {
            let plan = logical_plan(&context, *statement, query, link).await?;
            // Only the analyzer settles the type of a result that mixes types.
            let state = context.state();
            let plan = state.analyzer().execute_and_check(plan, state.config_options(), |_, _| {})?;
            return describe_schema(plan.schema().as_arrow());
        }
        statement => logical_plan(&context, statement, query, link).await?,
    };
    let mut state = context.state();
    if dialect::has_sorted_subquery(&plan)? || needs_record_order(&plan)? {
        state.config_mut().options_mut().execution.target_partitions = 1;
    }
    if has_large_limit(&plan)? {
        state.config_mut().options_mut().optimizer.enable_topk_aggregation = false;
    }
    let plan = physical_plan(&mut state, &session.with_string_views(plan)?).await?;
    execute_stream(plan, state.task_ctx())
}

async fn logical_plan(
    context: &SessionContext,
    mut statement: Statement,
    query: &Query,
    link: &ServerLink,
) -> Result<LogicalPlan> {
    let inner = if let Statement::Explain { statement, .. } = &statement { statement } else { &statement };
    let not_read_only = || {
        invalid_query(
            "Loghold only answers SELECT, EXPLAIN, DESCRIBE and SHOW TABLES, and SQL changes nothing here",
        )
    };
    if !matches!(inner, Statement::Query(_)) {
        return Err(not_read_only());
    }
    let mut seen = HashSet::new();
    for relation in dialect::resolve_relations(&mut statement)? {
        if seen.insert(relation.qualified_name.clone())
            && let Some(table) = fetch_table(&relation, link).await?
        {
            context.register_table(TableReference::bare(relation.qualified_name), Arc::new(table))?;
        }
    }
    let parameters = match &query.protocol {
        Protocol::Http { parameters, .. } => parameters.as_deref(),
        Protocol::Postgres(_) => None,
    };
    let plan = Box::pin(dialect::plan(context.state(), statement, parameters)).await?;
    let read_only =
        SQLOptions::new().with_allow_ddl(false).with_allow_dml(false).with_allow_statements(false);
    read_only.verify_plan(&plan).map_err(|_| not_read_only())?;
    Ok(plan)
}

/// Requests a table from the server. Returns `None` for a name that only a CTE defines.
async fn fetch_table(relation: &Relation, link: &ServerLink) -> Result<Option<ServerTable>> {
    match link
        .request_json::<TableSnapshot>(EngineRequest::Table(
            relation.namespace.clone(),
            relation.name.clone(),
        ))
        .await
    {
        Ok(table) => ServerTable::new(link, &table).map(Some),
        Err(QueryError { cause: QueryErrorKind::NoTable, .. }) if relation.is_cte => Ok(None),
        Err(error @ QueryError { cause: QueryErrorKind::NoTable, .. }) => {
            let names: Vec<String> = link.request_json(EngineRequest::Names).await.map_err(external_error)?;
            Err(unknown_name(error, &relation.name, names.iter().map(String::as_str)))
        }
        Err(error) => Err(external_error(error)),
    }
}

/// Returns whether the plan has no aggregate, sort or `DISTINCT`. Such a query returns rows in record order, so it must
/// run on one partition.
fn needs_record_order(plan: &LogicalPlan) -> Result<bool> {
    let recursion = plan.apply_with_subqueries(|node| {
        let reorders =
            matches!(node, LogicalPlan::Aggregate(_) | LogicalPlan::Sort(_) | LogicalPlan::Distinct(_));
        Ok(if reorders { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(recursion != TreeNodeRecursion::Stop)
}

/// Returns whether any `LIMIT` is too large for `DataFusion`'s top-k aggregation, which allocates memory for all its
/// rows up front. A limit that is not a literal counts as large.
fn has_large_limit(plan: &LogicalPlan) -> Result<bool> {
    let recursion = plan.apply_with_subqueries(|node| {
        let LogicalPlan::Limit(limit) = node else { return Ok(TreeNodeRecursion::Continue) };
        Ok(match (limit.get_skip_type(), limit.get_fetch_type()) {
            (Ok(SkipType::Literal(skip)), Ok(FetchType::Literal(fetch)))
                if skip.saturating_add(fetch.unwrap_or(0)) <= TOP_K_LIMIT_MAX =>
            {
                TreeNodeRecursion::Continue
            }
            _ => TreeNodeRecursion::Stop,
        })
    })?;
    Ok(recursion == TreeNodeRecursion::Stop)
}

fn describe_schema(schema: &Schema) -> Result<SendableRecordBatchStream> {
    let (names, types) =
        schema.fields().iter().map(|field| (field.name().clone(), sql_type_name(field.data_type()))).unzip();
    string_result([("column_name", names), ("column_type", types)])
}

fn string_result<const N: usize>(columns: [(&str, Vec<String>); N]) -> Result<SendableRecordBatchStream> {
    let batch = RecordBatch::try_from_iter(
        columns.map(|(name, values)| (name, Arc::new(StringArray::from(values)) as ArrayRef)),
    )?;
    Ok(Box::pin(MemoryStream::try_new(vec![batch.clone()], batch.schema(), None)?))
}
