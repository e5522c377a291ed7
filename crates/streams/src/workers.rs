//! `Workers`: how many background tasks of named streams run at once.

use std::sync::LazyLock;

/// The concurrency limits. They follow the cores, and the memory budget decides how many tasks can write files at once.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Workers {
    /// The tasks that encode unsealed records for queries.
    pub(crate) tables: usize,
    pub(crate) sealers: usize,
    /// The compactors.
    pub(crate) keepers: usize,
}

static CORES: LazyLock<usize> = LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));

impl Workers {
    /// A small machine still has several of each, because they often wait for the store.
    pub(crate) fn of_machine() -> Workers {
        let cores = *CORES;
        Workers { tables: (cores / 4).max(4), sealers: (cores / 2).max(4), keepers: (cores / 4).max(2) }
    }
}
