//! Fills a table of groups for each partition, and merges them. A table that gets no more memory is flushed to a channel.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::internal_datafusion_err;
use datafusion::common::runtime::JoinSet;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use engine_rows::{Aggregation, GroupTable, VectorBatch, decode_batches, encode_batches};
use futures_util::TryStreamExt;
use query_wire::AGGREGATES_BYTES_MAX;
use tokio::sync::mpsc;
use tokio::task::coop::consume_budget;

use crate::aggregate::input::{Input, Pipeline};
use crate::scan::{OpenUnit, Vectors};

/// If a unit has more groups, merging those of all units would cost too much. The rest of the scan is then not cached.
const CACHED_GROUPS_MAX: usize = 8192;

/// The memory of a table is checked after merging so many groups into it.
const MERGED_GROUPS: usize = 64 << 10;

/// What the tables of one aggregate share.
pub(super) struct Tables {
    pub(super) aggregation: Aggregation,
    /// The keys and the states of the functions.
    pub(super) state_schema: SchemaRef,
    pub(super) context: Arc<TaskContext>,
    pub(super) flushed: mpsc::Sender<RecordBatch>,
    pub(super) has_flushed: AtomicBool,
}

pub(super) struct Table {
    pub(super) groups: GroupTable,
    pub(super) memory: MemoryReservation,
}

impl Tables {
    /// Returns the table of all rows, or `None` if all groups were flushed.
    pub(super) async fn aggregate(self: Arc<Tables>, inputs: Vec<Input>) -> Result<Option<Table>> {
        let mut tasks = JoinSet::new();
        for input in inputs {
            tasks.spawn(Arc::clone(&self).fill(input));
        }

        let mut finished = None;
        while let Some(joined) = tasks.join_next().await {
            let table = joined.map_err(|error| DataFusionError::ExecutionJoin(Box::new(error)))??;
            match finished.take() {
                Some(other) => drop(tasks.spawn(Arc::clone(&self).merge(table, other))),
                None => finished = Some(table),
            }
        }

        let mut table = finished.map_or_else(|| self.new_table(), Ok)?;
        if self.has_flushed.load(Ordering::Relaxed) {
            self.flush(&mut table).await?;
            return Ok(None);
        }
        Ok(Some(table))
    }

    fn new_table(&self) -> Result<Table> {
        let consumer = MemoryConsumer::new("GroupExec").with_can_spill(self.aggregation.has_keys());
        Ok(Table {
            groups: GroupTable::new(&self.aggregation)?,
            memory: consumer.register(self.context.memory_pool()),
        })
    }

    async fn fill(self: Arc<Tables>, input: Input) -> Result<Table> {
        let mut table = self.new_table()?;
        match input {
            Input::Batches(mut batches) => {
                while let Some(batch) = batches.try_next().await? {
                    table.groups.push(&batch.into())?;
                    self.reserve(&mut table).await?;
                }
            }
            Input::Units(mut units, mut pipeline) => {
                let mut has_few_groups = true;
                while let Some(mut unit) = units.try_next().await? {
                    if let Some(cached) = unit.take_aggregates() {
                        for states in decode_batches(&cached, &self.state_schema)? {
                            table.groups.merge(&states.into())?;
                        }
                    } else if has_few_groups && unit.key.is_some() {
                        has_few_groups = self.push_and_cache(unit, &mut pipeline, &mut table).await?;
                    } else {
                        self.push_all(unit.into_batches(), &mut pipeline, &mut table).await?;
                    }
                    self.reserve(&mut table).await?;
                }
            }
        }
        Ok(table)
    }

    async fn push_all(&self, mut batches: Vectors, pipeline: &mut Pipeline, table: &mut Table) -> Result<()> {
        while let Some(batch) = batches.try_next().await? {
            table.groups.push(&pipeline.apply(batch)?)?;
            self.reserve(table).await?;
        }
        Ok(())
    }

    /// Aggregates a unit by itself, and sends its groups to the server. Returns false if it has too many for that.
    async fn push_and_cache(
        &self,
        mut unit: OpenUnit,
        pipeline: &mut Pipeline,
        table: &mut Table,
    ) -> Result<bool> {
        let key = unit.key.take();
        let mut batches = unit.into_batches();
        let mut own = GroupTable::new(&self.aggregation)?;
        while let Some(batch) = batches.try_next().await? {
            own.push(&pipeline.apply(batch)?)?;
            if own.groups() > CACHED_GROUPS_MAX || own.bytes() > 16 * AGGREGATES_BYTES_MAX {
                table.groups.merge(&own.into_states()?)?;
                return self.push_all(batches, pipeline, table).await.map(|()| false);
            }
            consume_budget().await;
        }

        let states = own.into_states()?;
        let flat = (states.rows > 0).then(|| states.flatten(&self.state_schema)).transpose()?;
        if let Some(key) = key
            && let Some(encoded) = encode_batches(flat.as_slice(), &self.state_schema, AGGREGATES_BYTES_MAX)
        {
            pipeline.link.send_aggregates(key, &encoded)?;
        }
        table.groups.merge(&states).map(|()| true)
    }

    async fn merge(self: Arc<Tables>, one: Table, other: Table) -> Result<Table> {
        let (mut larger, mut smaller) =
            if one.groups.groups() < other.groups.groups() { (other, one) } else { (one, other) };
        if self.has_flushed.load(Ordering::Relaxed) {
            self.flush(&mut larger).await?;
            self.flush(&mut smaller).await?;
            return Ok(smaller);
        }

        let states = smaller.groups.into_states()?;
        for part in states.into_slices(MERGED_GROUPS) {
            larger.groups.merge(&part)?;
            self.reserve(&mut larger).await?;
        }
        Ok(larger)
    }

    async fn reserve(&self, table: &mut Table) -> Result<()> {
        consume_budget().await;
        match table.memory.try_resize(table.groups.bytes()) {
            Err(_) if self.aggregation.has_keys() && table.groups.groups() > 0 => self.flush(table).await,
            Err(_) if self.aggregation.has_keys() => Ok(()),
            outcome => outcome,
        }
    }

    async fn flush(&self, table: &mut Table) -> Result<()> {
        self.has_flushed.store(true, Ordering::Relaxed);
        let states: VectorBatch =
            std::mem::replace(&mut table.groups, GroupTable::new(&self.aggregation)?).into_states()?;
        for part in states.into_slices(self.context.session_config().batch_size()) {
            let sent = self.flushed.send(part.flatten(&self.state_schema)?).await;
            sent.map_err(|_| internal_datafusion_err!("an aggregate has no reader"))?;
        }
        table.memory.free();
        Ok(())
    }
}
