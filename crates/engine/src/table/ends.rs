//! The newest or the oldest rows of a table. Its files and their rows are in the order of `_record`, so a query for them reads
//! only the pages at one end, however large the table is.

use std::sync::Arc;

use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan, Sort, col, lit};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use query_wire::File;

use crate::table::DaemonTable;

/// The name and the field id of the column that numbers the rows of a stream. No two rows have one number.
pub(super) const RECORD: (&str, u32) = ("_record", 1);

/// So many rows at one end of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct End {
    rows: u64,
    is_newest: bool,
}

impl End {
    /// Keeps the files with these rows. Returns a condition that they fulfil, and few others in these files.
    pub(super) fn narrow(self, files: &mut Vec<File>) -> Option<Expr> {
        if self.is_newest {
            files.reverse();
        }
        let mut rows = 0;
        let last = files.iter().position(|file| {
            rows += file.rows;
            rows >= self.rows
        });
        let condition = last.and_then(|last| {
            files.truncate(last + 1);
            let bounds = files.last()?.bounds.iter().find(|bounds| bounds.column == RECORD.1)?;
            // So many numbers hold no more than so many rows, also if an erasure has left holes.
            let spare = i64::try_from(rows - self.rows).ok()?;
            Some(if self.is_newest {
                col(RECORD.0).gt_eq(lit(bounds.least.checked_add(spare)?))
            } else {
                col(RECORD.0).lt_eq(lit(bounds.greatest.checked_sub(spare)?))
            })
        });
        if self.is_newest {
            files.reverse();
        }
        condition
    }
}

/// Finds `ORDER BY _record LIMIT n` over all rows of a table, and tells the table.
#[derive(Debug)]
pub(crate) struct EndsOnly;

impl OptimizerRule for EndsOnly {
    fn name(&self) -> &'static str {
        "ends_only"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let Some(table) = narrowed_table(&plan) else { return Ok(Transformed::no(plan)) };
        let source = provider_as_source(Arc::new(table));
        plan.transform_down(|step| match step {
            LogicalPlan::TableScan(mut scan) => {
                scan.source = Arc::clone(&source);
                Ok(Transformed::yes(LogicalPlan::TableScan(scan)))
            }
            other => Ok(Transformed::no(other)),
        })
    }
}

fn narrowed_table(plan: &LogicalPlan) -> Option<DaemonTable> {
    let LogicalPlan::Sort(Sort { expr, input, fetch }) = plan else { return None };
    let end = End { rows: u64::try_from((*fetch)?).ok()?, is_newest: !expr.first()?.asc };
    let table = numbered_by(expr.first()?.expr.try_as_col()?, input)?;
    table.end.is_none().then(|| DaemonTable { end: Some(end), ..table })
}

/// Returns the table of a plan that has each of its rows once, if the column is its `_record`.
fn numbered_by(column: &Column, plan: &LogicalPlan) -> Option<DaemonTable> {
    let place = plan.schema().maybe_index_of_column(column)?;
    match plan {
        LogicalPlan::Projection(step) => {
            numbered_by(step.expr.get(place)?.clone().unalias().try_as_col()?, &step.input)
        }
        LogicalPlan::SubqueryAlias(step) => {
            numbered_by(step.input.schema().columns().get(place)?, &step.input)
        }
        LogicalPlan::TableScan(scan)
            if scan.filters.is_empty() && scan.fetch.is_none() && scan.skip.is_none() =>
        {
            let table = source_as_provider(&scan.source).ok()?.downcast_ref::<DaemonTable>()?.clone();
            let id = *table.ids.get(table.schema.index_of(&column.name).ok()?)?;
            ((column.name.as_str(), id) == RECORD).then_some(table)
        }
        _ => None,
    }
}
