//! From the text of a query to its rows.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch, StringArray};
use datafusion::arrow::datatypes::Schema;
use datafusion::catalog::TableProvider;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Column, TableReference};
use datafusion::error::Result;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::logical_expr::{Expr, FetchType, LogicalPlan, LogicalPlanBuilder, SkipType};
use datafusion::physical_plan::execute_stream;
use datafusion::physical_plan::memory::MemoryStream;
use datafusion::prelude::{SQLOptions, SessionContext};
use datafusion::sql::parser::Statement as Parsed;
use datafusion::sql::sqlparser::ast::{DescribeAlias, Statement};
use engine_rows::sql_name;
use query_wire::{Ask, Cause, Fault, Query, Table};

use crate::dialect::{self, Relation};
use crate::fault::{failed, unknown, wrong};
use crate::link::Link;
use crate::session::Session;
use crate::table::{DaemonTable, with_views};

/// To keep only the first groups, `DataFusion` takes a kilobyte for each row of the limit at once, however few groups there are.
const FIRST_GROUPS_MAX: usize = 10_000;

pub(crate) async fn rows_of(
    session: &Session,
    query: &Query,
    link: &Link,
) -> Result<SendableRecordBatchStream> {
    let context = session.context(link)?;
    let statement = match dialect::parse(&query.sql)? {
        Statement::ExplainTable { table_name, .. } => {
            dialect::parse(&format!("DESCRIBE SELECT * FROM {table_name}"))?
        }
        statement => statement,
    };
    let (plan, is_sorted_within) = match statement {
        Statement::ShowTables { .. } if statement.to_string() == "SHOW TABLES" => {
            return texts([("name", link.ask_for(Ask::Names).await.map_err(failed)?)]);
        }
        Statement::Explain {
            describe_alias: DescribeAlias::Desc | DescribeAlias::Describe,
            statement,
            ..
        } => {
            return description(plan_of(&context, *statement, query, link).await?.0.schema().as_arrow());
        }
        statement => plan_of(&context, statement, query, link).await?,
    };
    let mut state = context.state();
    if is_sorted_within || keeps_order(&plan)? {
        state.config_mut().options_mut().execution.target_partitions = 1;
    }
    if has_large_limit(&plan)? {
        state.config_mut().options_mut().optimizer.enable_topk_aggregation = false;
    }
    execute_stream(state.create_physical_plan(&with_views(plan)?).await?, state.task_ctx())
}

/// Returns a plan, and whether it has a subquery whose order counts.
async fn plan_of(
    context: &SessionContext,
    mut statement: Statement,
    query: &Query,
    link: &Link,
) -> Result<(LogicalPlan, bool)> {
    let inner = if let Statement::Explain { statement, .. } = &statement { statement } else { &statement };
    let only_reads = || {
        wrong("Loghold only answers SELECT, EXPLAIN, DESCRIBE and SHOW TABLES, and SQL changes nothing here")
    };
    if !matches!(inner, Statement::Query(_)) {
        return Err(only_reads());
    }
    let (mut columns, mut known) = (Vec::new(), HashSet::new());
    for relation in dialect::relations(&mut statement)? {
        if known.insert(relation.spelled.clone())
            && let Some(table) = table_of(&relation, link).await?
        {
            columns.push((
                relation.spelled.clone(),
                table.schema().fields().iter().map(|field| field.name().clone()).collect(),
            ));
            context.register_table(TableReference::bare(relation.spelled), Arc::new(table))?;
        }
    }
    let translated = dialect::translate(&mut statement, columns, query.parameters.as_deref())?;
    let plan = context.state().statement_to_plan(Parsed::Statement(Box::new(statement))).await?;
    let reading = SQLOptions::new().with_allow_ddl(false).with_allow_dml(false).with_allow_statements(false);
    reading.verify_plan(&plan).map_err(|_| only_reads())?;
    Ok((with_spelling(plan, &translated.aliases)?, translated.has_sorted_subquery))
}

/// Gives the results the spelling that their aliases had in the query, and the fields of an unnested struct their own names.
/// A join may have two columns of one name, and an object of JSON would keep only one, so the later one gets a number.
fn with_spelling(plan: LogicalPlan, aliases: &[String]) -> Result<LogicalPlan> {
    let (columns, mut taken) = (plan.schema().columns(), HashSet::new());
    let name_of = |Column { relation, name, .. }: &Column| {
        let alias =
            aliases.iter().find(|alias| alias.to_lowercase() == name.to_lowercase()).map(String::as_str);
        let field = name.rsplit('.').next().filter(|_| !name.ends_with(')'));
        dialect::free_name(alias.or(field).filter(|_| relation.is_none()).unwrap_or(name), &mut taken)
    };
    let names: Vec<String> = columns.iter().map(name_of).collect();
    if columns.iter().map(|column| &column.name).eq(&names) {
        return Ok(plan);
    }
    LogicalPlanBuilder::from(plan)
        .project(columns.into_iter().zip(names).map(|(column, name)| Expr::Column(column).alias(name)))?
        .build()
}

/// Returns nothing for a name that only the query itself defines.
async fn table_of(relation: &Relation, link: &Link) -> Result<Option<DaemonTable>> {
    match link.ask_for::<Table>(Ask::Table(relation.namespace.clone(), relation.name.clone())).await {
        Ok(table) => DaemonTable::new(link, &table).map(Some),
        Err(Fault { cause: Cause::NoTable, .. }) if relation.is_defined => Ok(None),
        Err(fault @ Fault { cause: Cause::NoTable, .. }) => {
            let names: Vec<String> = link.ask_for(Ask::Names).await.map_err(failed)?;
            Err(unknown(fault, &relation.name, names.iter().map(String::as_str)))
        }
        Err(fault) => Err(failed(fault)),
    }
}

/// A query that only picks rows gives them in the order of their records. Several threads would mix them.
fn keeps_order(plan: &LogicalPlan) -> Result<bool> {
    let walked = plan.apply_with_subqueries(|step| {
        let mixes =
            matches!(step, LogicalPlan::Aggregate(_) | LogicalPlan::Sort(_) | LogicalPlan::Distinct(_));
        Ok(if mixes { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(walked != TreeNodeRecursion::Stop)
}

/// A limit that has yet to be calculated counts as large.
fn has_large_limit(plan: &LogicalPlan) -> Result<bool> {
    let walked = plan.apply_with_subqueries(|step| {
        let LogicalPlan::Limit(limit) = step else { return Ok(TreeNodeRecursion::Continue) };
        Ok(match (limit.get_skip_type(), limit.get_fetch_type()) {
            (Ok(SkipType::Literal(skip)), Ok(FetchType::Literal(fetch)))
                if skip.saturating_add(fetch.unwrap_or(0)) <= FIRST_GROUPS_MAX =>
            {
                TreeNodeRecursion::Continue
            }
            _ => TreeNodeRecursion::Stop,
        })
    })?;
    Ok(walked == TreeNodeRecursion::Stop)
}

fn description(schema: &Schema) -> Result<SendableRecordBatchStream> {
    let (names, types) =
        schema.fields().iter().map(|field| (field.name().clone(), sql_name(field.data_type()))).unzip();
    texts([("column_name", names), ("column_type", types)])
}

fn texts<const N: usize>(columns: [(&str, Vec<String>); N]) -> Result<SendableRecordBatchStream> {
    let batch = RecordBatch::try_from_iter(
        columns.map(|(name, texts)| (name, Arc::new(StringArray::from(texts)) as ArrayRef)),
    )?;
    Ok(Box::pin(MemoryStream::try_new(vec![batch.clone()], batch.schema(), None)?))
}
