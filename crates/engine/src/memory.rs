//! Divides the engine's memory limit, and decides when an operator must spill.
//!
//! The kernel enforces the limit on all allocations, but `DataFusion` reports only the state of its operators, and
//! often after allocating it. A hash table that was just below its share can double with the next batch. So operators
//! must spill long before the limit is reached.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex};

use datafusion::common::resources_err;
use datafusion::error::Result;
use datafusion::execution::memory_pool::{
    GreedyMemoryPool, MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation,
};
use engine_rows::PageCache;
use query_wire::{MemoryMode, page_cache_bytes};

use crate::ipc::locked;

/// The memory limit must allow this much for each worker thread. A thread's stack counts against the limit, and each
/// thread scans its own file.
const MEMORY_PER_THREAD: usize = 128 << 20;

/// What no operator reports, in the process and in each thread: stacks, plans, Parquet pages and the result's encoder.
const UNTRACKED_BYTES: usize = 32 << 20;
const UNTRACKED_BYTES_PER_THREAD: usize = 16 << 20;

/// An engine with less memory has none to spare for reading ahead.
const READ_AHEAD_FROM_BYTES: usize = 128 << 20;

/// With less memory, the batches that a merge of wide rows reads ahead from 16 files can exceed the limit, depending on timing.
const WIDE_MERGES_FROM_BYTES: usize = 1 << 30;

/// The cache of pages shrinks by this many times what operators hold, because they may double before they report it.
const PAGE_BYTES_PER_OPERATOR_BYTE: usize = 2;

/// The sizes that follow from the memory limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemoryBudget {
    pub(crate) mode: MemoryMode,
    pub(crate) threads: usize,
    /// The size of the cache of Parquet metadata, and also of the cache of byte ranges.
    pub(crate) cache_bytes: usize,
    /// The size of the cache of decoded pages, while no operator needs memory.
    pub(crate) page_bytes: usize,
    /// What all scans together may take for row groups that they read ahead. Footers may take half as much again.
    read_ahead_bytes: usize,
    pub(crate) batch_rows: usize,
    /// How many spill files one merge reads at a time. A merge reserves several batches for each, and without a limit
    /// it would leave no memory to the other threads.
    pub(crate) merge_fan_in: usize,
    /// The limit of all operators together.
    pool_bytes: usize,
    /// The operators that can spill do so once they hold this much together.
    spill_threshold: usize,
}

impl MemoryBudget {
    pub(crate) fn new(memory: u64, mode: MemoryMode, cores: usize) -> MemoryBudget {
        let memory = usize::try_from(memory).unwrap_or(usize::MAX);
        let is_low = mode == MemoryMode::LowMemory;
        let threads = (memory / MEMORY_PER_THREAD).clamp(1, if is_low { cores.min(2) } else { cores });
        let cache_bytes = memory / if is_low { 64 } else { 16 };
        let read_ahead_bytes = if is_low { 0 } else { memory.saturating_sub(READ_AHEAD_FROM_BYTES) / 7 };
        let untracked = 2 * cache_bytes + UNTRACKED_BYTES + threads * UNTRACKED_BYTES_PER_THREAD;
        let pool_bytes = memory / 4 * 3;
        let (spill_threshold, batch_rows) = match mode {
            MemoryMode::InMemory => (pool_bytes, 8192),
            MemoryMode::Spill => (memory.saturating_sub(untracked) / 5 * 2, (memory >> 16).clamp(1024, 8192)),
            MemoryMode::LowMemory => (memory.saturating_sub(untracked) / 4, (memory >> 19).clamp(256, 1024)),
        };
        let merge_fan_in = if threads > 2 || (is_low && memory < WIDE_MERGES_FROM_BYTES) { 8 } else { 16 };
        MemoryBudget {
            mode,
            threads,
            cache_bytes,
            page_bytes: if is_low {
                0
            } else {
                usize::try_from(page_cache_bytes(memory as u64)).unwrap_or(0)
            },
            read_ahead_bytes,
            batch_rows,
            merge_fan_in,
            pool_bytes,
            spill_threshold,
        }
    }
}

/// The memory for reading ahead. It is no part of the operators' pool, so that reading ahead never makes one spill.
#[derive(Debug)]
pub(crate) struct ReadAheadMemory {
    pub(crate) threads: usize,
    pub(crate) units: Arc<dyn MemoryPool>,
    pub(crate) footers: Arc<dyn MemoryPool>,
    operators: Arc<dyn MemoryPool>,
    bytes: usize,
}

impl ReadAheadMemory {
    pub(crate) fn new(budget: MemoryBudget, operators: Arc<dyn MemoryPool>) -> ReadAheadMemory {
        let bytes = budget.read_ahead_bytes;
        ReadAheadMemory {
            threads: budget.threads,
            units: Arc::new(GreedyMemoryPool::new(bytes)),
            footers: Arc::new(GreedyMemoryPool::new(bytes / 2)),
            operators,
            bytes,
        }
    }

    /// Returns whether the operators leave enough memory for read-ahead. Their limits assume that nothing is read
    /// ahead.
    pub(crate) fn is_spare(&self) -> bool {
        self.operators.reserved() < self.bytes
    }
}

/// A memory pool that serves operators in the order of their requests, but guarantees a minimum to each that can spill.
/// `DataFusion`'s fair pool gives equal shares to all such operators, although most of them need next to nothing.
#[derive(Debug)]
pub(crate) struct OperatorPool {
    budget: MemoryBudget,
    usage: Mutex<Usage>,
    /// It gives way to the operators, so that it never makes one spill.
    pages: Arc<PageCache>,
}

#[derive(Debug, Default)]
struct Usage {
    spillable: usize,
    unspillable: usize,
    /// The bytes of each consumer that can spill, by its id.
    by_consumer: HashMap<usize, usize>,
}

impl Usage {
    fn update(&mut self, consumer: &MemoryConsumer, change: impl Fn(usize) -> usize) {
        if consumer.can_spill() {
            self.spillable = change(self.spillable);
            let held = self.by_consumer.entry(consumer.id()).or_default();
            *held = change(*held);
        } else {
            self.unspillable = change(self.unspillable);
        }
    }
}

impl OperatorPool {
    pub(crate) fn new(budget: MemoryBudget, pages: Arc<PageCache>) -> OperatorPool {
        OperatorPool { budget, usage: Mutex::default(), pages }
    }

    fn add(&self, usage: &mut Usage, reservation: &MemoryReservation, additional: usize) {
        usage.update(reservation.consumer(), |bytes| bytes + additional);
        let needed = (usage.spillable + usage.unspillable).saturating_mul(PAGE_BYTES_PER_OPERATOR_BYTE);
        self.pages.shrink_to(self.budget.page_bytes.saturating_sub(needed));
    }

    fn must_spill(&self, usage: &Usage, reservation: &MemoryReservation, additional: usize) -> bool {
        let MemoryBudget { spill_threshold, threads, .. } = self.budget;
        let held = usage.by_consumer.get(&reservation.consumer().id()).copied().unwrap_or(0);
        // An operator splits its reservation when it starts to sort or merge. A refusal would then fail the query.
        let has_rows_to_spill = held > 0 && reservation.size() == held;
        has_rows_to_spill
            && held + additional > spill_threshold / (4 * threads)
            && usage.spillable + additional + usage.unspillable / 2 > spill_threshold
    }
}

impl MemoryPool for OperatorPool {
    fn name(&self) -> &'static str {
        "operators"
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        locked(&self.usage).by_consumer.remove(&consumer.id());
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.add(&mut locked(&self.usage), reservation, additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        locked(&self.usage).update(reservation.consumer(), |bytes| bytes.saturating_sub(shrink));
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        let mut usage = locked(&self.usage);
        let available = self.budget.pool_bytes.saturating_sub(usage.spillable + usage.unspillable);
        if additional > available || self.must_spill(&usage, reservation, additional) {
            return resources_err!("{} cannot get {additional} more bytes", reservation.consumer().name());
        }
        self.add(&mut usage, reservation, additional);
        Ok(())
    }

    fn reserved(&self) -> usize {
        let usage = locked(&self.usage);
        usage.spillable + usage.unspillable
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.budget.pool_bytes)
    }
}

impl fmt::Display for OperatorPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
