//! `Function`: one aggregate function of a `GroupTable`, with its arguments and its accumulator.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, Decimal128Array, Int64Array};
use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::functions_aggregate::count::count_udaf;
use datafusion::functions_aggregate::sum::sum_udaf;
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::{CastExpr, Literal};
use datafusion::physical_expr::{GroupsAccumulatorAdapter, PhysicalExpr};

use crate::groups::distinct_counts::DistinctCounts;
use crate::groups::integer_sums::{IntegerSums, VectorSums};
use crate::vectors::{Vector, VectorBatch, VectorExpr};

type Expr = Arc<dyn PhysicalExpr>;

/// A call of an aggregate function.
#[derive(Clone, Debug)]
pub(super) struct Call {
    function: Arc<AggregateFunctionExpr>,
    arguments: Vec<VectorExpr>,
    filter: Option<VectorExpr>,
    kind: Kind,
    /// The number of columns of its state.
    pub(super) states: usize,
}

#[derive(Clone, Debug)]
enum Kind {
    /// Its argument is the integer, without the cast to this decimal type.
    IntegerSum(DataType),
    RowCount,
    DistinctCount(DataType),
    Other,
}

impl Call {
    pub(super) fn new(
        function: &Arc<AggregateFunctionExpr>,
        filter: Option<&Expr>,
        schema: &Schema,
    ) -> Result<Call> {
        let mut arguments = function.expressions();
        let is_count = *function.fun() == *count_udaf();
        let kind = match (&mut arguments[..], function.is_distinct()) {
            ([value], true) if is_count => Kind::DistinctCount(value.data_type(schema)?),
            ([value], false)
                if is_count && value.downcast_ref::<Literal>().is_some_and(|it| !it.value().is_null()) =>
            {
                Kind::RowCount
            }
            ([value], false)
                if *function.fun() == *sum_udaf()
                    && let Some(integer) = widened_integer(value, schema) =>
            {
                Kind::IntegerSum(std::mem::replace(value, integer).data_type(schema)?)
            }
            _ => Kind::Other,
        };

        Ok(Call {
            function: Arc::clone(function),
            arguments: arguments
                .iter()
                .map(|argument| VectorExpr::new(argument, schema))
                .collect::<Result<_>>()?,
            filter: filter.map(|filter| VectorExpr::new(filter, schema)).transpose()?,
            kind,
            states: function.state_fields()?.len(),
        })
    }

    fn groups_accumulator(&self) -> Result<Box<dyn GroupsAccumulator>> {
        let function = Arc::clone(&self.function);
        match &self.kind {
            Kind::IntegerSum(_) => Ok(Box::new(IntegerSums::new(function.field().data_type().clone()))),
            Kind::DistinctCount(value)
                if let Some(counts) = DistinctCounts::new(value, &function.state_fields()?)? =>
            {
                Ok(Box::new(counts))
            }
            _ if function.groups_accumulator_supported() => function.create_groups_accumulator(),
            _ => Ok(Box::new(GroupsAccumulatorAdapter::new(move || function.create_accumulator()))),
        }
    }
}

/// Returns the operand of a cast from a long to a decimal that can hold any of them.
fn widened_integer(value: &Expr, schema: &Schema) -> Option<Expr> {
    let cast = value
        .downcast_ref::<CastExpr>()
        .filter(|it| matches!(it.cast_type(), DataType::Decimal128(19.., 0)))?;
    matches!(cast.expr().data_type(schema), Ok(DataType::Int64)).then(|| Arc::clone(cast.expr()))
}

pub(super) struct Function {
    pub(super) call: Call,
    state: State,
}

enum State {
    Grouped(Box<dyn GroupsAccumulator>),
    Ungrouped(Box<dyn Accumulator>),
}

/// The group of each row of a batch, and the number of all groups.
#[derive(Clone, Copy)]
pub(super) struct RowGroups<'g> {
    pub(super) of_rows: &'g [usize],
    pub(super) count: usize,
}

impl Function {
    pub(super) fn new(call: &Call, has_keys: bool) -> Result<Function> {
        let state = if has_keys || matches!(call.kind, Kind::DistinctCount(_)) {
            State::Grouped(call.groups_accumulator()?)
        } else {
            State::Ungrouped(call.function.create_accumulator()?)
        };
        Ok(Function { call: call.clone(), state })
    }

    /// Returns whether it needs the group of each row.
    pub(super) fn is_grouped(&self) -> bool {
        matches!(self.state, State::Grouped(_))
    }

    pub(super) fn update(
        &mut self,
        batch: &VectorBatch,
        groups: RowGroups<'_>,
        sums: &mut VectorSums,
    ) -> Result<()> {
        let Some(filter) = &mut self.call.filter else { return self.update_all(batch, groups, sums) };

        // The arguments may fail in the rows that do not pass.
        let rows = batch.passing(filter)?;
        let of_rows: Vec<usize> =
            rows.iter().filter_map(|row| groups.of_rows.get(*row as usize).copied()).collect();
        let mut passed = VectorBatch { columns: batch.columns.clone(), rows: rows.len(), ..*batch };
        for (index, column) in passed.columns.iter_mut().enumerate() {
            if self.call.arguments.iter().any(|argument| argument.inputs().contains(&index)) {
                *column = column.take(&rows)?;
            }
        }
        self.update_all(&passed, RowGroups { of_rows: &of_rows, ..groups }, sums)
    }

    fn update_all(
        &mut self,
        batch: &VectorBatch,
        groups: RowGroups<'_>,
        sums: &mut VectorSums,
    ) -> Result<()> {
        if let (State::Ungrouped(accumulator), Kind::RowCount) = (&mut self.state, &self.call.kind) {
            return accumulator
                .merge_batch(&[Arc::new(Int64Array::from(vec![(batch.rows as u64).cast_signed()]))]);
        }

        let arguments = batch.project(&mut self.call.arguments)?.columns;
        let flat = || arguments.iter().map(Vector::flatten).collect::<Result<Vec<_>>>();
        match (&mut self.state, &self.call.kind, &arguments[..]) {
            (State::Grouped(accumulator), ..) => {
                accumulator.update_batch(&flat()?, groups.of_rows, None, groups.count)
            }
            (State::Ungrouped(_), ..) if batch.rows == 0 => Ok(()),
            (State::Ungrouped(accumulator), Kind::IntegerSum(summand), [values]) => {
                let sum = Decimal128Array::from(vec![sums.sum(values)?]).with_data_type(summand.clone());
                accumulator.update_batch(&[Arc::new(sum)])
            }
            (State::Ungrouped(accumulator), ..) => accumulator.update_batch(&flat()?),
        }
    }

    pub(super) fn merge(&mut self, states: &[ArrayRef], groups: RowGroups<'_>) -> Result<()> {
        match &mut self.state {
            State::Grouped(accumulator) => accumulator.merge_batch(states, groups.of_rows, groups.count),
            State::Ungrouped(accumulator) => accumulator.merge_batch(states),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        match &self.state {
            State::Grouped(accumulator) => accumulator.size(),
            State::Ungrouped(accumulator) => accumulator.size(),
        }
    }

    pub(super) fn into_states(self) -> Result<Vec<ArrayRef>> {
        match self.state {
            State::Grouped(mut accumulator) => accumulator.state(EmitTo::All),
            State::Ungrouped(mut accumulator) => {
                accumulator.state()?.iter().map(ScalarValue::to_array).collect()
            }
        }
    }

    pub(super) fn into_results(self) -> Result<ArrayRef> {
        match self.state {
            State::Grouped(mut accumulator) => accumulator.evaluate(EmitTo::All),
            State::Ungrouped(mut accumulator) => accumulator.evaluate()?.to_array(),
        }
    }
}
