//! Evaluates the window functions that depend only on a row's position: `row_number`, `rank`, `dense_rank`, `lag` and
//! `lead`. It takes a batch at a time. `DataFusion` keeps a state for each partition and makes a scalar for each row.

use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch, UInt64Array};
use datafusion::arrow::compute::{SortColumn, concat_batches, interleave};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::ScalarValue;
use datafusion::common::utils::evaluate_partition_ranges;
use datafusion::error::Result;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::WindowExpr;
use datafusion::physical_plan::windows::{StandardWindowExpr, WindowUDFExpr};

use crate::operator::BatchOperator;
use crate::windows::partition_keys;

/// The largest offset of `lag` and `lead`. That many rows are copied again with each batch.
const OFFSET_MAX: usize = 256;

/// A function that numbers the rows of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RankKind {
    /// `row_number`
    RowNumber,
    /// `rank`
    Rank,
    /// `dense_rank`
    DenseRank,
}

impl RankKind {
    /// Returns `None` for any other window function.
    pub fn of(function: &dyn WindowExpr) -> Option<RankKind> {
        match call_of(function)?.fun().name() {
            "row_number" => Some(RankKind::RowNumber),
            "rank" => Some(RankKind::Rank),
            "dense_rank" => Some(RankKind::DenseRank),
            _ => None,
        }
    }
}

fn call_of(function: &dyn WindowExpr) -> Option<&WindowUDFExpr> {
    function.as_any().downcast_ref::<StandardWindowExpr>()?.get_standard_func_expr().as_any().downcast_ref()
}

#[derive(Clone, Debug)]
enum Function {
    /// `row`, `rank` and `dense_rank` are those of the last row that was output.
    Rank { kind: RankKind, row: u64, rank: u64, dense_rank: u64 },
    /// The value of the row at `offset`, which is negative for an earlier row. `default` has one row.
    Shift { value: Arc<dyn PhysicalExpr>, offset: isize, default: ArrayRef },
}

impl Function {
    fn of(function: &dyn WindowExpr) -> Option<Function> {
        if let Some(kind) = RankKind::of(function) {
            return Some(Function::Rank { kind, row: 0, rank: 0, dense_rank: 0 });
        }
        let call = call_of(function).filter(|call| matches!(call.fun().name(), "lag" | "lead"))?;
        let literal = |index: usize, missing: ScalarValue| match call.args().get(index) {
            Some(argument) => argument.downcast_ref::<Literal>().map(|literal| literal.value().clone()),
            None => Some(missing),
        };
        let ScalarValue::Int64(Some(distance)) = literal(1, 1_i64.into())? else { return None };
        let distance = isize::try_from(distance).ok().filter(|rows| rows.unsigned_abs() <= OFFSET_MAX)?;
        let offset = if (call.fun().name() == "lead") == call.is_reversed() { -distance } else { distance };
        let field = function.field().ok()?;
        let default = match literal(2, ScalarValue::Null)? {
            ScalarValue::Null => ScalarValue::try_from(field.data_type()),
            default => default.cast_to(field.data_type()),
        };
        let default = default.and_then(|default| default.to_array()).ok()?;
        let value = function.expressions().into_iter().next()?;
        (!call.ignore_nulls() && !is_volatile(&value)).then_some(Function::Shift { value, offset, default })
    }

    fn offset(&self) -> isize {
        if let Function::Shift { offset, .. } = self { *offset } else { 0 }
    }
}

/// Adds a column for each function. Its input must be sorted by the window's keys.
#[derive(Clone, Debug)]
pub struct PositionWindow {
    /// One of the functions, for the keys that they share.
    window: Arc<dyn WindowExpr>,
    functions: Vec<Function>,
    input_schema: SchemaRef,
    output_schema: SchemaRef,
    /// How many rows before and after a row its results depend on. The previous row shows whether a partition begins.
    rows_behind: usize,
    rows_ahead: usize,
    /// The last rows of the input. The first `finished` of them have been output.
    tail: Option<RecordBatch>,
    finished: usize,
}

impl PositionWindow {
    /// Returns `None` unless all functions are supported and have the same keys. `output_schema` has the input's columns,
    /// and then one for each function.
    pub fn new(
        calls: &[Arc<dyn WindowExpr>],
        input_schema: SchemaRef,
        output_schema: SchemaRef,
    ) -> Option<PositionWindow> {
        let window = Arc::clone(calls.first()?);
        let functions: Vec<_> =
            calls.iter().map(|call| Function::of(call.as_ref())).collect::<Option<_>>()?;
        let offsets = || functions.iter().map(Function::offset);
        let rows_behind = offsets().fold(-1, isize::min).unsigned_abs();
        let rows_ahead = offsets().fold(0, isize::max).unsigned_abs();
        have_same_stable_keys(calls).then_some(PositionWindow {
            window,
            functions,
            input_schema,
            output_schema,
            rows_behind,
            rows_ahead,
            tail: None,
            finished: 0,
        })
    }

    /// Returns the rows of `batch` from `finished` to `end` with their results, and keeps the new tail.
    fn advance(&mut self, batch: &RecordBatch, end: usize) -> Result<Option<RecordBatch>> {
        let rows = self.finished..end.max(self.finished);
        let tail_start = rows.end.saturating_sub(self.rows_behind);
        self.tail = Some(batch.slice(tail_start, batch.num_rows() - tail_start));
        self.finished = rows.end - tail_start;
        if rows.is_empty() {
            return Ok(None);
        }

        let keys = partition_keys(self.window.as_ref(), batch)?;
        let partitions = evaluate_partition_ranges(batch.num_rows(), &keys)?;
        // Each row to output, with its partition.
        let positions = || {
            partitions.iter().flat_map(|partition| {
                (partition.start.max(rows.start)..partition.end.min(rows.end))
                    .map(move |row| (row, partition))
            })
        };

        let mut columns = batch.slice(rows.start, rows.len()).columns().to_vec();
        for function in &mut self.functions {
            columns.push(match function {
                Function::Shift { value, offset, default } => {
                    let source = |(row, partition): (usize, &Range<usize>)| {
                        let source =
                            row.checked_add_signed(*offset).filter(|source| partition.contains(source));
                        source.map_or((1, 0), |source| (0, source))
                    };
                    let values = value.evaluate(batch)?.into_array(batch.num_rows())?;
                    let sources: Vec<_> = positions().map(source).collect();
                    interleave(&[values.as_ref(), default.as_ref()], &sources)?
                }
                Function::Rank { kind, row, rank, dense_rank } => {
                    let is_tied = match kind {
                        RankKind::RowNumber => Vec::new(),
                        _ => ties(&self.window.order_by_columns(batch)?, batch.num_rows())?,
                    };
                    let number = |(index, partition): (usize, &Range<usize>)| {
                        if index == partition.start {
                            *row = 0;
                            *dense_rank = 0;
                        }
                        *row += 1;
                        if *row == 1 || is_tied.get(index) != Some(&true) {
                            *rank = *row;
                            *dense_rank += 1;
                        }
                        if *kind == RankKind::DenseRank { *dense_rank } else { *rank }
                    };
                    Arc::new(UInt64Array::from(positions().map(number).collect::<Vec<_>>()))
                }
            });
        }

        Ok(Some(RecordBatch::try_new(Arc::clone(&self.output_schema), columns)?))
    }
}

impl BatchOperator for PositionWindow {
    fn push(&mut self, batch: &RecordBatch) -> Result<Option<RecordBatch>> {
        let batch = concat_batches(&self.input_schema, self.tail.iter().chain([batch]))?;
        self.advance(&batch, batch.num_rows().saturating_sub(self.rows_ahead))
    }

    fn flush(&mut self) -> Result<Option<RecordBatch>> {
        self.tail.take().map_or(Ok(None), |tail| self.advance(&tail, tail.num_rows()))
    }
}

/// Returns whether the functions have the same `PARTITION BY` and `ORDER BY`, and these may be evaluated twice.
pub fn have_same_stable_keys(functions: &[Arc<dyn WindowExpr>]) -> bool {
    functions.first().is_some_and(|first| {
        let partition_by = first.partition_by();
        let order_by = first.order_by();
        functions.iter().all(|other| other.partition_by() == partition_by && other.order_by() == order_by)
            && !partition_by.iter().chain(order_by.iter().map(|key| &key.expr)).any(is_volatile)
    })
}

/// Returns for each row whether its keys equal those of the previous row.
fn ties(keys: &[SortColumn], rows: usize) -> Result<Vec<bool>> {
    let peers = evaluate_partition_ranges(rows, keys)?;
    Ok(peers.iter().flat_map(|peers| peers.clone().map(|row| row > peers.start)).collect())
}
