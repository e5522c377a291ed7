//! Sorts and deduplicates items, to make their order deterministic. Pure.

/// Returns the items sorted and without duplicates. Used for ids from a hash table, whose iteration order is random.
pub(crate) fn sorted<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut items: Vec<T> = items.collect();
    items.sort_unstable();
    items.dedup();
    items
}
