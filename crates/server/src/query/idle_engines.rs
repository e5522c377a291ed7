//! `IdleEngines`: keeps engine processes between queries, unless one query could harm the next.

use std::sync::Mutex;
use std::time::Duration;

use host::locked;
use query_wire::{QueryError, QueryErrorKind, page_cache_bytes};
use tokio::time::Instant;

use crate::config::QueryLimits;
use crate::query::engine_process::EngineProcess;
use crate::query::engine_usage::data_bytes;

/// The idle timeout of an engine process. Stopping the process frees its memory, including any rows left in it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// An idle engine may use this much memory for its stacks and functions, plus its decoded pages and a quarter of its limit.
/// Its other caches take up to an eighth.
const BASE_BYTES: u64 = 32 << 20;

/// The idle engines that have the same limits.
#[derive(Debug)]
pub(super) struct IdleEngines {
    pub(super) limits: QueryLimits,
    engines: Mutex<Vec<(EngineProcess, Instant)>>,
}

impl IdleEngines {
    pub(super) fn new(limits: QueryLimits) -> IdleEngines {
        IdleEngines { limits, engines: Mutex::default() }
    }

    /// Takes the most recently used engine, whose caches are the most useful.
    pub(super) fn take(&self) -> Option<EngineProcess> {
        let mut engines = locked(&self.engines);
        engines.retain_mut(|(engine, _)| engine.is_reusable());
        engines.pop().map(|(engine, _)| engine)
    }

    /// Keeps an engine whose query has ended with `result`. Kills it instead if it has failed, or if its heap stays so
    /// fragmented that the next query would get much less memory than the limit.
    pub(super) fn put(&self, mut engine: EngineProcess, result: &Result<(), QueryError>) {
        let is_sound = result
            .as_ref()
            .err()
            .is_none_or(|error| matches!(error.cause, QueryErrorKind::Query | QueryErrorKind::NoTable));
        let bytes_max = BASE_BYTES + page_cache_bytes(self.limits.memory) + self.limits.memory / 4;
        let is_large = engine.id().and_then(data_bytes).is_some_and(|bytes| bytes > bytes_max);
        if is_sound && !is_large && engine.is_reusable() {
            locked(&self.engines).push((engine, Instant::now()));
        }
    }

    pub(super) fn stop_expired(&self) {
        locked(&self.engines).retain(|(_, since)| since.elapsed() < IDLE_TIMEOUT);
    }
}
