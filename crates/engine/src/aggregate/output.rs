//! Runs an aggregate until its results are known, or until it has flushed a table.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::internal_datafusion_err;
use datafusion::common::runtime::SpawnedTask;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricValue};
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::{ExecutionPlan, Partitioning, PlanProperties};
use engine_rows::Aggregation;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use tokio::sync::mpsc;

use crate::aggregate::Plan;
use crate::aggregate::input::inputs;
use crate::aggregate::stream_input::plan_of_stream;
use crate::aggregate::tables::{Table, Tables};

pub(super) type Batches = BoxStream<'static, Result<RecordBatch>>;

/// Returns the results for each partition.
pub(super) async fn run(
    partial: Arc<AggregateExec>,
    input: Plan,
    output: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
    context: Arc<TaskContext>,
) -> Result<Vec<Batches>> {
    let partitions = output.output_partitioning().partition_count();
    let (sender, mut flushed) = mpsc::channel(1);
    let tables = Tables {
        aggregation: Aggregation::new(&partial)?,
        state_schema: partial.schema(),
        context: Arc::clone(&context),
        flushed: sender,
        has_flushed: AtomicBool::new(false),
    };
    let task = SpawnedTask::spawn(Arc::new(tables).aggregate(inputs(&partial, &input, &context)?));
    let finished = async { task.await.map_err(|error| DataFusionError::ExecutionJoin(Box::new(error)))? };

    // The channel closes when the task ends.
    let Some(first) = flushed.recv().await else {
        let table =
            finished.await?.ok_or_else(|| internal_datafusion_err!("an aggregate has lost its groups"))?;
        return results(
            table,
            output.eq_properties.schema(),
            partitions,
            context.session_config().batch_size(),
        );
    };
    let states = stream::iter([first]).chain(stream::poll_fn(move |waker| flushed.poll_recv(waker))).map(Ok);
    let errors = stream::once(finished).try_filter_map(|_| async { Ok(None) });
    let last = final_step(&partial, states.chain(errors).boxed(), partitions)?;

    let streams = (0..partitions).map(|partition| Ok(last.execute(partition, Arc::clone(&context))?.boxed()));
    let streams = streams.collect();
    for metric in last.metrics().unwrap_or_default().iter() {
        if matches!(
            metric.value(),
            MetricValue::SpillCount(_) | MetricValue::SpilledBytes(_) | MetricValue::SpilledRows(_)
        ) {
            metrics.register(Arc::clone(metric));
        }
    }
    streams
}

fn results(table: Table, schema: &SchemaRef, partitions: usize, batch_rows: usize) -> Result<Vec<Batches>> {
    let groups = table.groups.into_results()?;
    let memory = Arc::new(table.memory);
    let of_partition = |partition| {
        let schema = Arc::clone(schema);
        let memory = Arc::clone(&memory);
        let parts = groups.clone().into_slices(batch_rows).skip(partition).step_by(partitions);
        let batches = parts.map(move |part| {
            let _held = &memory;
            part.flatten(&schema)
        });
        stream::iter(batches).boxed()
    };
    Ok((0..partitions).map(of_partition).collect())
}

fn final_step(partial: &AggregateExec, states: Batches, partitions: usize) -> Result<AggregateExec> {
    let keys = partial.group_expr().as_final();
    let mut input = plan_of_stream(partial.schema(), states)?;
    if partitions > 1 {
        input =
            Arc::new(RepartitionExec::try_new(input, Partitioning::Hash(keys.input_exprs(), partitions))?);
    }
    let mode = if partitions > 1 { AggregateMode::FinalPartitioned } else { AggregateMode::Final };
    let functions = partial.aggr_expr().to_vec();
    let filters = vec![None; functions.len()];
    AggregateExec::try_new(mode, keys, functions, filters, input, partial.input_schema())
}
