//! Hides the properties of physical plans that `DataFusion` derives wrongly, and for which it would drop a sort or a
//! repartitioning. The barriers stay in the plan, because a sort checks the order of its input again when it runs.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateOutputMode};
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::joins::{HashJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::unnest::UnnestExec;

use crate::optimizer::barrier::{Hidden, barrier};

/// It must follow the choice of join sides, and precede the placement of sorts.
#[derive(Debug)]
pub(super) struct HideFalseProperties;

impl PhysicalOptimizerRule for HideFalseProperties {
    fn name(&self) -> &'static str {
        "hide_false_properties"
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(plan.transform_up(hide)?.data)
    }
}

fn hide(node: Arc<dyn ExecutionPlan>) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    // A projection leaves the uniqueness of group keys at their positions, whichever columns come there.
    if let Some(aggregate) = node.downcast_ref::<AggregateExec>()
        && aggregate.mode().output_mode() == AggregateOutputMode::Final
        && !aggregate.group_expr().is_empty()
    {
        return Ok(Transformed::yes(barrier(node, Hidden::Uniqueness)));
    }
    // A join claims to be sorted by the keys of its probe side and then by those of its build side, even for ties.
    if let Some(join) = node.downcast_ref::<HashJoinExec>()
        && join.left().exists(|input| Ok(may_be_sorted(input.as_ref())))?
    {
        let sides = vec![barrier(Arc::clone(join.left()), Hidden::Order), Arc::clone(join.right())];
        return replace_children_if_necessary(node, sides).map(Transformed::yes);
    }
    if node.is::<SortMergeJoinExec>() {
        return Ok(Transformed::yes(barrier(node, Hidden::Order)));
    }
    // A branch is sorted without its constants, and the union then cannot tell that it has the order.
    if node.is::<UnionExec>() {
        return node.map_children(|branch| {
            if branch.properties().equivalence_properties().constants().is_empty() {
                return Ok(Transformed::no(branch));
            }
            Ok(Transformed::yes(barrier(branch, Hidden::Everything)))
        });
    }
    // It gives the properties of a column to the first one with that name.
    if node.is::<UnnestExec>() && has_equal_names(node.as_ref()) {
        return Ok(Transformed::yes(barrier(node, Hidden::Everything)));
    }
    Ok(Transformed::no(node))
}

fn may_be_sorted(plan: &dyn ExecutionPlan) -> bool {
    plan.properties().output_ordering().is_some()
        || plan.required_input_ordering().iter().any(Option::is_some)
}

fn has_equal_names(plan: &dyn ExecutionPlan) -> bool {
    let schema = plan.schema();
    let mut names = HashSet::new();
    !schema.fields().iter().all(|field| names.insert(field.name()))
}
