//! The server caches the groups of each unit of a scan. A repeated query then scans only the files that are new, and the
//! row groups that its time range cuts.
//!
//! Only an allow-list of plans is cached: functions with a small state, over filters and projections of one scan.

use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;

use crate::aggregate::Plan;
use crate::scan::{CacheKeys, PlanDigest, ScanExec};

/// The functions whose state has a fixed size, and does not depend on the order of the rows.
const FUNCTIONS: [&str; 11] =
    ["count", "sum", "avg", "min", "max", "bool_and", "bool_or", "stddev", "stddev_pop", "var", "var_pop"];

/// Returns `None` if the aggregate is not cached. `operators` are between it and the scan.
pub(super) fn cache_keys(
    partial: &AggregateExec,
    operators: &[&Plan],
    scan: &ScanExec,
    time_zone: Option<&str>,
) -> Option<CacheKeys> {
    if !scan.table.uses_cache {
        return None;
    }

    let mut digest = PlanDigest::default();
    digest.add(&time_zone);
    add_aggregate(&mut digest, partial)?;
    for operator in operators {
        add_operator(&mut digest, operator)?;
    }
    scan.cache_keys(digest)
}

fn add_aggregate(digest: &mut PlanDigest, aggregate: &AggregateExec) -> Option<()> {
    let schema = aggregate.input().schema();
    let keys = aggregate.group_expr();
    digest.add(&keys.expr().len());
    for (key, _) in keys.expr() {
        digest.add_expr(key, &schema)?;
    }
    for (function, filter) in aggregate.aggr_expr().iter().zip(aggregate.filter_expr()) {
        let is_allowed = FUNCTIONS.contains(&function.fun().name());
        if !is_allowed || function.is_distinct() || !function.order_bys().is_empty() {
            return None;
        }
        digest.add(&(
            function.fun(),
            function.ignore_nulls(),
            function.expressions().len(),
            filter.is_some(),
        ));
        for expr in function.expressions().into_iter().chain(filter.clone()) {
            digest.add_expr(&expr, &schema)?;
        }
    }
    for field in aggregate.schema().fields() {
        digest.add(field.data_type());
    }
    Some(())
}

fn add_operator(digest: &mut PlanDigest, operator: &Plan) -> Option<()> {
    let schema = operator.children().first()?.schema();
    digest.add(&(operator.name(), operator.schema().fields().len()));
    if let Some(filter) = operator.downcast_ref::<FilterExec>() {
        digest.add(&filter.projection().as_deref());
        return digest.add_expr(filter.predicate(), &schema);
    }
    let projection = operator.downcast_ref::<ProjectionExec>()?;
    projection.expr().iter().try_for_each(|projected| digest.add_expr(&projected.expr, &schema))
}
