//! Limit pushdown for `ORDER BY _record LIMIT n`. Files and their rows are sorted by `_record`, so a query for the
//! newest or oldest rows reads only the pages at one end of the table, however large the table is.

use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan, Sort, col, lit};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use query_wire::DataFile;

use crate::table::ServerTable;
use crate::table::record_order::{RECORD_COLUMN, RECORD_FIELD_ID, RecordScan, with_table};

/// A limit that selects the newest or the oldest `rows` rows of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RecordLimit {
    rows: u64,
    is_newest: bool,
}

impl RecordLimit {
    /// Drops the files that contain none of the rows that `ORDER BY _record LIMIT n` returns. Returns a predicate on
    /// `_record` that matches all of those rows, and few others.
    pub(super) fn prune(self, files: &mut Vec<DataFile>) -> Option<Expr> {
        if self.is_newest {
            files.reverse();
        }
        let predicate = self.truncate(files);
        if self.is_newest {
            files.reverse();
        }
        predicate
    }

    /// Like `prune`, but `files` must be in the query's sort order: newest first if it asks for the newest rows.
    fn truncate(self, files: &mut Vec<DataFile>) -> Option<Expr> {
        let mut rows = 0;
        let last = files.iter().position(|file| {
            rows += file.rows;
            rows >= self.rows
        })?;
        files.truncate(last + 1);
        let bounds = files.last()?.bounds.iter().find(|bounds| bounds.column == RECORD_FIELD_ID)?;
        // The files that remain to be scanned have `surplus` more rows than the `LIMIT`, so the returned predicate
        // excludes that many record ids of the last file. That excludes at most `surplus` rows, even if erased records
        // have left gaps in the ids.
        let surplus = i64::try_from(rows - self.rows).ok()?;
        Some(if self.is_newest {
            col(RECORD_COLUMN).gt_eq(lit(bounds.least.checked_add(surplus)?))
        } else {
            col(RECORD_COLUMN).lt_eq(lit(bounds.greatest.checked_sub(surplus)?))
        })
    }
}

/// The optimizer rule that pushes `ORDER BY _record LIMIT n` down into an unfiltered table scan.
#[derive(Debug)]
pub(crate) struct RecordLimitPushdown;

impl OptimizerRule for RecordLimitPushdown {
    fn name(&self) -> &'static str {
        "ends_only"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let Some(table) = table_with_limit(&plan) else { return Ok(Transformed::no(plan)) };
        with_table(plan, table)
    }
}

fn table_with_limit(plan: &LogicalPlan) -> Option<ServerTable> {
    let LogicalPlan::Sort(Sort { expr, input, fetch }) = plan else { return None };
    let end = RecordLimit { rows: u64::try_from((*fetch)?).ok()?, is_newest: !expr.first()?.asc };
    let RecordScan { table, is_complete } = RecordScan::behind(&expr.first()?.expr, input)?;
    (is_complete && table.record_limit.is_none()).then(|| ServerTable { record_limit: Some(end), ..table })
}
