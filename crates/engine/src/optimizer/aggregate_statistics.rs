//! Computes `count(*)`, `min` and `max` of whole tables from the statistics of their files.
//!
//! It also keeps an aggregate with a `FILTER` from getting the result of an aggregate below it. `DataFusion` looks for the partial
//! aggregate of a final one, to compute it from statistics, and goes on looking if that has a `FILTER`.

use std::sync::Arc;

use datafusion::common::stats::Precision;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{ColumnStatistics, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::datasource::physical_plan::{FileGroup, FileScanConfig, FileScanConfigBuilder};
use datafusion::datasource::source::DataSourceExec;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};

use crate::table::RECORD_COLUMN;

#[derive(Debug)]
pub(super) struct CheckAggregateStatistics(pub(super) Arc<dyn PhysicalOptimizerRule + Send + Sync>);

impl PhysicalOptimizerRule for CheckAggregateStatistics {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }

    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        if plan.exists(is_filtered_above_aggregate)? {
            return Ok(plan);
        }

        // Only this rule sees the bounds. Others would take a column with equal bounds for a constant, despite its NULLs.
        let rewritten = self.0.optimize(plan, config)?.transform_down(|node| {
            let Some(with_bounds) = with_table_bounds(&node)? else { return Ok(Transformed::no(node)) };
            let results = self.0.optimize(with_bounds, config)?;
            Ok(if results.is::<AggregateExec>() { Transformed::no(node) } else { Transformed::yes(results) })
        })?;
        Ok(rewritten.data)
    }
}

/// For an aggregate of all rows of a table, returns a copy whose scan has the bounds that all files have.
fn with_table_bounds(node: &Arc<dyn ExecutionPlan>) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let Some(last) = node.downcast_ref::<AggregateExec>().filter(|it| it.group_expr().is_empty()) else {
        return Ok(None);
    };
    let Some(partial) =
        last.input().downcast_ref::<AggregateExec>().filter(|it| *it.mode() == AggregateMode::Partial)
    else {
        return Ok(None);
    };
    let scan = partial
        .input()
        .downcast_ref::<DataSourceExec>()
        .and_then(|it| it.data_source().downcast_ref::<FileScanConfig>());
    let Some(scan) = scan.filter(|it| it.limit.is_none() && it.file_source().filter().is_none()) else {
        return Ok(None);
    };

    let mut statistics = scan.statistics();
    let fields = scan.file_source().table_schema().table_schema().fields();
    for (index, (column, field)) in statistics.column_statistics.iter_mut().zip(fields).enumerate() {
        // Its bounds may be those of a chunk, whose first or last record has no row.
        if field.name() == RECORD_COLUMN {
            continue;
        }
        let bounds = |end: fn(&ColumnStatistics) -> &Precision<ScalarValue>| -> Option<Vec<&ScalarValue>> {
            let files = scan.file_groups.iter().flat_map(FileGroup::iter);
            files
                .map(|file| end(file.statistics.as_ref()?.column_statistics.get(index)?).get_value())
                .collect()
        };
        let lowest = bounds(|it| &it.min_value)
            .into_iter()
            .flatten()
            .reduce(|one, other| if other < one { other } else { one });
        let highest = bounds(|it| &it.max_value)
            .into_iter()
            .flatten()
            .reduce(|one, other| if other > one { other } else { one });
        column.min_value = lowest.cloned().map_or(Precision::Absent, Precision::Exact);
        column.max_value = highest.cloned().map_or(Precision::Absent, Precision::Exact);
    }

    let scan: Arc<dyn ExecutionPlan> = DataSourceExec::from_data_source(
        FileScanConfigBuilder::from(scan.clone()).with_statistics(statistics).build(),
    );
    let rewritten = Arc::clone(node).transform_up(|node| {
        Ok(if node.is::<DataSourceExec>() {
            Transformed::yes(Arc::clone(&scan))
        } else {
            Transformed::no(node)
        })
    })?;
    Ok(Some(rewritten.data))
}

fn is_filtered_above_aggregate(node: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    let Some(aggregate) = node.downcast_ref::<AggregateExec>() else { return Ok(false) };
    Ok(*aggregate.mode() == AggregateMode::Partial
        && aggregate.filter_expr().iter().any(Option::is_some)
        && aggregate.input().exists(|below| Ok(below.is::<AggregateExec>()))?)
}
