//! `first_value` and `last_value` with `ORDER BY` for many groups. `DataFusion`'s accumulator visits all groups for each
//! batch, and keeps each sort key and each nested value as a scalar of its own.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch};
use datafusion::arrow::buffer::{BooleanBuffer, NullBuffer};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use datafusion::arrow::row::SortField;
use datafusion::common::internal_datafusion_err;
use datafusion::error::Result;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, ReversedUDAF, Signature,
};

use crate::candidates::{Candidates, RowLimit};

/// An accumulator holds up to this many rows for each group.
const GROWTH: usize = 2;
const BATCH_ROWS: usize = 8192;

/// Wraps `DataFusion`'s `first_value` or `last_value`. Returns `None` for any other function, also for a wrapped one.
pub fn grouped_first_last(inner: &AggregateUDF) -> Option<AggregateUDF> {
    let is_wrapped = inner.inner().is::<FirstLast>();
    let wrapper = FirstLast { inner: inner.clone() };
    (matches!(inner.name(), "first_value" | "last_value") && !is_wrapped).then(|| wrapper.into())
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct FirstLast {
    inner: AggregateUDF,
}

fn has_flat_keys(args: &AccumulatorArgs<'_>) -> bool {
    let mut types = args.order_bys.iter().map(|key| key.expr.data_type(args.schema));
    !args.order_bys.is_empty() && types.all(|found| found.is_ok_and(|found| !found.is_nested()))
}

impl AggregateUDFImpl for FirstLast {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.inner.return_type(types)
    }

    fn return_field(&self, fields: &[FieldRef]) -> Result<FieldRef> {
        self.inner.return_field(fields)
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        self.inner.state_fields(args)
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        self.inner.accumulator(args)
    }

    fn supports_null_handling_clause(&self) -> bool {
        true
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        self.inner.order_sensitivity()
    }

    /// Input that is already sorted is left to `DataFusion`, which then compares no keys.
    fn with_beneficial_ordering(
        self: Arc<Self>,
        is_sorted: bool,
    ) -> Result<Option<Arc<dyn AggregateUDFImpl>>> {
        if is_sorted { Arc::clone(self.inner.inner()).with_beneficial_ordering(true) } else { Ok(Some(self)) }
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        match self.inner.reverse_udf() {
            ReversedUDAF::Reversed(inner) => {
                ReversedUDAF::Reversed(grouped_first_last(&inner).map_or(inner, Arc::new))
            }
            other => other,
        }
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs<'_>) -> bool {
        has_flat_keys(&args) || self.inner.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn GroupsAccumulator>> {
        if !has_flat_keys(&args) {
            return self.inner.create_groups_accumulator(args);
        }
        let mut fields = vec![Field::new("value", args.return_field.data_type().clone(), true)];
        let mut order = Vec::new();
        for key in args.order_bys {
            let data_type = key.expr.data_type(args.schema)?;
            let options = if self.name() == "first_value" { key.options } else { !key.options };
            order.push(SortField::new_with_options(data_type.clone(), options));
            fields.push(Field::new("key", data_type, true));
        }
        let schema = Arc::new(Schema::new(fields));
        let candidates = Candidates::new(Arc::clone(&schema), order, RowLimit::ONE, BATCH_ROWS)?;
        Ok(Box::new(BestRows { schema, candidates, ignores_nulls: args.ignore_nulls }))
    }
}

/// Its state is `DataFusion`'s: the value, the sort keys, and whether the group has a row. The earlier of two equal rows
/// wins, so all calls with the same order and filter pick the same row.
struct BestRows {
    /// The value and the sort keys.
    schema: SchemaRef,
    candidates: Candidates,
    ignores_nulls: bool,
}

impl BestRows {
    fn take(&mut self, emit_to: EmitTo) -> Result<(Vec<ArrayRef>, BooleanArray)> {
        self.candidates.take_groups(match emit_to {
            EmitTo::All => self.candidates.group_count(),
            EmitTo::First(count) => count,
        })
    }
}

impl GroupsAccumulator for BestRows {
    fn update_batch(
        &mut self,
        columns: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        group_count: usize,
    ) -> Result<()> {
        let mut batch = RecordBatch::try_new(Arc::clone(&self.schema), columns.to_vec())?;
        let mut selected =
            filter.map_or_else(|| BooleanBuffer::new_set(groups.len()), |it| it.values().clone());
        let null_values = batch.column(0).logical_nulls().filter(|_| self.ignores_nulls);
        if let Some(nulls) = NullBuffer::union(filter.and_then(Array::nulls), null_values.as_ref()) {
            selected = &selected & nulls.inner();
        }
        let mut groups = groups.to_vec();
        if selected.count_set_bits() < groups.len() {
            groups = selected.set_indices().filter_map(|row| groups.get(row).copied()).collect();
            batch = filter_record_batch(&batch, &selected.into())?;
        }
        let keys: Vec<_> = batch.columns().iter().skip(1).cloned().collect();
        self.candidates.push(batch, &keys, &groups, group_count)?;
        self.candidates.prune_after_growth(GROWTH)
    }

    fn merge_batch(&mut self, state: &[ArrayRef], groups: &[usize], group_count: usize) -> Result<()> {
        let (has_row, columns) = state.split_last().ok_or_else(|| internal_datafusion_err!("empty state"))?;
        self.update_batch(columns, groups, Some(has_row.as_boolean()), group_count)
    }

    fn convert_to_state(&self, columns: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let rows = columns.first().map_or(0, Array::len);
        let has_row = filter.cloned().unwrap_or_else(|| BooleanBuffer::new_set(rows).into());
        Ok(columns.iter().cloned().chain([Arc::new(has_row) as ArrayRef]).collect())
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        let (mut columns, has_row) = self.take(emit_to)?;
        columns.push(Arc::new(has_row));
        Ok(columns)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        Ok(self.take(emit_to)?.0.swap_remove(0))
    }

    fn size(&self) -> usize {
        self.candidates.size()
    }
}
