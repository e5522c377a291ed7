//! Puts items into an order that is the same in every run. Pure.

/// Returns the items sorted, each once. Ids from a hash table need this, because their order there is random.
pub(crate) fn sorted<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut items: Vec<T> = items.collect();
    items.sort_unstable();
    items.dedup();
    items
}
