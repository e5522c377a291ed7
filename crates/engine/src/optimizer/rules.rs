//! `DataFusion`'s optimizer rules by name. The engine does not start if an upgrade adds, removes or reorders one: read
//! its preconditions, try to violate them, and then list it.

use std::sync::Arc;

use datafusion::common::internal_err;
use datafusion::error::Result;
use datafusion::optimizer::{Optimizer, OptimizerRule};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;

use crate::optimizer::aggregate_statistics::CheckAggregateStatistics;
use crate::optimizer::dependencies::{GroupDistinctRows, HideDependencies};
use crate::optimizer::dynamic_filters::SelectDynamicFilters;
use crate::optimizer::false_properties::HideFalseProperties;
use crate::optimizer::filter_pushdown::CheckFilterPushdown;
use crate::optimizer::null_safe_joins::SkipNullSafeJoins;
use crate::optimizer::projection_pushdown::CheckProjectionPushdown;
use crate::optimizer::subqueries::{Decorrelate, SubqueryKind};
use crate::optimizer::zoned_literals::CheckZonedLiterals;

type LogicalRule = Arc<dyn OptimizerRule + Send + Sync>;
type PhysicalRule = Arc<dyn PhysicalOptimizerRule + Send + Sync>;

/// The name of a rule, and a function that returns the rules to run in its place.
type Entry<Rule> = (&'static str, fn(Rule) -> Vec<Rule>);

const LOGICAL: [Entry<LogicalRule>; 26] = [
    ("rewrite_set_comparison", on),
    ("optimize_unions", on),
    ("unions_to_filter", off),
    ("simplify_expressions", on),
    ("replace_distinct_aggregate", |rule| vec![Arc::new(GroupDistinctRows), rule]),
    ("eliminate_join", without_dependencies),
    ("decorrelate_predicate_subquery", |rule| checked(rule, SubqueryKind::Predicate)),
    ("scalar_subquery_to_join", |rule| checked(rule, SubqueryKind::Scalar)),
    ("decorrelate_lateral_join", |rule| checked(rule, SubqueryKind::Lateral)),
    ("extract_equijoin_predicate", |rule| vec![Arc::new(SkipNullSafeJoins(rule))]),
    ("eliminate_duplicated_expr", without_dependencies),
    ("eliminate_filter", on),
    ("eliminate_cross_join", on),
    ("eliminate_limit", on),
    ("propagate_empty_relation", on),
    ("filter_null_join_keys", off),
    ("eliminate_outer_join", on),
    ("push_down_limit", on),
    ("push_down_filter", |rule| vec![Arc::new(CheckFilterPushdown(rule))]),
    ("eliminate_aggregate_distinct", on),
    ("single_distinct_aggregation_to_group_by", on),
    ("eliminate_group_by_constant", on),
    ("common_sub_expression_eliminate", |rule| vec![Arc::new(CheckZonedLiterals(rule))]),
    ("extract_leaf_expressions", on),
    ("push_down_leaf_projections", on),
    ("optimize_projections", without_dependencies),
];

const PHYSICAL: [Entry<PhysicalRule>; 21] = [
    ("OutputRequirements", on),
    ("aggregate_statistics", |rule| vec![Arc::new(CheckAggregateStatistics(rule))]),
    ("EliminateConstantJoin", on),
    ("join_selection", on),
    ("LimitedDistinctAggregation", on),
    ("FilterPushdown", on),
    ("WindowTopN", off),
    ("EnsureRequirements", |rule| vec![Arc::new(HideFalseProperties), rule]),
    ("CombinePartialFinalAggregate", on),
    ("OptimizeAggregateOrder", on),
    ("ProjectionPushdown", |rule| vec![Arc::new(CheckProjectionPushdown(rule))]),
    ("OutputRequirements", on),
    // Top-k aggregation moves a limit below a window, which needs all rows.
    ("LimitAggregation", off),
    ("LimitPushPastWindows", on),
    ("HashJoinBuffering", off),
    ("LimitPushdown", on),
    // It changes no plan of `bench query --only analysts`.
    ("TopKRepartition", off),
    ("ProjectionPushdown", |rule| vec![Arc::new(CheckProjectionPushdown(rule))]),
    ("PushdownSort", on),
    ("EnsureCooperative", on),
    ("FilterPushdown(Post)", |rule| vec![Arc::new(SelectDynamicFilters(rule))]),
];

fn on<Rule>(rule: Rule) -> Vec<Rule> {
    vec![rule]
}

/// Unless a comment gives a reason, `DataFusion`'s default settings disable the rule too.
fn off<Rule>(_: Rule) -> Vec<Rule> {
    Vec::new()
}

fn without_dependencies(rule: LogicalRule) -> Vec<LogicalRule> {
    vec![Arc::new(HideDependencies), rule]
}

fn checked(rule: LogicalRule, kind: SubqueryKind) -> Vec<LogicalRule> {
    vec![Arc::new(Decorrelate { rule, kind })]
}

/// The enabled rules of `DataFusion`, with their workarounds.
#[derive(Clone)]
pub(crate) struct BaseRules {
    pub(super) logical: Vec<LogicalRule>,
    pub(super) physical: Vec<PhysicalRule>,
}

impl BaseRules {
    pub(crate) fn new() -> Result<BaseRules> {
        Ok(BaseRules {
            logical: select(Optimizer::new().rules, |rule| rule.name(), &LOGICAL)?,
            physical: select(PhysicalOptimizer::new().rules, |rule| rule.name(), &PHYSICAL)?,
        })
    }
}

fn select<Rule>(rules: Vec<Rule>, name: fn(&Rule) -> &str, entries: &[Entry<Rule>]) -> Result<Vec<Rule>> {
    let names: Vec<_> = rules.iter().map(name).collect();
    if !names.iter().eq(entries.iter().map(|(name, _)| name)) {
        return internal_err!("the optimizer rules differ from the list in {}: {names:?}", file!());
    }
    Ok(rules.into_iter().zip(entries).flat_map(|(rule, (_, replace))| replace(rule)).collect())
}
