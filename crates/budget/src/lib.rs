//! The memory budget of a process, and the source of its backpressure.
//!
//! Each kind of work has its own memory pool ([`MemoryPool`]), so that none can starve another. Work takes a reservation
//! ([`Reservation`]) from its pool before it allocates, and waits while the pool is exhausted.

mod pool;
mod sub_pool;

pub use pool::{MemoryPool, PoolExhaustedError, Reservation};

const MIB: u64 = 1 << 20;

/// Estimated memory of a connection outside any reservation: its HTTP and TLS buffers, and the first bytes of a body.
const CONNECTION_BYTES: u64 = 64 << 10;

/// The memory pools of a process. Cloning is cheap.
///
/// The pools add up to about two thirds of the budget. The rest is left for connections, stream state, and freed memory that
/// the allocator has not yet returned to the OS.
#[derive(Clone, Debug)]
pub struct Budget {
    /// The total memory budget of the process.
    pub bytes: u64,
    /// Pool for request bodies, held until their records are written.
    pub bodies: MemoryPool,
    /// Pool for responses, held until the client has read them.
    pub responses: MemoryPool,
    /// Pool for writing Parquet files: parts with unsealed records, chunks, and compaction output.
    pub tables: MemoryPool,
    /// Pool for idempotency keys.
    pub keys: MemoryPool,
    /// Pool for the state of Kafka producers and consumer group members.
    pub clients: MemoryPool,
    /// Pool for the prepared statements and half-read results of `PostgreSQL` clients.
    pub statements: MemoryPool,
    /// Memory limit for the finished Parquet parts of unsealed records. Parts beyond the limit spill to disk.
    pub unsealed_bytes: u64,
    /// Memory limit for the cache of partial aggregates.
    pub aggregates_bytes: u64,
    /// Connection limit of each port.
    pub connections: usize,
}

impl Budget {
    /// The smallest budget that can still seal a record of the maximum size.
    pub const BYTES_MIN: u64 = 256 * MIB;

    /// Divides `bytes` among the pools. All pools but `tables` are capped, because only Parquet writing benefits from a
    /// very large budget.
    pub fn new(bytes: u64) -> Budget {
        let fraction = |sixty_fourths: u64, cap: u64| (bytes / 64 * sixty_fourths).min(cap);
        Budget {
            bytes,
            bodies: MemoryPool::new(fraction(10, 160 * MIB), 128 << 10),
            responses: MemoryPool::new(fraction(6, 320 * MIB), 128 << 10),
            tables: MemoryPool::new(fraction(22, u64::MAX), 4 << 20),
            keys: MemoryPool::undivided(fraction(2, 70_000_000)),
            clients: MemoryPool::undivided(fraction(1, 256 * MIB)),
            statements: MemoryPool::undivided(fraction(2, 128 * MIB)),
            unsealed_bytes: fraction(1, 64 * MIB),
            aggregates_bytes: fraction(1, 512 * MIB),
            connections: usize::try_from(fraction(4, 4096 * CONNECTION_BYTES) / CONNECTION_BYTES)
                .unwrap_or(1),
        }
    }

    /// Returns the pools with their metric labels.
    pub fn pools(&self) -> [(&'static str, &MemoryPool); 6] {
        [
            ("bodies", &self.bodies),
            ("answers", &self.responses),
            ("tables", &self.tables),
            ("keys", &self.keys),
            ("clients", &self.clients),
            ("statements", &self.statements),
        ]
    }
}

/// The default budget is effectively unlimited (1 TiB), so every capped pool has its maximum size.
impl Default for Budget {
    fn default() -> Budget {
        Budget::new(1 << 40)
    }
}
