//! Lets scans and aggregates evaluate a function of one string column once for each distinct value.

use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::datasource::physical_plan::FileScanConfig;
use datafusion::datasource::source::DataSourceExec;
use datafusion::error::Result;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::projection::ProjectionExprs;
use datafusion::physical_expr_adapter::{PhysicalExprAdapter, PhysicalExprAdapterFactory};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{
    AggregateExec, AggregateMode, GroupClusteringMode, PhysicalGroupBy,
};
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, Partitioning};
use engine_rows::ExprCacher;

use crate::table::FileAdapter;

type Expr = Arc<dyn PhysicalExpr>;

/// It must follow `DataFusion`'s rules, which cannot look into a cached expression.
#[derive(Debug)]
pub(super) struct CacheExprs;

impl PhysicalOptimizerRule for CacheExprs {
    fn name(&self) -> &'static str {
        "cache_exprs"
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let rewritten = plan.transform_up(|node| {
            let replacement = if let Some(scan) = node.downcast_ref::<DataSourceExec>() {
                rewrite_scan(scan)?
            } else if let Some(aggregate) = node.downcast_ref::<AggregateExec>() {
                rewrite_aggregate(aggregate)?
            } else {
                None
            };
            Ok(replacement.map_or_else(|| Transformed::no(node), Transformed::yes))
        })?;
        Ok(rewritten.data)
    }
}

/// Returns whether the aggregate is a plain hash aggregate, which uses neither a limit nor the order of its input.
pub(super) fn is_plain(aggregate: &AggregateExec) -> bool {
    matches!(aggregate.group_clustering_mode(), GroupClusteringMode::None)
        && aggregate.limit_options().is_none()
}

fn rewrite_aggregate(original: &AggregateExec) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let input = original.input();
    let group_by = original.group_expr();
    // A new operator would lose a dynamic filter, and not see that its input is partitioned by its keys.
    if !matches!(original.mode(), AggregateMode::Partial | AggregateMode::Single)
        || !is_plain(original)
        || !original.dynamic_expressions_produced().is_empty()
        || !matches!(
            input.output_partitioning(),
            Partitioning::UnknownPartitioning(_) | Partitioning::RoundRobinBatch(_)
        )
        || original.aggr_expr().iter().any(|function| !function.order_bys().is_empty())
    {
        return Ok(None);
    }

    let mut cacher = ExprCacher::new(input.schema());
    let mut keys = Vec::new();
    let mut functions = Vec::new();
    let mut filters = Vec::new();
    for (key, name) in group_by.expr() {
        keys.push((cacher.rewrite(key)?, name.clone()));
    }
    for (function, filter) in original.aggr_expr().iter().zip(original.filter_expr()) {
        let arguments = function.expressions().iter().map(|it| cacher.rewrite(it)).collect::<Result<_>>()?;
        let Some(function) = function.with_new_expressions(arguments, Vec::new()) else { return Ok(None) };
        functions.push(Arc::new(function));
        filters.push(filter.as_ref().map(|filter| cacher.rewrite(filter)).transpose()?);
    }
    if !cacher.has_rewritten() {
        return Ok(None);
    }

    let nulls = group_by.null_expr().to_vec();
    let sets = group_by.groups().to_vec();
    let rewritten: Arc<dyn ExecutionPlan> = Arc::new(AggregateExec::try_new(
        *original.mode(),
        PhysicalGroupBy::new(keys, nulls, sets, group_by.has_grouping_set()),
        functions,
        filters,
        Arc::clone(input),
        original.input_schema(),
    )?);
    Ok((rewritten.schema() == original.schema()).then_some(rewritten))
}

/// A scan's predicate and projection cannot be replaced, except when they are adapted to a file.
fn rewrite_scan(scan: &DataSourceExec) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let Some(config) = scan.data_source().downcast_ref::<FileScanConfig>() else { return Ok(None) };
    let source = config.file_source();
    let mut cacher = ExprCacher::new(Arc::clone(source.table_schema().table_schema()));
    let projected = source.projection().into_iter().flat_map(ProjectionExprs::expr_iter);
    let mut replacements = Vec::new();
    for original in source.filter().into_iter().chain(projected) {
        let rewritten = cacher.rewrite(&original)?;
        if !Arc::ptr_eq(&rewritten, &original) {
            replacements.push((original, rewritten));
        }
    }
    if !cacher.has_rewritten() {
        return Ok(None);
    }
    let mut config = config.clone();
    config.expr_adapter_factory = Some(Arc::new(Replacements(replacements.into())));
    Ok(Some(Arc::new(scan.clone().with_data_source(Arc::new(config)))))
}

/// The expressions of a scan, each with its cached form.
#[derive(Clone, Debug)]
struct Replacements(Arc<[(Expr, Expr)]>);

#[derive(Debug)]
struct ReplacingAdapter {
    replacements: Replacements,
    inner: FileAdapter,
}

impl PhysicalExprAdapterFactory for Replacements {
    fn create(&self, table: SchemaRef, file: SchemaRef) -> Result<Arc<dyn PhysicalExprAdapter>> {
        let inner = FileAdapter::new(table, file);
        Ok(Arc::new(ReplacingAdapter { replacements: self.clone(), inner }))
    }
}

impl PhysicalExprAdapter for ReplacingAdapter {
    fn rewrite(&self, expr: Expr) -> Result<Expr> {
        let replacement = self.replacements.0.iter().find(|(original, _)| Arc::ptr_eq(original, &expr));
        self.inner.rewrite(replacement.map_or(expr, |(_, cached)| Arc::clone(cached)))
    }
}
