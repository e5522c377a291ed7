//! Estimates the output of a large `GROUP BY`. `DataFusion` assumes one group for each input row, so a join of a table
//! with a summary of itself would build its hash table from the table.

use std::sync::Arc;

use datafusion::common::stats::Precision;
use datafusion::error::Result;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::operator_statistics::{
    ExtendedStatistics, StatisticsProvider, StatisticsResult,
};
use datafusion::physical_plan::{ExecutionPlan, StatisticsArgs};

use crate::table::LARGE_INPUT_ROWS;

/// A guess, because tables have no counts of distinct values.
const ROWS_PER_GROUP: usize = 10;

#[derive(Debug)]
pub(super) struct GroupEstimate;

impl StatisticsProvider for GroupEstimate {
    fn matches(&self, plan: &dyn ExecutionPlan) -> bool {
        plan.downcast_ref::<AggregateExec>()
            .is_some_and(|aggregate| *aggregate.mode() != AggregateMode::Partial)
    }

    fn compute_statistics(
        &self,
        plan: &dyn ExecutionPlan,
        inputs: &[ExtendedStatistics],
    ) -> Result<StatisticsResult> {
        let inputs: Vec<_> = inputs.iter().map(|input| Arc::clone(input.base_arc())).collect();
        let mut output = Arc::unwrap_or_clone(plan.statistics_from_inputs(&inputs, &StatisticsArgs::new())?);
        if matches!(output.num_rows, Precision::Inexact(rows) if rows >= LARGE_INPUT_ROWS) {
            output.num_rows = output.num_rows.map(|rows| rows / ROWS_PER_GROUP);
            output.total_byte_size = output.total_byte_size.map(|bytes| bytes / ROWS_PER_GROUP);
        }
        Ok(StatisticsResult::Computed(output.into()))
    }
}
