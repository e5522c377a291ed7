//! `Plan`: a statement, from its syntax tree to its logical plan.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch, StringArray};
use datafusion::arrow::datatypes::{Field, Fields};
use datafusion::error::Result;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::memory::MemoryStream;
use datafusion::prelude::SessionContext;
use datafusion::sql::sqlparser::ast::{DescribeAlias, Statement};
use engine_rows::postgres::PgType;
use engine_rows::sql_type_name;
use query_wire::EngineRequest;
use query_wire::{QueryError, QueryErrorKind};

use crate::analysis::analyzed_fields;
use crate::dialect::{self, Parameters};
use crate::error::{HOW_TO_WRITE, external_error};
use crate::execution::execute;
use crate::ipc::ServerLink;
use crate::lookup::register_tables;
use crate::session::state_of;

/// A statement that has been planned. No table has been read yet.
pub(crate) enum Plan {
    /// The result of a statement that needs no query.
    Rows(RecordBatch),
    Query(Box<LogicalPlan>),
}

impl Plan {
    /// Plans a statement, and fills in the types that `parameters` leaves open.
    pub(crate) async fn new(
        context: &SessionContext,
        statement: Statement,
        parameters: &mut Parameters<'_>,
        link: &ServerLink,
    ) -> Result<Plan> {
        let statement = match statement {
            Statement::ExplainTable { table_name, .. } => {
                dialect::parse(&format!("DESCRIBE SELECT * FROM {table_name}"))?
            }
            statement => statement,
        };
        match statement {
            Statement::ShowTables { .. } if statement.to_string() == "SHOW TABLES" => string_result([(
                "name",
                link.request_json(EngineRequest::Names).await.map_err(external_error)?,
            )]),
            Statement::Explain {
                describe_alias: DescribeAlias::Desc | DescribeAlias::Describe,
                statement,
                ..
            } => {
                let plan = logical_plan(context, *statement, parameters, link).await?;
                let describe = |field: &Arc<Field>| match parameters {
                    Parameters::Json(_) => (field.name().clone(), sql_type_name(field.data_type())),
                    _ => (dialect::result_name(field.name()).to_owned(), PgType::of(field).sql_name()),
                };
                let (names, types) = analyzed_fields(plan, &state_of(context))?.iter().map(describe).unzip();
                string_result([("column_name", names), ("column_type", types)])
            }
            statement => Ok(Plan::Query(Box::new(logical_plan(context, statement, parameters, link).await?))),
        }
    }

    /// Returns the columns of the result.
    pub(crate) fn fields(&self, context: &SessionContext) -> Result<Fields> {
        match self {
            Plan::Rows(rows) => Ok(rows.schema_ref().fields().clone()),
            Plan::Query(plan) => analyzed_fields(LogicalPlan::clone(plan), &state_of(context)),
        }
    }

    pub(crate) async fn execute(self, context: &SessionContext) -> Result<SendableRecordBatchStream> {
        match self {
            Plan::Rows(rows) => Ok(Box::pin(MemoryStream::try_new(vec![rows.clone()], rows.schema(), None)?)),
            Plan::Query(plan) => execute(*plan, state_of(context)).await,
        }
    }
}

async fn logical_plan(
    context: &SessionContext,
    mut statement: Statement,
    parameters: &mut Parameters<'_>,
    link: &ServerLink,
) -> Result<LogicalPlan> {
    let inner = if let Statement::Explain { statement, .. } = &statement { statement } else { &statement };
    let not_read_only = || {
        let message = "Loghold supports only SELECT, EXPLAIN, DESCRIBE and SHOW TABLES: SQL is read-only";
        external_error(QueryError::new(QueryErrorKind::Query, message).hint(HOW_TO_WRITE))
    };
    if !matches!(inner, Statement::Query(_)) {
        return Err(not_read_only());
    }
    Box::pin(register_tables(context, &mut statement, link)).await?;
    if let Parameters::Types(types) = parameters
        && types.contains(&None)
    {
        Box::pin(dialect::infer_parameter_types(state_of(context), statement.clone(), types)).await?;
    }
    if let Parameters::Values(values) = parameters {
        Box::pin(dialect::check_inferred_types(&state_of(context), &statement, values)).await?;
    }
    let plan = Box::pin(dialect::plan(state_of(context), statement, parameters)).await?;
    if dialect::is_read_only(&plan) { Ok(plan) } else { Err(not_read_only()) }
}

fn string_result<const N: usize>(columns: [(&str, Vec<String>); N]) -> Result<Plan> {
    let columns = columns.map(|(name, values)| (name, Arc::new(StringArray::from(values)) as ArrayRef));
    Ok(Plan::Rows(RecordBatch::try_from_iter(columns)?))
}
