//! The input of an aggregate. Filters and projections of a scan are applied to its vectors, which keep their dictionaries.

use std::sync::Arc;

use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::metrics::Count;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::{ExecutionPlanProperties, Partitioning};
use engine_rows::{VectorBatch, VectorExpr};

use crate::aggregate::Plan;
use crate::aggregate::cache_keys::cache_keys;
use crate::ipc::ServerLink;
use crate::scan::{ScanExec, Units};

/// The rows of one partition.
pub(super) enum Input {
    Batches(SendableRecordBatchStream),
    Units(Units, Pipeline),
}

/// What follows a scan.
#[derive(Clone)]
pub(super) struct Pipeline {
    steps: Vec<Step>,
    scanned_rows: Count,
    pub(super) link: ServerLink,
}

#[derive(Clone)]
enum Step {
    Filter(Box<VectorExpr>),
    Select(Vec<usize>),
    Project(Vec<VectorExpr>),
}

/// Starts each partition of `plan`.
pub(super) fn inputs(partial: &AggregateExec, plan: &Plan, context: &Arc<TaskContext>) -> Result<Vec<Input>> {
    let partitions = 0..plan.output_partitioning().partition_count();
    let Some((scan, operators)) = scan_below(plan) else {
        return partitions
            .map(|partition| plan.execute(partition, Arc::clone(context)).map(Input::Batches))
            .collect();
    };

    let mut steps = Vec::new();
    for operator in operators.iter().rev() {
        if let Some(filter) = operator.downcast_ref::<FilterExec>() {
            steps
                .push(Step::Filter(Box::new(VectorExpr::new(filter.predicate(), &filter.input().schema())?)));
            steps.extend(filter.projection().as_deref().map(|columns| Step::Select(columns.to_vec())));
        } else if let Some(projection) = operator.downcast_ref::<ProjectionExec>() {
            let schema = projection.input().schema();
            let outputs = projection.expr().iter().map(|output| VectorExpr::new(&output.expr, &schema));
            steps.push(Step::Project(outputs.collect::<Result<_>>()?));
        }
    }

    let zone = context.session_config().options().execution.time_zone.as_ref().map(ToString::to_string);
    let keys = cache_keys(partial, &operators, scan, zone.as_deref()).map(Arc::new);
    let pipeline = Pipeline { steps, scanned_rows: scan.output_rows(), link: scan.table.store.link.clone() };
    partitions.map(|_| Ok(Input::Units(scan.any_units(keys.as_ref(), context)?, pipeline.clone()))).collect()
}

pub(super) fn is_cached(partial: &AggregateExec, plan: &Plan) -> bool {
    scan_below(plan).is_some_and(|(scan, operators)| cache_keys(partial, &operators, scan, None).is_some())
}

/// Returns the scan of a plan that only filters and projects all of its rows, and those operators from the top down.
fn scan_below(mut plan: &Plan) -> Option<(&ScanExec, Vec<&Plan>)> {
    let mut operators = Vec::new();
    while plan.fetch().is_none() {
        if let Some(scan) = plan.downcast_ref::<ScanExec>() {
            return Some((scan, operators));
        }
        let partitioning = plan.downcast_ref::<RepartitionExec>().map(RepartitionExec::partitioning);
        if plan.is::<FilterExec>() || plan.is::<ProjectionExec>() {
            operators.push(plan);
        } else if !matches!(partitioning, Some(Partitioning::RoundRobinBatch(_))) {
            break;
        }
        plan = plan.children().pop()?;
    }
    None
}

impl Pipeline {
    pub(super) fn apply(&mut self, mut batch: VectorBatch) -> Result<VectorBatch> {
        self.scanned_rows.add(batch.rows);
        for step in &mut self.steps {
            batch = match step {
                Step::Filter(condition) => batch.filter(condition)?,
                Step::Select(columns) => {
                    let columns =
                        columns.iter().filter_map(|index| batch.columns.get(*index)).cloned().collect();
                    VectorBatch { columns, ..batch }
                }
                Step::Project(outputs) => batch.project(outputs)?,
            };
        }
        Ok(batch)
    }
}
