//! `QueryPlans`: the plan of a query, and the subplans that it materializes.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::{
    Expr, LogicalPlan, MaterializedCte, MaterializedCteId, MaterializedCtePlan, MaterializedCteScan,
    SubqueryAlias, TableScan,
};

use crate::plans::{columns, projected};
use crate::subplans::exact_field::with_exact_fields;
use crate::subplans::reads::{narrowed, positions};
use crate::subplans::{Subplan, needs_materializing, visit_evaluations};

pub(crate) struct QueryPlans {
    main: LogicalPlan,
    /// Each reads only those before it.
    materialized: Vec<Subplan>,
}

/// The widest form of each subplan, and the number of its reads.
type Reads = BTreeMap<MaterializedCteId, (Subplan, usize)>;

impl QueryPlans {
    /// Inlines the subplans of an analyzed plan that need not be materialized.
    pub(crate) fn new(main: LogicalPlan) -> Result<QueryPlans> {
        // All readers of a subplan come before it, so its count is complete.
        let mut pending = Reads::new();
        count_reads(&main, 1, &mut pending)?;
        let mut decided = Vec::new();
        while let Some((_, (mut subplan, reads))) = pending.pop_last() {
            subplan.is_materialized |= needs_materializing(&subplan.plan, reads)?;
            count_reads(&subplan.plan, if subplan.is_materialized { 1 } else { reads }, &mut pending)?;
            decided.push(subplan);
        }

        let mut inlined = BTreeMap::new();
        let mut materialized = Vec::new();
        for mut subplan in decided.into_iter().rev() {
            subplan.plan = Arc::new(inline(LogicalPlan::clone(&subplan.plan), &inlined)?);
            if subplan.is_materialized {
                materialized.push(subplan);
            } else {
                inlined.insert(subplan.id, subplan.plan);
            }
        }
        Ok(QueryPlans { main: inline(main, &inlined)?, materialized })
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &LogicalPlan> {
        self.materialized.iter().map(Subplan::plan).chain([&self.main])
    }

    /// Rewrites each plan, which must keep its columns.
    pub(crate) fn map(mut self, rewrite: fn(LogicalPlan) -> Result<LogicalPlan>) -> Result<QueryPlans> {
        for subplan in &mut self.materialized {
            subplan.plan = Arc::new(rewrite(LogicalPlan::clone(&subplan.plan))?);
        }
        Ok(QueryPlans { main: rewrite(self.main)?, materialized: self.materialized })
    }

    /// Optimizes each plan after its readers, for what they need, and returns all of them as one.
    pub(crate) fn optimize(
        &self,
        optimize: &mut dyn FnMut(LogicalPlan) -> Result<LogicalPlan>,
    ) -> Result<LogicalPlan> {
        let mut query = optimize(self.main.clone())?;
        for subplan in self.materialized.iter().rev() {
            let reads = reads_of(subplan, &query)?;
            if reads.is_empty() {
                continue;
            }

            let (plan, kept) = narrowed(&subplan.plan, &reads)?;
            let plan = optimize(plan)?;
            let plan = if kept.is_empty() {
                plan
            } else {
                with_exact_fields(plan, &subplan.schema.project(&kept)?)?
            };
            let readers = query.transform_up_with_subqueries(|node| match &node {
                LogicalPlan::TableScan(scan) if Subplan::of(&node).is_some_and(|it| it.id == subplan.id) => {
                    read_materialized(scan, subplan, &plan, &kept).map(Transformed::yes)
                }
                _ => Ok(Transformed::no(node)),
            })?;
            query = LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(MaterializedCte {
                id: subplan.id,
                name: subplan.name.clone(),
                cte: Arc::new(plan),
                continuation: Arc::new(readers.data),
            }));
        }
        Ok(query)
    }
}

/// Adds the reads of a plan that has so many `copies`.
fn count_reads(plan: &LogicalPlan, copies: usize, counts: &mut Reads) -> Result<()> {
    visit_evaluations(plan, &mut |node| {
        let Some(subplan) = Subplan::of(node) else { return };
        let (widest, reads) = counts.entry(subplan.id).or_insert_with(|| (subplan.clone(), 0));
        *reads = reads.saturating_add(copies);
        if subplan.schema.fields().len() > widest.schema.fields().len() {
            *widest = subplan;
        }
    })
}

fn inline(plan: LogicalPlan, plans: &BTreeMap<MaterializedCteId, Arc<LogicalPlan>>) -> Result<LogicalPlan> {
    if plans.is_empty() {
        return Ok(plan);
    }

    // The columns of a plan may differ from those of its scan in their nullability and metadata.
    let mut has_changed = false;
    let rewritten = plan.transform_up_with_subqueries(|node| {
        let (LogicalPlan::TableScan(scan), Some(rows)) =
            (&node, Subplan::of(&node).and_then(|it| plans.get(&it.id)))
        else {
            return if has_changed {
                node.recompute_schema().map(Transformed::yes)
            } else {
                Ok(Transformed::no(node))
            };
        };
        has_changed = true;
        let rows =
            LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(Arc::clone(rows), scan.table_name.clone())?);
        if rows.schema().fields().len() == node.schema().fields().len() {
            return Ok(Transformed::yes(rows));
        }
        projected(rows, columns(node.schema())).map(Transformed::yes)
    })?;
    Ok(rewritten.data)
}

fn reads_of(subplan: &Subplan, query: &LogicalPlan) -> Result<Vec<TableScan>> {
    let mut reads = Vec::new();
    query.apply_with_subqueries(|node| {
        if let LogicalPlan::TableScan(scan) = node
            && Subplan::of(node).is_some_and(|other| other.id == subplan.id)
        {
            reads.push(TableScan::clone(scan));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(reads)
}

/// Returns the replacement of a scan. `plan` has the columns of `subplan` that are `kept`.
fn read_materialized(
    scan: &TableScan,
    subplan: &Subplan,
    plan: &LogicalPlan,
    kept: &[usize],
) -> Result<LogicalPlan> {
    let schema =
        Arc::new(DFSchema::try_from_qualified_schema(scan.table_name.clone(), plan.schema().as_arrow())?);
    let indices = positions(scan).into_iter().filter_map(|position| kept.binary_search(&position).ok());
    let outputs = indices.map(|index| Expr::from(schema.qualified_field(index))).collect();

    let rows = MaterializedCteScan::new(subplan.id, &subplan.name, schema);
    projected(LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(rows)), outputs)
}
