//! Metrics of the memory budget: the size, usage and waiters (backpressure) of each pool.

use std::fmt;

use budget::{Budget, MemoryPool};

use crate::http::monitor::metrics::{BYTES, MetricsWriter, gauge};

pub(crate) fn write(
    budget: &Budget,
    read_requests: Option<&MemoryPool>,
    writer: &mut MetricsWriter<'_>,
) -> fmt::Result {
    writer.write(&[(
        "memory_budget",
        "The memory budget, as set by `--memory`",
        BYTES,
        &gauge(budget.bytes),
    )])?;
    let pools = || budget.pools().into_iter().chain(read_requests.map(|pool| ("reads", pool)));
    let per_pool =
        |value: fn(&MemoryPool) -> usize| pools().map(move |(name, pool)| (name, value(pool) as u64));
    writer.gauges(
        "memory_room",
        "Size of each pool in the memory budget",
        BYTES,
        "use",
        per_pool(MemoryPool::capacity_bytes),
    )?;
    writer.gauges(
        "memory_reserved",
        "Memory reserved from each pool",
        BYTES,
        "use",
        per_pool(MemoryPool::reserved_bytes),
    )?;
    writer.gauges(
        "memory_waiting",
        "Requests and jobs waiting for memory",
        None,
        "use",
        per_pool(MemoryPool::waiters),
    )
}
