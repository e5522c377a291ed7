//! `/v1/coverage`: which blocks of a dataset can be read, in as many parts as a chart can show. Pure.

use std::ops::Range;

use data_manager::status::{ChunkState, ChunkStatus};
use schemars::JsonSchema;
use serde::Serialize;

use crate::operations::status::is_missing;

/// The state of a part of the blocks. If several apply, the last one in this list counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum Part {
    /// All of them can be read.
    Here,
    /// None of them can be read, and none are wanted.
    None,
    /// Some of them can be read, and the others are not wanted.
    Partly,
    /// Some of them are being downloaded, or will be.
    Coming,
    /// Some of them failed, or cannot be found on the disk.
    Failed,
}

/// Neighbouring blocks with the same state.
#[derive(Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub(super) struct Run {
    pub(super) start: u64,
    pub(super) end: u64,
    pub(super) part: Part,
}

/// Blocks that are wanted and cannot be read.
type Missing = (Range<u64>, Part);

/// A part of the blocks, the number of its readable ones, and the worst state among the missing ones.
type Judged = (Range<u64>, u64, Part);

/// Returns the block ranges of chunks that are wanted and cannot be read.
pub(super) fn missing(unready: &[ChunkStatus]) -> Vec<Missing> {
    let wanted = unready.iter().filter(|status| is_missing(status));
    let part = |state| match state {
        ChunkState::Failed | ChunkState::Away => Part::Failed,
        _ => Part::Coming,
    };
    wanted.map(|status| (status.block_range.clone(), part(status.state))).collect()
}

/// Returns the range from the first to the last block of which anything is known.
pub(super) fn whole(here: &[Range<u64>], missing: &[Missing]) -> Range<u64> {
    let all = || here.iter().chain(missing.iter().map(|(blocks, _)| blocks));
    let start = all().map(|blocks| blocks.start).min().unwrap_or(0);
    start..all().map(|blocks| blocks.end).max().unwrap_or(start)
}

/// Divides `blocks` into at most `parts` parts of equal length, and returns the worst state in each.
/// Neighbouring parts in the same state are joined. The ranges in `here` must not overlap.
pub(super) fn runs(here: &[Range<u64>], missing: &[Missing], blocks: &Range<u64>, parts: usize) -> Vec<Run> {
    let length = blocks.end.saturating_sub(blocks.start).div_ceil(parts.max(1) as u64).max(1);
    let starts = (blocks.start..blocks.end).step_by(usize::try_from(length).unwrap_or(usize::MAX));
    let new_part = |start: u64| (start..start.saturating_add(length).min(blocks.end), 0, Part::Here);
    let mut judged: Vec<Judged> = starts.map(new_part).collect();
    for range in here {
        for (part, readable, _) in touched(&mut judged, range) {
            *readable += range.end.min(part.end) - range.start.max(part.start);
        }
    }
    for (range, state) in missing {
        touched(&mut judged, range).for_each(|(_, _, worst)| *worst = (*worst).max(*state));
    }
    let mut runs: Vec<Run> = Vec::new();
    for (Range { start, end }, readable, worst) in judged {
        let part = worst.max(match readable {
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

/// Returns the parts that have blocks of this range.
fn touched<'a>(parts: &'a mut [Judged], range: &'a Range<u64>) -> impl Iterator<Item = &'a mut Judged> {
    let first = parts.partition_point(|(part, ..)| part.end <= range.start);
    parts.iter_mut().skip(first).take_while(|(part, ..)| part.start < range.end)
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
        let here = [0..40, 45..60];
        let missing = [(40..42, Part::Coming), (70..80, Part::Failed), (78..95, Part::Coming)];
        let all = whole(&here, &missing);
        assert_eq!(all, 0..95);
        let runs = runs(&here, &missing, &all, 10);
        assert_eq!(
            shown(&runs),
            "0..40 Here 40..50 Coming 50..60 Here 60..70 None 70..80 Failed 80..95 Coming"
        );
    }

    #[test]
    fn a_look_at_few_blocks_shows_each_of_them() {
        let here = [5..7, 8..9];
        assert_eq!(
            shown(&runs(&here, &[], &(4..10), 1000)),
            "4..5 None 5..7 Here 7..8 None 8..9 Here 9..10 None"
        );
        assert_eq!(shown(&runs(&here, &[], &(4..10), 1)), "4..10 Partly");
        assert_eq!(runs(&[], &[], &(0..0), 7), []);
        let last = u64::MAX - 3..u64::MAX;
        assert_eq!(shown(&runs(std::slice::from_ref(&last), &[], &last, 7)).matches("Here").count(), 1);
    }

    #[test]
    fn a_hundred_thousand_ranges_are_as_many_runs_as_were_asked_for() {
        let here: Vec<Range<u64>> = (0..100_000).map(|at| at * 100..at * 100 + 90).collect();
        let all = whole(&here, &[]);
        assert_eq!(shown(&runs(&here, &[], &all, 1200)), format!("0..{} Partly", all.end));
        assert!(runs(&here, &[], &(0..100_000), 4000).len() <= 4000);
    }
}
