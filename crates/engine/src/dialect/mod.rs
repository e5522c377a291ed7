//! Loghold's SQL dialect: that of `DataFusion`, with additions, most of them from `DuckDB`. What cannot be translated
//! exactly is rejected.
//!
//! | stage | modules | job |
//! |---|---|---|
//! | parsing | `parser`, `shorthands`, `asof`, `materialized` | the grammar |
//! | syntax tree | `relations`, `unsupported`, `parameters`, `macros`, `operators` | rewrites that need neither scopes nor types |
//! | planning a `SELECT` | `planner`, `joins`, `scope`, `binder`, `wildcards`, `outputs` | resolves names, and names the outputs |
//! | planning an expression | `struct_fields`, `expr_planner`, `calls`, `series` | rewrites that depend on types |
//! | after planning | `common_types`, `analyzer`, `keys`, `subquery_order`, `projected_subqueries` | rewrites for which `DataFusion` has no hook |
//!
//! All of that is valid for any client. `semantics` adds the meanings of `DuckDB` or those of `postgres`.

mod analyzer;
mod asof;
mod binder;
mod calls;
mod common_types;
mod comparisons;
mod duckdb_operators;
mod expr_planner;
mod frames;
mod joins;
mod json_path;
mod keys;
mod macros;
mod materialized;
mod operators;
mod outputs;
mod parameters;
mod parser;
mod planner;
mod postgres;
mod projected_subqueries;
mod regexes;
mod relations;
mod rounding;
mod scope;
mod semantics;
mod series;
mod shorthands;
mod simplifier_guards;
mod strings;
mod struct_fields;
mod subquery_order;
mod syntax;
mod temporal;
mod time_range;
mod udf;
mod unsupported;
mod values;
mod volatility;
mod walk;
mod wildcards;

use std::sync::Arc;

use datafusion::error::Result;
use datafusion::execution::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::planner::ExprPlanner;
use datafusion::logical_expr::{LogicalPlan, ScalarUDF};
use datafusion::optimizer::AnalyzerRule;
use datafusion::prelude::SQLOptions;
use datafusion::sql::parser::Statement as Parsed;
use datafusion::sql::sqlparser::ast::Statement;

use crate::semantics::Semantics;
use crate::subplans::inline_ctes;

pub(crate) use crate::dialect::macros::macro_names;
pub(crate) use crate::dialect::outputs::result_name;
pub(crate) use crate::dialect::parameters::Parameters;
pub(crate) use crate::dialect::parser::parse;
pub(crate) use crate::dialect::postgres::catalog::{catalog_functions, only_changes_settings};
pub(crate) use crate::dialect::postgres::parameters::{
    Parameter, check_inferred_types, infer_parameter_types, parameter_number,
};
pub(crate) use crate::dialect::postgres::{parse_postgres, tokenize_postgres};
pub(crate) use crate::dialect::relations::{Relation, resolve_relations};
pub(crate) use crate::dialect::subquery_order::{has_sorted_subquery, without_unused_sorts};
pub(crate) use crate::dialect::udf::from_kernel;
pub(crate) use crate::dialect::wildcards::has_wildcard;

/// Adds the dialect to a session whose configuration, planners and rules are set. The dialect's come before those.
pub(crate) fn register(mut builder: SessionStateBuilder, semantics: Semantics) -> SessionStateBuilder {
    builder.scalar_functions().get_or_insert_default().extend(functions());
    builder.aggregate_functions().get_or_insert_default().extend(calls::aggregates().map(Arc::new));
    let planners: [Arc<dyn ExprPlanner>; 3] =
        [Arc::new(struct_fields::StructFieldPlanner), expr_planner::planner(), Arc::new(calls::CallPlanner)];
    builder.expr_planners().get_or_insert_default().splice(..0, planners);
    builder.relation_planners().get_or_insert_default().push(Arc::new(series::SeriesPlanner));
    let rules: [Arc<dyn AnalyzerRule + Send + Sync>; 2] =
        [Arc::new(common_types::CommonTypes), Arc::new(analyzer::DialectRule)];
    builder.analyzer().get_or_insert_default().rules.splice(..0, rules);
    let physical_rules = &mut builder.physical_optimizers().get_or_insert_default().rules;
    physical_rules.insert(0, Arc::new(subquery_order::RequireSortOrders));
    let options = &mut builder.config().get_or_insert_default().options_mut().sql_parser;
    // `binder` resolves the case of each name, so `DataFusion` must not lowercase it.
    options.enable_ident_normalization = false;
    options.enable_subquery_sort_elimination = false;
    semantics.register(&mut builder);
    builder
}

/// Returns the functions that translated queries need besides those of `DataFusion`.
fn functions() -> Vec<Arc<ScalarUDF>> {
    calls::functions()
        .into_iter()
        .chain(json_path::functions())
        .chain(regexes::functions())
        .chain(strings::functions())
        .chain([crate::has_word::function()])
        .map(Arc::new)
        .collect()
}

/// Plans a statement. `state` must have the tables that [`resolve_relations`] has returned for it.
pub(crate) async fn plan(
    mut state: SessionState,
    mut statement: Statement,
    parameters: &Parameters<'_>,
) -> Result<LogicalPlan> {
    let semantics = Semantics::of(&state);
    outputs::name_expressions(&mut statement)?;
    parameters::bind(&mut statement, parameters)?;
    // This comes before all checks, because it removes what is never evaluated.
    if semantics == Semantics::Postgres {
        postgres::catalog::rewrite(&mut statement)?;
    }
    unsupported::check(&mut statement)?;
    semantics.rewrite(&mut statement)?;
    let requested = relations::materialize_ctes(&mut statement)?;
    planner::prepare(&mut statement, semantics)?;
    state.register_relation_planner(Arc::new(planner::SelectPlanner::new(state.clone())))?;
    let plan = state.statement_to_plan(Parsed::Statement(Box::new(statement))).await?;
    let plan = without_unused_sorts(planner::without_wrappers(inline_ctes(plan, &requested)?)?)?;
    let plan = projected_subqueries::with_projected_subqueries(plan)?;
    outputs::with_unique_names(plan, semantics)
}

/// Applies the rules of the dialect, and coerces all types.
pub(crate) fn apply_analyzer_rules(plan: LogicalPlan, state: &SessionState) -> Result<LogicalPlan> {
    state.analyzer().rules.iter().try_fold(plan, |plan, rule| rule.analyze(plan, state.config_options()))
}

pub(crate) fn is_read_only(plan: &LogicalPlan) -> bool {
    let options = SQLOptions::new().with_allow_ddl(false).with_allow_dml(false).with_allow_statements(false);
    options.verify_plan(plan).is_ok()
}
