//! One budget for the memory of a process. Each use has a [`Room`] of its own, so that none starves another. Work takes a
//! [`Share`] of its room before it allocates, and waits if there is none.

mod part;
mod room;

pub use room::{Busy, Room, Share};

const MIB: u64 = 1 << 20;

/// What a connection may take besides its shares: its buffers, those of TLS, and the first bytes of a body.
const CONNECTION_BYTES: u64 = 64 << 10;

/// The rooms of a process. Together they have two thirds of its memory. The rest is for connections, the state of
/// streams, and what the allocator has not given back yet. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Budget {
    /// The memory of the process.
    pub bytes: u64,
    /// For the bodies of requests, until their records are written.
    pub bodies: Room,
    /// For answers, until their clients have taken them.
    pub answers: Room,
    /// For making the files of tables: unsealed parts, chunks and merges.
    pub tables: Room,
    /// For idempotency keys.
    pub keys: Room,
    /// For the producers and the members of groups that are remembered.
    pub clients: Room,
    /// How many bytes the finished files of unsealed records may have in memory. The others are on a disk.
    pub unsealed_bytes: u64,
    /// How many connections each port may have.
    pub connections: usize,
}

impl Budget {
    /// With less memory, one record of the largest size could not be sealed within it.
    pub const BYTES_MIN: u64 = 256 * MIB;

    /// Divides so many bytes. Only tables gain from very much memory, so the other rooms stop growing.
    pub fn new(bytes: u64) -> Budget {
        let part = |of_64: u64, most: u64| (bytes / 64 * of_64).min(most);
        Budget {
            bytes,
            bodies: Room::new(part(10, 160 * MIB), 128 << 10),
            answers: Room::new(part(6, 320 * MIB), 128 << 10),
            tables: Room::new(part(22, u64::MAX), 4 << 20),
            keys: Room::undivided(part(2, 70_000_000)),
            clients: Room::undivided(part(1, 256 * MIB)),
            unsealed_bytes: part(1, 64 * MIB),
            connections: usize::try_from(part(4, 4096 * CONNECTION_BYTES) / CONNECTION_BYTES).unwrap_or(1),
        }
    }

    /// Returns the rooms with their names.
    pub fn rooms(&self) -> [(&'static str, &Room); 5] {
        [
            ("bodies", &self.bodies),
            ("answers", &self.answers),
            ("tables", &self.tables),
            ("keys", &self.keys),
            ("clients", &self.clients),
        ]
    }
}

/// The budget of a program that names none. Its rooms have their largest sizes.
impl Default for Budget {
    fn default() -> Budget {
        Budget::new(1 << 40)
    }
}
