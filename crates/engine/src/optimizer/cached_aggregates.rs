//! Computes a partial aggregate for each unit of a scan by itself, and lets the server cache it. A repeated query then
//! scans only the files that are new, and the row groups that its time range cuts.
//!
//! Only an allow-list of plans is cached: functions with a small state, over filters and projections of one scan.

use std::fmt;
use std::sync::Arc;

use datafusion::common::internal_datafusion_err;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr_common::physical_expr::snapshot_physical_expr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    ChildrenPropertiesMode, DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties,
    Partitioning, PlanProperties, ReplaceChildrenOptions, StatisticsArgs, StatisticsContext,
};
use engine_rows::{decode_batches, encode_batches};
use futures_util::{StreamExt, TryStreamExt, stream};
use query_wire::AGGREGATES_BYTES_MAX;

use crate::optimizer::cached_exprs::is_plain;
use crate::optimizer::few_groups::aggregate_of;
use crate::optimizer::stream_input::plan_of_stream;
use crate::scan::{Batches, CacheKeys, OpenUnit, PlanDigest, ScanExec, Units};
use crate::table::LARGE_INPUT_ROWS;

type Plan = Arc<dyn ExecutionPlan>;

/// The functions whose state has a fixed size, and does not depend on the order of the rows.
const FUNCTIONS: [&str; 11] =
    ["count", "sum", "avg", "min", "max", "bool_and", "bool_or", "stddev", "stddev_pop", "var", "var_pop"];

/// If a unit has more groups, merging those of all units would cost too much. The rest of the scan is then aggregated
/// as a whole, and not cached.
const GROUPS_MAX: usize = 8192;

/// It must be the last rule.
#[derive(Debug)]
pub(super) struct CacheAggregates;

impl PhysicalOptimizerRule for CacheAggregates {
    fn name(&self) -> &'static str {
        "cache_aggregates"
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        let mut session = PlanDigest::default();
        session.add(&config.execution.time_zone.as_ref().map(ToString::to_string));
        let rewritten = plan.transform_up(|node| {
            let replacement = match node.downcast_ref::<AggregateExec>() {
                Some(single) if *single.mode() == AggregateMode::Single => split(single, &session)?,
                _ => CachedAggregateExec::new(&node, &session).map(|cached| Arc::new(cached) as Plan),
            };
            Ok(replacement.map_or_else(|| Transformed::no(node), Transformed::yes))
        })?;
        Ok(rewritten.data)
    }
}

/// An engine with one thread aggregates in a single step. For a large input, this returns two steps with a cache between.
fn split(single: &AggregateExec, session: &PlanDigest) -> Result<Option<Plan>> {
    let mut scan = single.input();
    while let [input] = scan.children().as_slice() {
        scan = input;
    }
    let rows = StatisticsContext::new().compute_arc(scan, &StatisticsArgs::new())?.num_rows;
    if !is_plain(single) || rows.get_value().is_none_or(|rows| *rows < LARGE_INPUT_ROWS) {
        return Ok(None);
    }
    let step = |mode, keys, input| {
        let functions = single.aggr_expr().to_vec();
        let filters = single.filter_expr().to_vec();
        AggregateExec::try_new(mode, keys, functions, filters, input, single.input_schema())
    };
    let partial: Plan =
        Arc::new(step(AggregateMode::Partial, single.group_expr().clone(), Arc::clone(single.input()))?);
    let Some(cached) = CachedAggregateExec::new(&partial, session) else { return Ok(None) };
    let merged: Plan =
        Arc::new(step(AggregateMode::Final, single.group_expr().as_final(), Arc::new(cached))?);
    Ok((merged.schema() == single.schema()).then_some(merged))
}

#[derive(Clone, Debug)]
struct CachedAggregateExec {
    /// The partial aggregate. Only copies of it are executed, each with the rows of a unit as its input.
    input: Plan,
    /// The operators that such a copy has, from the aggregate down.
    operators: Arc<[Plan]>,
    scan: Arc<ScanExec>,
    keys: Arc<CacheKeys>,
    session: PlanDigest,
}

impl CachedAggregateExec {
    fn new(input: &Plan, session: &PlanDigest) -> Option<CachedAggregateExec> {
        let aggregate = aggregate_of(input)?;
        let is_eligible = *aggregate.mode() == AggregateMode::Partial
            && aggregate.limit_options().is_none()
            // The partial step makes the total of a `ROLLUP` over no rows, but a scan without units would never run it.
            && !aggregate.group_expr().has_grouping_set()
            && aggregate.dynamic_expressions_produced().is_empty()
            && input.output_ordering().is_none()
            && !matches!(input.output_partitioning(), Partitioning::Hash(..));
        if !is_eligible {
            return None;
        }

        let mut digest = session.clone();
        add_aggregate(&mut digest, aggregate)?;
        let mut operators = vec![Arc::clone(input)];
        let mut node = *input.children().first()?;
        while let [below] = node.children().as_slice() {
            let partitioning = node.downcast_ref::<RepartitionExec>().map(RepartitionExec::partitioning);
            if !matches!(partitioning, Some(Partitioning::RoundRobinBatch(_))) {
                add_operator(&mut digest, node)?;
                operators.push(Arc::clone(node));
            }
            node = below;
        }

        let scan = (Arc::clone(node) as Arc<dyn std::any::Any + Send + Sync>).downcast::<ScanExec>().ok()?;
        let keys = Arc::new(scan.cache_keys(digest)?);
        Some(CachedAggregateExec {
            input: Arc::clone(input),
            operators: operators.into(),
            scan,
            keys,
            session: session.clone(),
        })
    }

    /// Returns the aggregates of the next unit, and the other units unless their aggregates follow too.
    async fn next_output(
        self,
        mut units: Units,
        context: Arc<TaskContext>,
    ) -> Result<(Batches, Option<Units>)> {
        let Some(mut unit) = units.try_next().await? else { return Ok((stream::empty().boxed(), None)) };
        if let Some(cached) = unit.take_aggregates() {
            let batches = decode_batches(&cached, &self.schema())?;
            return Ok((stream::iter(batches).map(Ok).boxed(), Some(units)));
        }
        let key = unit.key.take();
        let mut output = self.aggregate(unit.into_batches(), &context)?;
        let mut batches = Vec::new();
        let mut groups = 0;
        while let Some(batch) = output.try_next().await? {
            groups += batch.num_rows();
            batches.push(batch);
            if groups > GROUPS_MAX {
                let rest =
                    self.aggregate(units.map_ok(OpenUnit::into_batches).try_flatten().boxed(), &context)?;
                return Ok((stream::iter(batches).map(Ok).chain(output).chain(rest).boxed(), None));
            }
        }
        if let Some(key) = key
            && let Some(encoded) = encode_batches(&batches, &self.schema(), AGGREGATES_BYTES_MAX)
        {
            self.scan.table.store.link.send_aggregates(key, &encoded)?;
        }
        Ok((stream::iter(batches).map(Ok).boxed(), Some(units)))
    }

    fn aggregate(&self, rows: Batches, context: &Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let mut plan = plan_of_stream(self.scan.schema(), rows)?;
        for operator in self.operators.iter().rev() {
            let options = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute);
            plan = Arc::clone(operator).replace_children(vec![plan], options)?;
        }
        plan.execute(0, Arc::clone(context))
    }
}

fn add_aggregate(digest: &mut PlanDigest, aggregate: &AggregateExec) -> Option<()> {
    let schema = aggregate.input().schema();
    // A snapshot replaces a cached expression with its original.
    let add = |digest: &mut PlanDigest, expr| digest.add_expr(&snapshot_physical_expr(expr).ok()?, &schema);
    let keys = aggregate.group_expr();
    digest.add(&keys.expr().len());
    for (key, _) in keys.expr() {
        add(digest, Arc::clone(key))?;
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
            add(digest, expr)?;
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
    if let Some(filter) = operator.downcast_ref::<FilterExec>().filter(|filter| filter.fetch().is_none()) {
        digest.add(&filter.projection().as_deref());
        return digest.add_expr(filter.predicate(), &schema);
    }
    let projection = operator.downcast_ref::<ProjectionExec>()?;
    projection.expr().iter().try_for_each(|projected| digest.add_expr(&projected.expr, &schema))
}

impl DisplayAs for CachedAggregateExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for CachedAggregateExec {
    fn name(&self) -> &'static str {
        "CachedAggregateExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> Result<Plan> {
        let input = children.pop().ok_or_else(|| internal_datafusion_err!("a cache needs an input"))?;
        Ok(CachedAggregateExec::new(&input, &self.session).map_or(input, |cached| Arc::new(cached)))
    }

    fn execute(&self, _: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let units = self.scan.units_with_keys(&self.keys, &context)?;
        let plan = self.clone();
        let output = stream::try_unfold(Some(units), move |units| {
            let next = units.map(|units| plan.clone().next_output(units, Arc::clone(&context)));
            async move {
                match next {
                    Some(next) => next.await.map(Some),
                    None => Ok(None),
                }
            }
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), output.try_flatten())))
    }
}
