//! The types and limits of leases. [`Hold::lease`](crate::Hold::lease) takes one.
//!
//! A pin keeps a chunk's files on disk, but only within one process. A *lease* is a named pin with a lifetime, kept
//! on disk, so that it survives a restart and every process respects it. A lease lasts until it is released, is
//! revoked or expires, even if its owner has exited.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::data_chunk::ChunkId;
use crate::text::quoted;

/// The maximum number of concurrent leases: enough for several per query engine.
pub const LEASES_MAX: usize = 1_024;

/// The maximum number of chunks in one lease. At this limit, the lease file takes 5 MiB.
pub const LEASE_CHUNKS_MAX: usize = 65_536;

/// The maximum number of chunks across all leases. A chunk in two leases counts twice. An
/// [`Assignment`](crate::Assignment) has the same limit.
pub const LEASED_CHUNKS_MAX: usize = 4 << 20;

/// The allowed range of lease lifetimes. The upper limit ensures that a lease expires unless it is renewed.
pub const LIFETIMES: std::ops::RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_hours(24 * 30);

/// The maximum length of a lease name, in bytes.
pub const LEASE_NAME_BYTES_MAX: usize = 64;

/// The maximum length of a lease's owner description, in bytes.
pub const LEASE_OWNER_BYTES_MAX: usize = 256;

/// A lease as of the moment it was taken, renewed or listed. Pass it to renew or release the lease.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Lease {
    /// The lease's name, unique within this data manager.
    pub name: String,
    /// A human-readable description of the owner.
    pub owner: String,
    /// When the lease was acquired. Distinguishes it from earlier leases with the same name.
    pub taken: SystemTime,
    /// When the lease expires, unless renewed.
    pub expires: SystemTime,
    /// The chunks that the lease pins, sorted.
    pub chunks: Arc<[ChunkId]>,
}

/// A lease, with its age and the deleted chunks that it retains.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaseStatus {
    /// The lease.
    pub lease: Lease,
    /// Time since the lease was acquired, by the wall clock.
    pub age: Duration,
    /// Time until the lease expires.
    pub ends_in: Duration,
    /// The number of deleted chunks whose files this lease retains, possibly along with other leases.
    pub held_back_chunks: u64,
    /// The total size of the deleted chunks that this lease retains, in bytes.
    pub held_back_bytes: u64,
    /// Why the lease file is unreadable, if it is. The pinned chunks are then unknown, so no chunk is removed from that
    /// data directory, and the lease does not expire.
    pub damage: Option<String>,
}

/// The persistent part of a lease. Timestamps are Unix time in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct LeaseRecord {
    pub(crate) name: Arc<str>,
    pub(crate) owner: String,
    pub(crate) taken_ms: u64,
    pub(crate) expires_ms: u64,
    /// The lifetime that was set when the lease was taken or last renewed.
    pub(crate) lifetime_ms: u64,
    /// Sorted, without duplicates.
    pub(crate) chunks: Arc<[ChunkId]>,
}

impl LeaseRecord {
    /// Returns the public form of the lease.
    pub(crate) fn lease(&self) -> Lease {
        Lease {
            name: self.name.to_string(),
            owner: self.owner.clone(),
            taken: time_of(self.taken_ms),
            expires: time_of(self.expires_ms),
            chunks: Arc::clone(&self.chunks),
        }
    }

    /// Returns the remaining lifetime at the Unix time `wall_ms`, for use after a restart. It is capped at the full
    /// lifetime, because a wall clock that was set back, or not set yet, would otherwise keep the lease for years.
    pub(crate) fn left(&self, wall_ms: u64) -> Duration {
        Duration::from_millis(self.expires_ms.saturating_sub(wall_ms).min(self.lifetime_ms))
    }
}

fn time_of(ms: u64) -> SystemTime {
    UNIX_EPOCH.checked_add(Duration::from_millis(ms)).unwrap_or(UNIX_EPOCH)
}

/// Checks the name of a lease, which is also its file name.
pub(crate) fn check_name(name: &str) -> Result<(), String> {
    let is_plain =
        |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || matches!(byte, b'.' | b'_' | b'-');
    let is_valid = (1..=LEASE_NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(is_plain)
        && name.starts_with(|first: char| first.is_ascii_alphanumeric());
    if is_valid {
        return Ok(());
    }
    Err(format!(
        "lease name {} must be 1 to {LEASE_NAME_BYTES_MAX} characters of a-z 0-9 . _ - and start with a \
         letter or digit",
        quoted(name)
    ))
}

pub(crate) fn check_owner(owner: &str) -> Result<(), String> {
    if owner.len() <= LEASE_OWNER_BYTES_MAX && !owner.chars().any(char::is_control) {
        return Ok(());
    }
    Err(format!(
        "the owner {} of a lease has more than {LEASE_OWNER_BYTES_MAX} bytes or a control character",
        quoted(owner)
    ))
}

pub(crate) fn check_lifetime(lifetime: Duration) -> Result<(), String> {
    if LIFETIMES.contains(&lifetime) {
        return Ok(());
    }
    Err(format!(
        "a lease must last from {} s to {} days, not {:.3} s",
        LIFETIMES.start().as_secs(),
        LIFETIMES.end().as_secs() / 86_400,
        lifetime.as_secs_f64()
    ))
}
