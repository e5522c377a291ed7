//! `GroupTable`: the groups of one thread, with the states of their functions.

use std::fmt;

use datafusion::arrow::array::{ArrayRef, new_empty_array};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::error::Result;
use datafusion::physical_plan::aggregates::AggregateExec;

use crate::groups::functions::{Call, Function, RowGroups};
use crate::groups::integer_sums::VectorSums;
use crate::groups::keys::Keys;
use crate::vectors::{Vector, VectorBatch, VectorExpr};

/// The groups of another table are merged in batches of this many, whose numbers stay in the processor's cache.
const MERGED_ROWS: usize = 8192;

/// The keys and the functions of an aggregate.
#[derive(Clone, Debug)]
pub struct Aggregation {
    keys: Vec<VectorExpr>,
    key_schema: SchemaRef,
    calls: Vec<Call>,
    input_schema: SchemaRef,
}

impl Aggregation {
    /// Takes an aggregate of rows, and not of states. It must have no grouping sets and no function with `ORDER BY`.
    pub fn new(plan: &AggregateExec) -> Result<Aggregation> {
        let schema = plan.input().schema();
        let keys = plan.group_expr().expr().iter().map(|(key, _)| VectorExpr::new(key, &schema));
        let calls = plan.aggr_expr().iter().zip(plan.filter_expr());
        Ok(Aggregation {
            keys: keys.collect::<Result<_>>()?,
            key_schema: plan.group_expr().group_schema(&schema)?,
            calls: calls
                .map(|(call, filter)| Call::new(call, filter.as_ref(), &schema))
                .collect::<Result<_>>()?,
            input_schema: schema,
        })
    }

    /// Returns whether it has a `GROUP BY`. If not, it has one group even without rows.
    pub fn has_keys(&self) -> bool {
        !self.keys.is_empty()
    }
}

/// Aggregates rows, and merges the states of other tables.
pub struct GroupTable {
    key_exprs: Vec<VectorExpr>,
    keys: Option<Keys>,
    functions: Vec<Function>,
    sums: VectorSums,
}

impl GroupTable {
    /// Returns a table without rows.
    pub fn new(aggregation: &Aggregation) -> Result<GroupTable> {
        let has_keys = aggregation.has_keys();
        let mut table = GroupTable {
            key_exprs: aggregation.keys.clone(),
            keys: has_keys.then(|| Keys::new(&aggregation.key_schema)).transpose()?,
            functions: aggregation
                .calls
                .iter()
                .map(|call| Function::new(call, has_keys))
                .collect::<Result<_>>()?,
            sums: VectorSums::default(),
        };

        // An accumulator for groups learns of the only group from its first batch.
        if !has_keys && table.functions.iter().any(Function::is_grouped) {
            let columns = aggregation
                .input_schema
                .fields()
                .iter()
                .map(|it| Vector::Flat(new_empty_array(it.data_type())));
            table.push(&VectorBatch { columns: columns.collect(), rows: 0, related_rows: 0 })?;
        }
        Ok(table)
    }

    /// Returns the number of groups.
    pub fn groups(&self) -> usize {
        self.keys.as_ref().map_or(1, Keys::len)
    }

    /// Returns the memory of the keys and the states.
    pub fn bytes(&self) -> usize {
        self.keys.as_ref().map_or(0, Keys::bytes) + self.functions.iter().map(Function::bytes).sum::<usize>()
    }

    /// Aggregates rows.
    pub fn push(&mut self, batch: &VectorBatch) -> Result<()> {
        let keys = batch.project(&mut self.key_exprs)?;
        let of_rows = self.intern(&keys)?;
        let groups = RowGroups { of_rows: &of_rows, count: self.groups() };
        self.functions.iter_mut().try_for_each(|function| function.update(batch, groups, &mut self.sums))
    }

    /// Merges groups, whose columns are their keys and then the states of their functions.
    pub fn merge(&mut self, states: &VectorBatch) -> Result<()> {
        for start in (0..states.rows).step_by(MERGED_ROWS) {
            let rows = MERGED_ROWS.min(states.rows - start);
            let mut columns = states.columns.iter().map(|column| column.slice(start, rows));
            let keys = columns.by_ref().take(self.key_exprs.len()).collect();
            let of_rows = self.intern(&VectorBatch { columns: keys, rows, related_rows: states.rows })?;

            let groups = RowGroups { of_rows: &of_rows, count: self.groups() };
            for function in &mut self.functions {
                let states = columns.by_ref().take(function.call.states).map(|state| state.flatten());
                function.merge(&states.collect::<Result<Vec<_>>>()?, groups)?;
            }
        }
        Ok(())
    }

    /// Returns the group of each row, unless no function needs that.
    fn intern(&mut self, keys: &VectorBatch) -> Result<Vec<usize>> {
        let needs_groups = self.functions.iter().any(Function::is_grouped);
        match &mut self.keys {
            Some(table) if keys.rows > 0 => {
                let numbers = table.intern(&keys.columns, keys.related_rows)?;
                Ok(if needs_groups {
                    numbers.into_iter().map(|number| number as usize).collect()
                } else {
                    Vec::new()
                })
            }
            _ => Ok(vec![0; if needs_groups { keys.rows } else { 0 }]),
        }
    }

    /// Returns the keys and the states of all groups.
    pub fn into_states(self) -> Result<VectorBatch> {
        self.finish(Function::into_states)
    }

    /// Returns the keys and the results of all groups.
    pub fn into_results(self) -> Result<VectorBatch> {
        self.finish(|function| Ok(vec![function.into_results()?]))
    }

    fn finish(self, columns_of: fn(Function) -> Result<Vec<ArrayRef>>) -> Result<VectorBatch> {
        let rows = self.groups();
        let mut columns = Vec::new();
        if rows > 0 {
            columns = self.keys.map(Keys::finish).transpose()?.unwrap_or_default();
            for function in self.functions {
                columns.extend(columns_of(function)?.into_iter().map(Vector::Flat));
            }
        }
        Ok(VectorBatch { columns, rows, related_rows: rows })
    }
}

impl fmt::Debug for GroupTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupTable").field("groups", &self.groups()).finish_non_exhaustive()
    }
}
