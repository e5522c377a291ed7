//! Speeds up a `GROUP BY` of strings that have few values. No statistics say how many there are, so each partition
//! starts with `FewGroups`, and leaves the rest of its input to `DataFusion`'s operator if the groups turn out to be many
//! or memory is short. The final aggregate merges the states of both.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::common::internal_datafusion_err;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    ChildrenPropertiesMode, DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties,
    ReplaceChildrenOptions,
};
use engine_rows::FewGroups;
use futures_util::{StreamExt, TryStreamExt, stream};

use crate::optimizer::cached_exprs::is_plain;
use crate::optimizer::stream_input::plan_of_stream;
use crate::scan::Batches;

/// It must follow the rules that look for aggregates.
#[derive(Debug)]
pub(super) struct AggregateFewGroups;

impl PhysicalOptimizerRule for AggregateFewGroups {
    fn name(&self) -> &'static str {
        "aggregate_few_groups"
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let rewritten = plan.transform_up(|node| {
            if let Some(aggregate) = node.downcast_ref::<AggregateExec>()
                && *aggregate.mode() == AggregateMode::Partial
                && is_plain(aggregate)
                && FewGroups::supports(aggregate)?
            {
                let input = Arc::clone(aggregate.input());
                let original = Arc::new(aggregate.clone());
                return Ok(Transformed::yes(
                    Arc::new(FewGroupsExec { input, original }) as Arc<dyn ExecutionPlan>
                ));
            }
            Ok(Transformed::no(node))
        })?;
        Ok(rewritten.data)
    }
}

/// Returns the aggregate that an operator computes, whether or not this rule has replaced it.
pub(super) fn aggregate_of(plan: &Arc<dyn ExecutionPlan>) -> Option<&AggregateExec> {
    plan.downcast_ref::<FewGroupsExec>().map(|few| &*few.original).or_else(|| plan.downcast_ref())
}

#[derive(Debug)]
struct FewGroupsExec {
    input: Arc<dyn ExecutionPlan>,
    /// Describes the keys, the functions and the output. Its own input is never executed.
    original: Arc<AggregateExec>,
}

impl DisplayAs for FewGroupsExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.original.fmt_as(format, f)?;
        if format == DisplayFormatType::TreeRender { Ok(()) } else { f.write_str(", few_groups") }
    }
}

impl ExecutionPlan for FewGroupsExec {
    fn name(&self) -> &'static str {
        "FewGroupsExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.original.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.original.apply_expressions(visit)
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let input = children.pop().ok_or_else(|| internal_datafusion_err!("an aggregate needs an input"))?;
        Ok(Arc::new(FewGroupsExec { input, original: Arc::clone(&self.original) }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let consumer = MemoryConsumer::new(format!("FewGroups[{partition}]")).with_can_spill(true);
        let aggregation = Aggregation {
            plan: Arc::clone(&self.original),
            input: self.input.execute(partition, Arc::clone(&context))?.boxed(),
            rejected: None,
            reservation: consumer.register(context.memory_pool()),
            context,
        };
        let output = stream::try_unfold(Some(aggregation), |aggregation| async {
            match aggregation {
                Some(aggregation) => aggregation.next_output().await.map(Some),
                None => Ok(None),
            }
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), output.try_flatten())))
    }
}

/// The aggregation of one partition.
struct Aggregation {
    plan: Arc<AggregateExec>,
    input: Batches,
    /// The batch that did not fit in the last table. It precedes `input`.
    rejected: Option<RecordBatch>,
    reservation: MemoryReservation,
    context: Arc<TaskContext>,
}

impl Aggregation {
    /// Fills one table. Returns its output, and the aggregation if it continues with another table.
    async fn next_output(mut self) -> Result<(Batches, Option<Aggregation>)> {
        let mut groups = FewGroups::new(Arc::clone(&self.plan))?;
        while let Some(batch) = self.next_batch().await? {
            if !groups.push(&batch)? {
                self.rejected = Some(batch);
                if groups.has_paid() {
                    return Ok((self.output(groups)?, Some(self)));
                }
            } else if self.reservation.try_resize(groups.size()).is_ok() {
                continue;
            }
            return Ok((self.output(groups)?.chain(self.fall_back()?).boxed(), None));
        }
        Ok((self.output(groups)?, None))
    }

    async fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        match self.rejected.take() {
            Some(batch) => Ok(Some(batch)),
            None => self.input.try_next().await,
        }
    }

    /// The memory stays reserved until the next operator has taken all rows.
    fn output(&mut self, groups: FewGroups) -> Result<Batches> {
        let states = groups.finish()?;
        let reservation = self.reservation.take();
        let batch_rows = self.context.session_config().batch_size();
        let slices = (0..states.num_rows()).step_by(batch_rows).map(move |start| {
            let _held = &reservation;
            Ok(states.slice(start, batch_rows.min(states.num_rows() - start)))
        });
        Ok(stream::iter(slices).boxed())
    }

    /// Runs `DataFusion`'s operator on the rest of the input.
    fn fall_back(self) -> Result<SendableRecordBatchStream> {
        let schema = self.plan.input().schema();
        let batches = stream::iter(self.rejected.map(Ok)).chain(self.input).boxed();
        let input = plan_of_stream(schema, batches)?;
        let options = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute);
        self.plan.replace_children(vec![input], options)?.execute(0, self.context)
    }
}
