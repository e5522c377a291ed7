//! Metrics of the memory budget: the size, usage and waiters (backpressure) of each pool.

use std::fmt;

use budget::{Budget, MemoryPool};

use crate::server::http::monitor::metrics::{BYTES, MetricsWriter, gauge};

pub(crate) fn write(
    budget: &Budget,
    read_requests: Option<&MemoryPool>,
    writer: &mut MetricsWriter<'_>,
) -> fmt::Result {
    writer.write(&[(
        "memory_budget",
        "The memory that the daemon may take, as `--memory` says",
        BYTES,
        &gauge(budget.bytes),
    )])?;
    let pools = || budget.pools().into_iter().chain(read_requests.map(|pool| ("reads", pool)));
    let per_pool =
        |value: fn(&MemoryPool) -> usize| pools().map(move |(name, pool)| (name, value(pool) as u64));
    writer.gauges(
        "memory_room",
        "The part of the budget for one use",
        BYTES,
        "use",
        per_pool(MemoryPool::capacity_bytes),
    )?;
    writer.gauges(
        "memory_reserved",
        "What is reserved of that part",
        BYTES,
        "use",
        per_pool(MemoryPool::reserved_bytes),
    )?;
    writer.gauges(
        "memory_waiting",
        "Requests and jobs that wait for memory",
        None,
        "use",
        per_pool(MemoryPool::waiters),
    )
}
