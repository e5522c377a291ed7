//! Partial aggregation for few groups. It finds a row's group by the ids of its keys, so `DataFusion` hashes and compares
//! only the first row of each group.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, RecordBatch, new_empty_array};
use datafusion::arrow::compute::{filter_record_batch, take_arrays};
use datafusion::common::cast::as_boolean_array;
use datafusion::error::Result;
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::{GroupsAccumulatorAdapter, PhysicalExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::aggregates::group_values::{GroupValues, new_group_values};
use datafusion::physical_plan::aggregates::order::GroupClustering;

use crate::dictionary::id_table::IDS_MAX;
use crate::dictionary::{Dictionary, Encoded};
use crate::types::is_string;

/// The ids of this many keys fit in 128 bits.
const KEYS_MAX: usize = 8;

/// A full table has paid if it has aggregated this many rows.
const ROWS_MIN: usize = 16 * IDS_MAX;

/// The groups and accumulators of a partial aggregate.
pub struct FewGroups {
    plan: Arc<AggregateExec>,
    /// One for each key.
    dictionaries: Vec<Dictionary>,
    /// Numbers the combinations of the ids of several keys.
    combinations: Dictionary,
    /// Several combinations can be one group, as with 0.0 and -0.0.
    group_of_combination: Vec<usize>,
    groups: Box<dyn GroupValues>,
    accumulators: Vec<Box<dyn GroupsAccumulator>>,
    rows: usize,
}

impl FewGroups {
    /// Returns whether the keys and functions of the plan are supported, and some key is a string.
    pub fn supports(plan: &AggregateExec) -> Result<bool> {
        let keys = plan.group_expr().group_schema(&plan.input().schema())?;
        let mut types = keys.fields().iter().map(|key| key.data_type());
        Ok(plan.group_expr().is_single()
            && types.len() <= KEYS_MAX
            && types.clone().all(Dictionary::supports)
            && types.any(is_string)
            && plan.aggr_expr().iter().all(|function| function.order_bys().is_empty()))
    }

    /// Takes a supported plan whose mode is `Partial`.
    pub fn new(plan: Arc<AggregateExec>) -> Result<FewGroups> {
        let keys = plan.group_expr().group_schema(&plan.input().schema())?;
        Ok(FewGroups {
            dictionaries: keys.fields().iter().map(|_| Dictionary::default()).collect(),
            combinations: Dictionary::default(),
            group_of_combination: Vec::new(),
            groups: new_group_values(keys, &GroupClustering::None)?,
            accumulators: plan.aggr_expr().iter().map(accumulator).collect::<Result<_>>()?,
            rows: 0,
            plan,
        })
    }

    /// Aggregates all of the batch, or returns `false` if its groups do not fit. No batch may follow then.
    pub fn push(&mut self, batch: &RecordBatch) -> Result<bool> {
        if batch.num_rows() == 0 {
            return Ok(true);
        }
        let keys = evaluate(&self.plan.group_expr().input_exprs(), batch)?;
        let Some(Encoded { ids, new_rows }) = self.encode(&keys) else { return Ok(false) };
        if !new_rows.is_empty() {
            let mut new_groups = Vec::new();
            self.groups.intern(&take_arrays(&keys, &new_rows, None)?, &mut new_groups)?;
            self.group_of_combination.extend(new_groups);
        }
        let group_of =
            |id: &u16| self.group_of_combination.get(usize::from(*id)).copied().unwrap_or_default();
        let groups: Vec<usize> = ids.iter().map(group_of).collect();
        let functions = self.plan.aggr_expr().iter().zip(self.plan.filter_expr());
        for ((function, filter), accumulator) in functions.zip(&mut self.accumulators) {
            if let Some(filter) = filter {
                let (arguments, groups) = filtered(&function.expressions(), filter, batch, &groups)?;
                accumulator.update_batch(&arguments, &groups, None, self.groups.len())?;
            } else {
                let arguments = evaluate(&function.expressions(), batch)?;
                accumulator.update_batch(&arguments, &groups, None, self.groups.len())?;
            }
        }
        self.rows += batch.num_rows();
        Ok(true)
    }

    fn encode(&mut self, keys: &[ArrayRef]) -> Option<Encoded> {
        if let ([dictionary], [key]) = (self.dictionaries.as_mut_slice(), keys) {
            return dictionary.encode(key);
        }
        let mut combinations = vec![0_u128; keys.first()?.len()];
        for (dictionary, key) in self.dictionaries.iter_mut().zip(keys) {
            for (combination, id) in combinations.iter_mut().zip(dictionary.encode(key)?.ids) {
                *combination = *combination << u16::BITS | u128::from(id);
            }
        }
        self.combinations.encode_bits(combinations.into_iter(), None)
    }

    /// Returns the bytes of the groups and the accumulators.
    pub fn size(&self) -> usize {
        // The dictionaries have a second copy of the keys.
        2 * self.groups.size() + self.accumulators.iter().map(|it| it.size()).sum::<usize>()
    }

    /// Returns whether the groups had so many rows that a new table would pay, too.
    pub fn has_paid(&self) -> bool {
        self.rows >= ROWS_MIN
    }

    /// Returns the keys and the state of each group.
    pub fn finish(mut self) -> Result<RecordBatch> {
        if self.groups.is_empty() {
            return Ok(RecordBatch::new_empty(self.plan.schema()));
        }
        let mut columns = self.groups.emit(EmitTo::All)?;
        for accumulator in &mut self.accumulators {
            columns.extend(accumulator.state(EmitTo::All)?);
        }
        Ok(RecordBatch::try_new(self.plan.schema(), columns)?)
    }
}

impl fmt::Debug for FewGroups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FewGroups").field("rows", &self.rows).finish_non_exhaustive()
    }
}

fn accumulator(function: &Arc<AggregateFunctionExpr>) -> Result<Box<dyn GroupsAccumulator>> {
    if function.groups_accumulator_supported() {
        return function.create_groups_accumulator();
    }
    let function = Arc::clone(function);
    Ok(Box::new(GroupsAccumulatorAdapter::new(move || function.create_accumulator())))
}

fn evaluate(exprs: &[Arc<dyn PhysicalExpr>], batch: &RecordBatch) -> Result<Vec<ArrayRef>> {
    let evaluate = |expr: &Arc<dyn PhysicalExpr>| match batch.num_rows() {
        // A constant can fail even without a row.
        0 => Ok(new_empty_array(&expr.data_type(batch.schema_ref())?)),
        rows => expr.evaluate(batch)?.into_array_of_size(rows),
    };
    exprs.iter().map(evaluate).collect()
}

/// Returns the arguments and the groups of the rows that pass a `FILTER`. The arguments may fail in the other rows.
fn filtered(
    arguments: &[Arc<dyn PhysicalExpr>],
    filter: &Arc<dyn PhysicalExpr>,
    batch: &RecordBatch,
    groups: &[usize],
) -> Result<(Vec<ArrayRef>, Vec<usize>)> {
    let passes = filter.evaluate(batch)?.into_array(batch.num_rows())?;
    let passes = as_boolean_array(&passes)?;
    let rows =
        passes.nulls().map_or_else(|| passes.values().clone(), |nulls| passes.values() & nulls.inner());
    let groups = rows.set_indices().filter_map(|row| groups.get(row).copied()).collect();
    Ok((evaluate(arguments, &filter_record_batch(batch, passes)?)?, groups))
}
