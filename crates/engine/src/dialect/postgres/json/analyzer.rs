//! An analyzer rule that makes sorts and subqueries compare JSON values as `jsonb` does. It changes no result's name or
//! type. `keys` does the same for groups, joins and `DISTINCT`.

use std::mem;
use std::sync::Arc;

use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::logical_expr::expr::{InSubquery, SetComparison, Sort};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Distinct, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder};
use datafusion::optimizer::AnalyzerRule;
use engine_rows::postgres::JsonKind;

use crate::dialect::comparisons::Operand;
use crate::dialect::postgres::arrays::is_array;
use crate::dialect::postgres::json::values::{comparison_key, is_json, meet_as_json};
use crate::error::rejected;

#[derive(Debug)]
pub(super) struct JsonComparisons;

impl AnalyzerRule for JsonComparisons {
    fn name(&self) -> &'static str {
        "json_comparisons"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        Ok(plan.transform_up_with_subqueries(rewrite_node)?.data)
    }
}

fn rewrite_node(mut plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let rewriter = Rewriter { schema: merge_schema(&plan.inputs()) };
    match &mut plan {
        LogicalPlan::Sort(sort) => rewriter.sort_by_keys(&mut sort.expr)?,
        LogicalPlan::Distinct(Distinct::On(distinct)) => {
            distinct.on_expr.iter_mut().try_for_each(|key| rewriter.replace_by_key(key))?;
            distinct.sort_expr.iter_mut().try_for_each(|keys| rewriter.sort_by_keys(keys))?;
        }
        _ => {}
    }
    let names = NamePreserver::new(&plan);
    let rewrite = |expr: Expr| {
        let name = names.save(&expr);
        let rewritten =
            expr.transform_up(|mut expr| rewriter.rewrite(&mut expr).map(|()| Transformed::yes(expr)))?;
        Ok(rewritten.update_data(|expr| name.restore(expr)))
    };
    plan.map_expressions(|expr| match expr {
        Expr::GroupingSet(_) => expr.map_children(rewrite),
        _ => rewrite(expr),
    })
}

struct Rewriter {
    schema: DFSchema,
}

impl Rewriter {
    fn rewrite(&self, expr: &mut Expr) -> Result<()> {
        match expr {
            Expr::InSubquery(InSubquery { expr: value, subquery, .. })
            | Expr::SetComparison(SetComparison { expr: value, subquery, .. }) => {
                let schema = subquery.subquery.schema();
                let [column] = &schema.columns()[..] else { return Ok(()) };
                let key = Operand::new(Expr::Column(column.clone()), schema);
                if meet_as_json(&[self.operand(value), key.clone()]) {
                    **value = comparison_key(self.operand(value))?;
                    let key = comparison_key(key)?.alias("json_key");
                    let plan = LogicalPlanBuilder::from(Arc::clone(&subquery.subquery));
                    subquery.subquery = Arc::new(plan.project([key])?.build()?);
                }
                Ok(())
            }
            Expr::AggregateFunction(call) => {
                self.check_aggregate(call.func.name(), &call.params.args, call.params.distinct)?;
                // With `DISTINCT`, the sort keys must be among the arguments.
                if call.params.distinct { Ok(()) } else { self.sort_by_keys(&mut call.params.order_by) }
            }
            Expr::WindowFunction(call) => {
                self.check_aggregate(call.fun.name(), &call.params.args, call.params.distinct)?;
                self.sort_by_keys(&mut call.params.order_by)
            }
            _ => Ok(()),
        }
    }

    fn operand(&self, expr: &Expr) -> Operand {
        Operand::new(expr.clone(), &self.schema)
    }

    fn replace_by_key(&self, value: &mut Expr) -> Result<()> {
        if value.get_type(&self.schema).is_ok_and(|data_type| is_json(&data_type)) {
            *value = comparison_key(self.operand(value))?;
        }
        Ok(())
    }

    /// Also keeps a NULL element of an array above the others. Arrow would apply `NULLS FIRST` or `LAST` to it too.
    fn sort_by_keys(&self, keys: &mut Vec<Sort>) -> Result<()> {
        for mut key in mem::take(keys) {
            self.replace_by_key(&mut key.expr)?;
            if key.nulls_first == key.asc && is_array(&self.operand(&key.expr).data_type) {
                keys.push(key.expr.clone().is_null().sort(!key.nulls_first, false));
                key.nulls_first = !key.asc;
            }
            keys.push(key);
        }
        Ok(())
    }

    /// Rejects the aggregates that would compare the texts of JSON values.
    fn check_aggregate(&self, name: &str, arguments: &[Expr], is_distinct: bool) -> Result<()> {
        let compares = matches!(name, "min" | "max" | "percentile_disc") || (is_distinct && name != "count");
        if compares
            && arguments.iter().any(|argument| JsonKind::of(&self.operand(argument).data_type).is_some())
        {
            let message = "this aggregate cannot compare JSON values";
            return Err(rejected(
                "0A000",
                message,
                "extract strings with ->>, or use SELECT DISTINCT in a subquery",
            ));
        }
        Ok(())
    }
}
