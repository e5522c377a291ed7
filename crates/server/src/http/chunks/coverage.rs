//! `/v1/coverage`: which blocks of a dataset are readable, downsampled to as many intervals as a chart can show. No
//! I/O.

use std::ops::Range;

use api::chunk_operations::status::is_missing;
use data_manager::status::{ChunkState, ChunkStatus};
use schemars::JsonSchema;
use serde::Serialize;

/// The state of a block range. If several states apply, the last one in this list wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Part {
    /// All blocks are available.
    Here,
    /// No block is available or requested.
    None,
    /// Some blocks are available, and the others are not requested.
    Partly,
    /// Some blocks are queued or downloading.
    Coming,
    /// Some blocks failed to download, or are missing from the disk.
    Failed,
}

/// Consecutive blocks with the same state.
#[derive(Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub(crate) struct Run {
    pub(crate) start: u64,
    pub(crate) end: u64,
    pub(crate) part: Part,
}

/// A range of blocks that is wanted but not readable, with its state.
type MissingRange = (Range<u64>, Part);

/// One of the equal-length intervals into which the requested blocks are divided.
struct Interval {
    blocks: Range<u64>,
    readable_count: u64,
    /// The worst state among the interval's blocks that are wanted but not readable. Failed is worse than downloading.
    worst: Part,
}

/// Returns the block ranges of chunks that are wanted but not readable.
pub(crate) fn missing(unready: &[ChunkStatus]) -> Vec<MissingRange> {
    let wanted = unready.iter().filter(|status| is_missing(status));
    let state_of = |state| match state {
        ChunkState::Failed | ChunkState::Away => Part::Failed,
        _ => Part::Coming,
    };
    wanted.map(|status| (status.block_range.clone(), state_of(status.state))).collect()
}

/// Returns the smallest range that covers all readable and missing blocks.
pub(crate) fn extent(readable: &[Range<u64>], missing: &[MissingRange]) -> Range<u64> {
    let all = || readable.iter().chain(missing.iter().map(|(blocks, _)| blocks));
    let start = all().map(|blocks| blocks.start).min().unwrap_or(0);
    start..all().map(|blocks| blocks.end).max().unwrap_or(start)
}

/// Divides `blocks` into at most `parts` intervals of equal length, and returns the worst state of each. Adjacent
/// intervals in the same state are merged. The ranges in `readable` must not overlap.
pub(crate) fn runs(
    readable: &[Range<u64>],
    missing: &[MissingRange],
    blocks: &Range<u64>,
    parts: usize,
) -> Vec<Run> {
    let length = blocks.end.saturating_sub(blocks.start).div_ceil(parts.max(1) as u64).max(1);
    let starts = (blocks.start..blocks.end).step_by(usize::try_from(length).unwrap_or(usize::MAX));
    let new_interval = |start: u64| Interval {
        blocks: start..start.saturating_add(length).min(blocks.end),
        readable_count: 0,
        worst: Part::Here,
    };
    let mut intervals: Vec<Interval> = starts.map(new_interval).collect();

    for range in readable {
        for interval in overlapping(&mut intervals, range) {
            interval.readable_count +=
                range.end.min(interval.blocks.end) - range.start.max(interval.blocks.start);
        }
    }
    for (range, state) in missing {
        for interval in overlapping(&mut intervals, range) {
            interval.worst = interval.worst.max(*state);
        }
    }

    let mut runs: Vec<Run> = Vec::new();
    for Interval { blocks: Range { start, end }, readable_count, worst } in intervals {
        let part = worst.max(match readable_count {
            0 => Part::None,
            all if all == end - start => Part::Here,
            _ => Part::Partly,
        });
        match runs.last_mut() {
            Some(run) if run.part == part => run.end = end,
            _ => runs.push(Run { start, end, part }),
        }
    }
    runs
}

/// Returns the intervals that overlap `range`.
fn overlapping<'a>(
    intervals: &'a mut [Interval],
    range: &'a Range<u64>,
) -> impl Iterator<Item = &'a mut Interval> {
    let first = intervals.partition_point(|interval| interval.blocks.end <= range.start);
    intervals.iter_mut().skip(first).take_while(|interval| interval.blocks.start < range.end)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(runs: &[Run]) -> String {
        runs.iter()
            .map(|run| format!("{}..{} {:?}", run.start, run.end, run.part))
            .collect::<Vec<_>>()
            .join(" ")
    }

    #[test]
    fn each_part_shows_the_worst_of_its_blocks() {
        let readable = [0..40, 45..60];
        let missing = [(40..42, Part::Coming), (70..80, Part::Failed), (78..95, Part::Coming)];
        let all = extent(&readable, &missing);
        assert_eq!(all, 0..95);
        let runs = runs(&readable, &missing, &all, 10);
        assert_eq!(
            shown(&runs),
            "0..40 Here 40..50 Coming 50..60 Here 60..70 None 70..80 Failed 80..95 Coming"
        );
    }

    #[test]
    fn a_small_range_shows_each_block() {
        let readable = [5..7, 8..9];
        assert_eq!(
            shown(&runs(&readable, &[], &(4..10), 1000)),
            "4..5 None 5..7 Here 7..8 None 8..9 Here 9..10 None"
        );
        assert_eq!(shown(&runs(&readable, &[], &(4..10), 1)), "4..10 Partly");
        assert_eq!(runs(&[], &[], &(0..0), 7), []);
        let last = u64::MAX - 3..u64::MAX;
        assert_eq!(shown(&runs(std::slice::from_ref(&last), &[], &last, 7)).matches("Here").count(), 1);
    }

    #[test]
    fn a_hundred_thousand_ranges_give_no_more_runs_than_requested() {
        let readable: Vec<Range<u64>> = (0..100_000).map(|at| at * 100..at * 100 + 90).collect();
        let all = extent(&readable, &[]);
        assert_eq!(shown(&runs(&readable, &[], &all, 1200)), format!("0..{} Partly", all.end));
        assert!(runs(&readable, &[], &(0..100_000), 4000).len() <= 4000);
    }
}
