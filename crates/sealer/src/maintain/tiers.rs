//! The tiered compaction policy, which selects the chunks to merge next. Pure.
//!
//! A newly sealed chunk has tier 0, and sixteen chunks of one tier are merged into a chunk of the next tier. Chunks
//! that
//! together reach the limit for size or time span are merged at once, into the last tier. A chunk of the last tier is
//! never merged again, so no row is merged more than four times.

use std::ops::Range;

use crate::maintain::limits::Limits;

pub(crate) const LAST_TIER: u8 = 4;

/// How many chunks of one tier are merged into a chunk of the next tier.
const FAN: usize = 16;

/// The most chunks in one merge, so that a backlog is merged step by step.
const CHUNKS_MAX: usize = 4096;

/// What the policy needs to know about a live chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Piece {
    pub(crate) bytes: u64,
    pub(crate) tier: u8,
    /// The append times of its first and its last record.
    pub(crate) appended_ms: [u64; 2],
    /// Whether it can be merged with the previous chunk.
    pub(crate) follows: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Merge {
    /// The indices of the chunks to merge, among the live chunks.
    pub(crate) places: Range<usize>,
    /// Whether the result gets the last tier, regardless of the tiers of its chunks.
    pub(crate) is_last: bool,
}

/// Returns the next merge, if one is due. Consumes `chunks` only as far as needed.
pub(crate) fn next_merge(pieces: impl Iterator<Item = Piece>, limits: Limits) -> Option<Merge> {
    // Group the chunks that will end up in the same chunk of the last tier. A complete group is merged at once.
    let mut start = 0;
    let mut group = Vec::<Piece>::new();
    let mut bytes = 0_u64;
    for (place, piece) in pieces.enumerate() {
        let is_finished = piece.tier >= LAST_TIER || piece.bytes > limits.bytes_max / 2;
        let span = group.first().map_or(0, |first| piece.appended_ms[1].saturating_sub(first.appended_ms[0]));
        let fits = bytes.saturating_add(piece.bytes) <= limits.bytes_max && span <= limits.span_ms_max;
        if is_finished || !fits || !piece.follows {
            if group.len() > 1 {
                return Some(Merge { places: start..place, is_last: true });
            }
            start = place + usize::from(is_finished);
            group.clear();
            bytes = 0;
        }
        if !is_finished {
            group.push(piece);
            bytes += piece.bytes;
        }
        if group.len() == CHUNKS_MAX {
            return Some(Merge { places: start..place + 1, is_last: false });
        }
    }

    // The newest group is still growing. Merge within it wherever a tier has enough chunks, lowest tier first.
    (0..LAST_TIER).find_map(|tier| {
        let mut first = start;
        group.split(|piece| piece.tier > tier).find_map(|run| {
            let places = first..first + run.len();
            first = places.end + 1;
            (run.iter().filter(|piece| piece.tier == tier).count() >= FAN)
                .then_some(Merge { places, is_last: false })
        })
    })
}

#[cfg(test)]
mod tests {
    use host::sim::Random;

    use super::*;

    const DAY_MS: u64 = 86_400_000;

    /// Simulates sealing a chunk each minute. Returns the peak number of chunks, and the most merges of any row.
    fn play(days: u64, limits: Limits, mut size: impl FnMut() -> u64) -> (usize, u8) {
        let mut live = Vec::<(Piece, u8)>::new();
        let mut most = 0;
        let mut merged_max = 0;
        for now in (0..days * DAY_MS).step_by(60_000) {
            live.push((Piece { bytes: size(), tier: 0, appended_ms: [now; 2], follows: true }, 0));
            while let Some(Merge { places, is_last }) =
                next_merge(live.iter().map(|(piece, _)| *piece), limits)
            {
                let run = &live[places.clone()];
                let piece = Piece {
                    bytes: run.iter().map(|(piece, _)| piece.bytes).sum(),
                    tier: if is_last {
                        LAST_TIER
                    } else {
                        run.iter().map(|(piece, _)| piece.tier).max().unwrap() + 1
                    },
                    appended_ms: [run[0].0.appended_ms[0], run[run.len() - 1].0.appended_ms[1]],
                    follows: true,
                };
                assert!(run.len() > 1 && piece.bytes <= limits.bytes_max);
                assert!(piece.appended_ms[1] - piece.appended_ms[0] <= limits.span_ms_max);
                let merged = run.iter().map(|(_, merged)| merged + 1).max().unwrap();
                merged_max = merged_max.max(merged);
                live.splice(places, [(piece, merged)]);
            }
            most = most.max(live.len());
        }
        (most, merged_max)
    }

    #[test]
    fn no_row_is_merged_more_than_four_times_and_few_chunks_stay() {
        let all = Limits { bytes_max: 128 << 20, span_ms_max: u64::MAX };
        assert_eq!(play(100, all, || 188), (61, 4));
        let (most, merged) = play(30, Limits { span_ms_max: 3 * DAY_MS, ..all }, || 188);
        assert!(most < 60 && merged == 4, "{most} chunks, merged {merged} times");
        let mut dice = Random::new(1);
        let (most, merged) = play(10, all, || 1000 << if dice.below(50) == 0 { dice.below(18) } else { 0 });
        assert!(most < 120 && merged <= 4, "{most} chunks, merged {merged} times");
    }

    #[test]
    fn chunks_that_differ_are_never_in_one_merge_and_a_backlog_is_merged_in_parts() {
        let limits = Limits { bytes_max: 1 << 20, span_ms_max: 0 };
        let pieces = |apart: usize| {
            (0..).map(move |place| Piece { bytes: 1, tier: 0, appended_ms: [0; 2], follows: place != apart })
        };
        assert_eq!(next_merge(pieces(3), limits), Some(Merge { places: 0..3, is_last: true }));
        assert_eq!(next_merge(pieces(1).take(16), limits), None);
        assert_eq!(next_merge(pieces(1).take(17), limits), Some(Merge { places: 1..17, is_last: false }));
        assert_eq!(next_merge(pieces(0), limits), Some(Merge { places: 0..CHUNKS_MAX, is_last: false }));
    }
}
