//! Computes several percentiles of one value with one call, which takes a list of fractions. Each call holds a copy of
//! all values.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, ScalarValue};
use datafusion::error::Result;
use datafusion::functions_nested::expr_fn::array_element;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, Projection, lit};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use engine_rows::{PercentileKind, percentile_function};

#[derive(Debug)]
pub(super) struct SharePercentiles;

/// The values of which a call takes a percentile.
#[derive(PartialEq)]
struct Input {
    kind: PercentileKind,
    value: Expr,
    filter: Option<Box<Expr>>,
}

impl OptimizerRule for SharePercentiles {
    fn name(&self) -> &'static str {
        "share_percentiles"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let LogicalPlan::Aggregate(aggregate) = &plan else { return Ok(Transformed::no(plan)) };
        let percentiles: Vec<_> = aggregate.aggr_expr.iter().map(percentile).collect();
        let inputs = || percentiles.iter().flatten().map(|(input, _)| input);
        let is_shared = |input: &Input| inputs().filter(|other| *other == input).count() > 1;
        let Some(shared) = inputs().find(|input| is_shared(input)) else { return Ok(Transformed::no(plan)) };

        let column = config.alias_generator().next("__percentiles");
        let mut outputs: Vec<_> = aggregate.schema.columns().into_iter().map(Expr::Column).collect();
        let first_call = outputs.len() - percentiles.len();
        let mut calls = Vec::new();
        let mut fractions = Vec::new();
        for (index, (call, percentile)) in aggregate.aggr_expr.iter().zip(&percentiles).enumerate() {
            if let Some((input, fraction)) = percentile
                && input == shared
                && let Some(output) = outputs.get_mut(first_call + index)
            {
                fractions.push(ScalarValue::from(*fraction));
                let position = lit(i64::try_from(fractions.len()).unwrap_or(i64::MAX));
                let (table, field) = aggregate.schema.qualified_field(first_call + index);
                *output = array_element(Expr::Column(Column::from_name(&column)), position)
                    .alias_qualified(table.cloned(), field.name());
            } else {
                calls.push(call.clone());
            }
        }
        let fractions = ScalarValue::List(ScalarValue::new_list_nullable(&fractions, &DataType::Float64));
        let function = Arc::new(percentile_function(shared.kind, false));
        let arguments = vec![shared.value.clone(), lit(fractions)];
        let call =
            AggregateFunction::new_udf(function, arguments, false, shared.filter.clone(), Vec::new(), None);
        calls.push(Expr::AggregateFunction(call).alias(column));

        let groups = Aggregate::try_new(Arc::clone(&aggregate.input), aggregate.group_expr.clone(), calls)?;
        // The other calls may share another value.
        let groups = self.rewrite(LogicalPlan::Aggregate(groups), config)?.data;
        Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new(outputs, Arc::new(groups))?)))
    }
}

/// Returns the input and the fraction of a call that computes one percentile.
fn percentile(call: &Expr) -> Option<(Input, f64)> {
    let Expr::AggregateFunction(AggregateFunction { func, params }) = call.clone().unalias_nested().data
    else {
        return None;
    };
    if params.distinct || !params.order_by.is_empty() || call.is_volatile() {
        return None;
    }
    let is_kind = |kind: &PercentileKind| *func == percentile_function(*kind, false);
    let (kind, value, fraction) = match params.args.as_slice() {
        [value] if is_kind(&PercentileKind::Median) => (PercentileKind::Continuous, value, 0.5),
        [value, Expr::Literal(ScalarValue::Float64(Some(fraction @ 0.0..=1.0)), _)] => {
            let kind = [PercentileKind::Continuous, PercentileKind::Discrete].into_iter().find(is_kind)?;
            (kind, value, *fraction)
        }
        _ => return None,
    };
    Some((Input { kind, value: value.clone(), filter: params.filter }, fraction))
}
