//! `MemoryMode`: how an engine process runs queries that do not fit in its memory.

/// How an engine process runs queries that do not fit in its memory. In the modes that spill, its working directory is
/// the spill directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryMode {
    /// It writes no files, and such a query fails.
    InMemory,
    /// Sorts and grouped aggregates spill to disk.
    Spill,
    /// Joins, distinct counts and large limits also get plans that spill. These are slower, so this mode only retries a
    /// query that has run out of memory.
    LowMemory,
}

impl MemoryMode {
    /// Returns its name on the engine's command line.
    pub fn name(self) -> &'static str {
        match self {
            MemoryMode::InMemory => "in-memory",
            MemoryMode::Spill => "spill",
            MemoryMode::LowMemory => "low-memory",
        }
    }

    /// The inverse of [`MemoryMode::name`].
    pub fn from_name(name: &str) -> Option<MemoryMode> {
        [MemoryMode::InMemory, MemoryMode::Spill, MemoryMode::LowMemory]
            .into_iter()
            .find(|mode| mode.name() == name)
    }

    /// Returns whether the engine may write spill files.
    pub fn spills(self) -> bool {
        self != MemoryMode::InMemory
    }
}
