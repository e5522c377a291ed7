//! Collects what the parts of this process report about themselves.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError, RwLock};

use host::{Clock, locked};

use crate::health::trouble::Trouble;

/// Returns what is wrong with a part now.
type Part = Box<dyn Fn() -> Vec<Trouble> + Send + Sync>;

static PARTS: RwLock<Vec<Part>> = RwLock::new(Vec::new());

/// Adds a part, which will be asked from now on.
pub(crate) fn add(part: impl Fn() -> Vec<Trouble> + Send + Sync + 'static) {
    PARTS.write().unwrap_or_else(PoisonError::into_inner).push(Box::new(part));
}

/// Removes all parts, because new ones are about to replace them.
pub(crate) fn clear() {
    PARTS.write().unwrap_or_else(PoisonError::into_inner).clear();
}

/// Since when there has been a problem with each code. This is only kept in a process with parts, which are
/// asked repeatedly.
static SINCE: Mutex<BTreeMap<Cow<'static, str>, u64>> = Mutex::new(BTreeMap::new());

/// Adds the current problems of all parts, and sets how long each problem has lasted.
pub(crate) fn complete(troubles: &mut Vec<Trouble>) {
    let parts = PARTS.read().unwrap_or_else(PoisonError::into_inner);
    if parts.is_empty() {
        return;
    }
    troubles.extend(parts.iter().flat_map(|part| part()));
    let now = Clock::system().monotonic_coarse_ms();
    let mut since = locked(&SINCE);
    since.retain(|code, _| troubles.iter().any(|trouble| trouble.code == *code));
    for trouble in troubles {
        let began = *since.entry(trouble.code.clone()).or_insert(now);
        trouble.for_ms = Some(now.saturating_sub(began));
    }
}
