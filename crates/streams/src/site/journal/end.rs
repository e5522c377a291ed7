//! Finds the last entry of a journal with few requests, because each costs money and a standby asks all the time. Pure.

/// Returns the last number for which `has` holds, which is `last` or a later one. It first asks at the distance `expected`, and
/// goes on from there by steps that double.
pub(super) fn find_end<E>(
    mut last: u64,
    expected: u64,
    mut has: impl FnMut(u64) -> Result<bool, E>,
) -> Result<u64, E> {
    let (mut missing, mut asked, mut step) = (u64::MAX, last.saturating_add(expected.max(1)), 1_u64);
    while missing - last > 1 {
        if !(last + 1..missing).contains(&asked) {
            asked = last.midpoint(missing);
        }
        if has(asked)? {
            (last, asked) = (asked, asked.saturating_add(step));
        } else {
            (missing, asked) = (asked, asked.saturating_sub(step));
        }
        step = step.saturating_mul(2);
    }
    Ok(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the end that is found, and the number of requests.
    fn search(last: u64, expected: u64, end: u64) -> (u64, u32) {
        let mut requests = 0;
        let has = |number| {
            assert!(number > last);
            requests += 1;
            Ok::<_, ()>(number <= end)
        };
        (find_end(last, expected, has).unwrap(), requests)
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
