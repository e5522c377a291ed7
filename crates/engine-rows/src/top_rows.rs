//! Drops the rows that cannot be among the first of their window partition, before they are sorted.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch};
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::arrow::row::SortField;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryReservation};
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::aggregates::group_values::{GroupValues, new_group_values};
use datafusion::physical_plan::aggregates::order::GroupClustering;

use crate::candidates::{Candidates, RowLimit, batch_bytes};
use crate::operator::BatchOperator;

/// While memory allows, the buffer grows by this factor between two prunings.
const GROWTH: usize = 4;

/// The rows that a query wants of each partition. Neither list of keys is empty.
#[derive(Clone, Debug)]
pub struct Ranking {
    /// The keys of a partition.
    pub partition_by: Vec<Arc<dyn PhysicalExpr>>,
    /// The order within a partition.
    pub order_by: Vec<PhysicalSortExpr>,
    /// How many rows are wanted in that order.
    pub limit: RowLimit,
}

/// Outputs all wanted rows, in the order of its input, and possibly others. It never spills or fails for lack of
/// memory: it then outputs what it has, and starts anew.
pub struct TopRows {
    ranking: Ranking,
    schema: SchemaRef,
    batch_rows: usize,
    reservation: MemoryReservation,
    max_bytes: usize,
    buffer: Option<Buffer>,
    output: VecDeque<RecordBatch>,
    /// Set once a full buffer has dropped too few rows to pay. All further rows then pass.
    is_bypassed: bool,
}

struct Buffer {
    partitions: Box<dyn GroupValues>,
    candidates: Candidates,
    input_rows: usize,
}

impl Buffer {
    fn size(&self) -> usize {
        self.partitions.size() + self.candidates.size()
    }
}

impl TopRows {
    /// Creates the operator for one thread of a query.
    pub fn new(ranking: Ranking, schema: SchemaRef, context: &TaskContext) -> TopRows {
        let pool = context.memory_pool();
        let config = context.session_config();
        // If the query may not spill, the pool sets no memory aside for the other operators.
        let max_bytes = match pool.memory_limit() {
            MemoryLimit::Finite(bytes) => bytes / 2 / config.target_partitions(),
            MemoryLimit::Infinite | MemoryLimit::Unknown => usize::MAX,
        };
        TopRows {
            ranking,
            schema,
            batch_rows: config.batch_size(),
            reservation: MemoryConsumer::new("TopRows").with_can_spill(true).register(pool),
            max_bytes,
            buffer: None,
            output: VecDeque::new(),
            is_bypassed: false,
        }
    }

    fn new_buffer(&self) -> Result<Buffer> {
        let mut fields = Vec::new();
        let mut order = Vec::new();
        for key in &self.ranking.partition_by {
            fields.push(Field::new("", key.data_type(&self.schema)?, true));
        }
        for key in &self.ranking.order_by {
            order.push(SortField::new_with_options(key.expr.data_type(&self.schema)?, key.options));
        }
        Ok(Buffer {
            partitions: new_group_values(Arc::new(Schema::new(fields)), &GroupClustering::None)?,
            candidates: Candidates::new(
                Arc::clone(&self.schema),
                order,
                self.ranking.limit,
                self.batch_rows,
            )?,
            input_rows: 0,
        })
    }

    fn reserve(&self, bytes: usize) -> bool {
        bytes <= self.max_bytes && self.reservation.try_resize(bytes).is_ok()
    }

    fn output_buffer(&mut self, buffer: Buffer) -> Result<()> {
        drop(buffer.partitions);
        self.output = buffer.candidates.into_batches()?;
        self.reservation.resize(self.output.iter().map(batch_bytes).sum::<Result<usize>>()?);
        Ok(())
    }
}

impl BatchOperator for TopRows {
    fn push(&mut self, batch: &RecordBatch) -> Result<Option<RecordBatch>> {
        if self.is_bypassed {
            return Ok(Some(batch.clone()));
        }
        let mut buffer = self.buffer.take().map_or_else(|| self.new_buffer(), Ok)?;
        let mut groups = Vec::new();
        buffer.partitions.intern(&evaluate(&self.ranking.partition_by, batch)?, &mut groups)?;
        let keys = evaluate(self.ranking.order_by.iter().map(|key| &key.expr), batch)?;
        buffer.candidates.push(batch.clone(), &keys, &groups, buffer.partitions.len())?;
        buffer.input_rows += batch.num_rows();
        buffer.candidates.prune_after_growth(GROWTH)?;
        if !self.reserve(buffer.size()) {
            buffer.candidates.prune()?;
            // Without memory to grow into, each further batch would cause a pruning.
            if !self.reserve(buffer.size() / 2 * 3) {
                self.is_bypassed = buffer.candidates.len() > buffer.input_rows / 5 * 4;
                self.output_buffer(buffer)?;
                return Ok(None);
            }
        }
        self.buffer = Some(buffer);
        Ok(None)
    }

    fn pop(&mut self) -> Option<RecordBatch> {
        let batch = self.output.pop_front()?;
        self.reservation.shrink(batch_bytes(&batch).unwrap_or(0).min(self.reservation.size()));
        Some(batch)
    }

    fn flush(&mut self) -> Result<Option<RecordBatch>> {
        if let Some(buffer) = self.buffer.take() {
            self.output_buffer(buffer)?;
        }
        Ok(self.pop())
    }
}

impl fmt::Debug for TopRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TopRows").field("ranking", &self.ranking).finish_non_exhaustive()
    }
}

fn evaluate<'a>(
    keys: impl IntoIterator<Item = &'a Arc<dyn PhysicalExpr>>,
    batch: &RecordBatch,
) -> Result<Vec<ArrayRef>> {
    keys.into_iter().map(|key| key.evaluate(batch)?.into_array(batch.num_rows())).collect()
}
