//! Finds the last journal entry with few requests, because each request costs money and a standby polls constantly.
//! Pure.

/// Returns the last number for which `exists` holds, which is at least `last`. This is a galloping search that starts
/// `expected` entries after `last`, and ends as a binary search.
pub(crate) fn find_last_entry<E>(
    mut last: u64,
    expected: u64,
    mut exists: impl FnMut(u64) -> Result<bool, E>,
) -> Result<u64, E> {
    // Invariant: the journal has the entry numbered `last`, and not the one numbered `missing`.
    let mut missing = u64::MAX;
    let mut probe = last.saturating_add(expected.max(1));
    let mut step = 1_u64;
    while missing - last > 1 {
        if !(last + 1..missing).contains(&probe) {
            probe = last.midpoint(missing);
        }
        if exists(probe)? {
            last = probe;
            probe = probe.saturating_add(step);
        } else {
            missing = probe;
            probe = probe.saturating_sub(step);
        }
        step = step.saturating_mul(2);
    }
    Ok(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs `find_last_entry` on a journal that ends at `end`. Returns its result, and the number of `exists` calls.
    fn search(last: u64, expected: u64, end: u64) -> (u64, u32) {
        let mut requests = 0;
        let exists = |number| {
            assert!(number > last);
            requests += 1;
            Ok::<_, ()>(number <= end)
        };
        (find_last_entry(last, expected, exists).unwrap(), requests)
    }

    #[test]
    fn the_end_is_found_whatever_was_expected() {
        for (expected, new) in (0..70).flat_map(|expected| (0..300).map(move |new| (expected, new))) {
            let (end, requests) = search(7, expected, 7 + new);
            assert!(end == 7 + new && requests <= 18, "{expected} {new}: {end} after {requests}");
        }
    }

    #[test]
    fn a_steady_pace_takes_two_requests_and_silence_one() {
        assert_eq!([search(7, 4, 11), search(7, 5, 11), search(7, 0, 7)], [(11, 2), (11, 2), (7, 1)]);
    }
}
