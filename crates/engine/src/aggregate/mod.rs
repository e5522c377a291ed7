//! `GroupExec`: a hash aggregate that replaces all steps of one of `DataFusion`'s, and takes vectors from a scan.
//!
//! Each partition of the input fills a table of its own, and the tables are then merged in pairs. If memory runs short, the
//! tables go to `DataFusion`'s final aggregate instead, which can spill.
//!
//! | module | job |
//! |---|---|
//! | `input` | the rows of a partition, straight from the scan if possible |
//! | `cache_keys` | decides whether the server may cache the groups of each unit of a scan |
//! | `tables` | fills and merges the tables, within the memory limit |
//! | `output` | the results, from the last table or from the final aggregate |
//! | `stream_input` | makes a stream the input of an operator |

mod cache_keys;
mod input;
mod output;
mod stream_input;
mod tables;

use std::fmt;
use std::sync::{Arc, Mutex, OnceLock};

use datafusion::common::internal_datafusion_err;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::metrics::{
    BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, RecordOutput,
};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, Partitioning, PlanProperties,
};
use futures_util::future::{BoxFuture, Shared};
use futures_util::{FutureExt, TryFutureExt, TryStreamExt};

use crate::aggregate::input::is_cached;
use crate::aggregate::output::{Batches, run};
use crate::ipc::locked;

type Plan = Arc<dyn ExecutionPlan>;

/// Each partition takes its stream, so that the groups are freed once all have been read.
type Outputs = Shared<BoxFuture<'static, Result<Arc<Mutex<Vec<Option<Batches>>>>, Arc<DataFusionError>>>>;

pub(crate) struct GroupExec {
    /// The first step of the original. It has the keys, the functions and the input, and is never executed.
    partial: Arc<AggregateExec>,
    input: Plan,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
    outputs: OnceLock<Outputs>,
}

impl GroupExec {
    /// `last` is the step that has the results. The output has as many partitions, but groups are in any of them.
    pub(crate) fn new(partial: AggregateExec, last: &Plan) -> GroupExec {
        let partitions = Partitioning::UnknownPartitioning(last.output_partitioning().partition_count());
        GroupExec {
            input: Arc::clone(partial.input()),
            partial: Arc::new(partial),
            properties: Arc::new(PlanProperties::clone(last.properties()).with_partitioning(partitions)),
            metrics: ExecutionPlanMetricsSet::new(),
            outputs: OnceLock::new(),
        }
    }
}

impl fmt::Debug for GroupExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fmt_as(DisplayFormatType::Default, f)
    }
}

impl DisplayAs for GroupExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let keys: Vec<_> =
            self.partial.group_expr().expr().iter().map(|(key, name)| format!("{key} as {name}")).collect();
        let functions: Vec<_> = self.partial.aggr_expr().iter().map(|function| function.name()).collect();
        let is_cached = is_cached(&self.partial, &self.input);
        write!(
            f,
            "{}: gby=[{}], aggr=[{}], cached={is_cached}",
            self.name(),
            keys.join(", "),
            functions.join(", ")
        )
    }
}

impl ExecutionPlan for GroupExec {
    fn name(&self) -> &'static str {
        "GroupExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.partial.apply_expressions(visit)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> Result<Plan> {
        Ok(Arc::new(GroupExec {
            partial: Arc::clone(&self.partial),
            input: children.pop().ok_or_else(|| internal_datafusion_err!("an aggregate needs an input"))?,
            properties: Arc::clone(&self.properties),
            metrics: ExecutionPlanMetricsSet::new(),
            outputs: OnceLock::new(),
        }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let outputs = self.outputs.get_or_init(|| {
            let partial = Arc::clone(&self.partial);
            let streams = run(
                partial,
                Arc::clone(&self.input),
                Arc::clone(&self.properties),
                self.metrics.clone(),
                context,
            );
            let slots = |streams: Vec<_>| Arc::new(Mutex::new(streams.into_iter().map(Some).collect()));
            streams.map_ok(slots).map_err(Arc::new).boxed().shared()
        });

        let own = outputs.clone().map(move |streams| {
            let stream =
                locked(&*streams.map_err(DataFusionError::Shared)?).get_mut(partition).and_then(Option::take);
            stream.ok_or_else(|| {
                internal_datafusion_err!("the partition {partition} of an aggregate was read before")
            })
        });
        let metrics = BaselineMetrics::new(&self.metrics, partition);
        let batches = own.try_flatten_stream().map_ok(move |batch| batch.record_output(&metrics));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}
