//! `OpaqueView`: a view that runs in its own context, and shows only its rows to the query.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{Field, Fields, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::Column;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{
    BinaryExpr, Expr, LogicalPlan, LogicalPlanBuilder, Operator, TableProviderFilterPushDown, TableType,
};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use datafusion::prelude::SessionContext;
use futures_util::{TryStreamExt, stream};

use crate::execution::execute;

#[derive(Clone)]
pub(super) struct OpaqueView {
    plan: LogicalPlan,
    schema: SchemaRef,
    context: SessionContext,
}

impl OpaqueView {
    pub(super) fn new(plan: LogicalPlan, fields: &Fields, context: SessionContext) -> OpaqueView {
        let fields = fields.iter().map(|field| Field::new(field.name(), field.data_type().clone(), true));
        OpaqueView { plan, schema: Arc::new(Schema::new(fields.collect::<Fields>())), context }
    }
}

impl fmt::Debug for OpaqueView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("OpaqueView").field(&self.schema).finish()
    }
}

/// Returns whether a filter means the same in both dialects: it only compares columns with constants.
fn is_portable(filter: &Expr) -> bool {
    use Operator::{And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
    let is_operand = |expr: &Expr| match expr {
        Expr::Column(_) => true,
        Expr::Literal(value, _) => !value.data_type().is_nested(),
        _ => false,
    };
    let is_constant = |expr: &Expr| matches!(expr, Expr::Literal(..)) && is_operand(expr);
    match filter {
        Expr::BinaryExpr(BinaryExpr { left, op: And | Or, right }) => is_portable(left) && is_portable(right),
        Expr::BinaryExpr(BinaryExpr { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right }) => {
            is_operand(left) && is_constant(right)
        }
        Expr::InList(list) => is_operand(&list.expr) && list.list.iter().all(is_constant),
        Expr::IsNull(operand) | Expr::IsNotNull(operand) | Expr::Not(operand) => is_operand(operand),
        other => is_operand(other),
    }
}

#[async_trait]
impl TableProvider for OpaqueView {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::View
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        use TableProviderFilterPushDown::{Inexact, Unsupported};
        Ok(filters.iter().map(|filter| if is_portable(filter) { Inexact } else { Unsupported }).collect())
    }

    async fn scan(
        &self,
        _: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let schema = match projection {
            Some(indices) => Arc::new(self.schema.project(indices)?),
            None => Arc::clone(&self.schema),
        };
        let mut plan = LogicalPlanBuilder::from(self.plan.clone()).alias("view")?;
        for filter in filters {
            plan = plan.filter(filter.clone())?;
        }
        plan =
            plan.project(schema.fields().iter().map(|field| Expr::Column(Column::from_name(field.name()))))?;
        if limit.is_some() {
            plan = plan.limit(0, limit)?;
        }
        let rows =
            OpaqueView { plan: plan.build()?, schema: Arc::clone(&schema), context: self.context.clone() };
        Ok(Arc::new(StreamingTableExec::try_new(schema, vec![Arc::new(rows)], None, [], false, None)?))
    }
}

impl PartitionStream for OpaqueView {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    /// Each call makes a physical plan of its own, because a recursive query reads its tables repeatedly.
    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let OpaqueView { plan, schema, context } = self.clone();
        let batches = stream::once(async move { execute(plan, &context).await }).try_flatten();
        let batches = batches.and_then(move |batch| std::future::ready(with_schema(&batch, &schema)));
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), batches))
    }
}

/// Optimizing may have changed the nullability of a column, or the representation of its strings.
fn with_schema(batch: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch> {
    let columns =
        batch.columns().iter().zip(schema.fields()).map(|(column, field)| cast(column, field.data_type()));
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns.collect::<Result<_, _>>()?, &options)?)
}
