//! The keeper's tiered compaction policy, which selects the chunks to merge next. It does no I/O.
//!
//! A newly sealed chunk has tier 0, and sixteen chunks of one tier are merged into a chunk of the next tier. Chunks
//! that together reach the limit for size or time span are merged at once, into the last tier. A chunk of the last tier
//! is never merged again, so no row is merged more than four times.

use std::ops::Range;

use crate::maintain::limits::Limits;

pub(crate) const LAST_TIER: u8 = 4;

/// How many chunks of one tier are merged into a chunk of the next tier.
const FAN_IN: usize = 16;

/// The most chunks in one merge, so that a backlog is merged step by step.
const CHUNKS_MAX: usize = 4096;

/// What the policy needs to know about a live chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChunkInfo {
    pub(crate) bytes: u64,
    pub(crate) tier: u8,
    /// The append times of its first and its last record.
    pub(crate) appended_ms: [u64; 2],
    /// Whether it can be merged with the previous chunk.
    pub(crate) can_join_previous: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Merge {
    /// The indices of the chunks to merge, among the live chunks.
    pub(crate) indices: Range<usize>,
    /// Whether the result gets the last tier, regardless of the tiers of its chunks.
    pub(crate) is_final: bool,
}

/// Returns the next merge, if one is due. Consumes `chunks` only as far as needed.
pub(crate) fn next_merge(chunks: impl Iterator<Item = ChunkInfo>, limits: Limits) -> Option<Merge> {
    // Group the chunks that will end up in the same chunk of the last tier. A group is complete when the next chunk
    // cannot join it, and is then merged at once.
    let mut group_start = 0;
    let mut group = Vec::<ChunkInfo>::new();
    let mut group_bytes = 0_u64;
    for (index, chunk) in chunks.enumerate() {
        let needs_no_merge = chunk.tier >= LAST_TIER || chunk.bytes > limits.bytes_max / 2;
        let span_ms =
            group.first().map_or(0, |first| chunk.appended_ms[1].saturating_sub(first.appended_ms[0]));
        let fits =
            group_bytes.saturating_add(chunk.bytes) <= limits.bytes_max && span_ms <= limits.span_ms_max;
        if needs_no_merge || !fits || !chunk.can_join_previous {
            if group.len() > 1 {
                return Some(Merge { indices: group_start..index, is_final: true });
            }
            group_start = index + usize::from(needs_no_merge);
            group.clear();
            group_bytes = 0;
        }
        if !needs_no_merge {
            group.push(chunk);
            group_bytes += chunk.bytes;
        }
        if group.len() == CHUNKS_MAX {
            return Some(Merge { indices: group_start..index + 1, is_final: false });
        }
    }

    // The newest group is still growing. Merge within it wherever a tier has enough chunks, lowest tier first.
    (0..LAST_TIER).find_map(|tier| {
        let mut run_start = group_start;
        // A run is a sequence of chunks between those of higher tiers.
        group.split(|chunk| chunk.tier > tier).find_map(|run| {
            let indices = run_start..run_start + run.len();
            run_start = indices.end + 1;
            (run.iter().filter(|chunk| chunk.tier == tier).count() >= FAN_IN)
                .then_some(Merge { indices, is_final: false })
        })
    })
}

#[cfg(test)]
mod tests {
    use host::sim::Random;

    use super::*;

    const DAY_MS: u64 = 86_400_000;

    /// Simulates sealing a chunk each minute. Returns the peak number of chunks, and the most merges of any row.
    fn simulate(days: u64, limits: Limits, mut size: impl FnMut() -> u64) -> (usize, u8) {
        let mut live = Vec::<(ChunkInfo, u8)>::new();
        let mut most = 0;
        let mut merged_max = 0;
        for now in (0..days * DAY_MS).step_by(60_000) {
            live.push((
                ChunkInfo { bytes: size(), tier: 0, appended_ms: [now; 2], can_join_previous: true },
                0,
            ));
            while let Some(Merge { indices, is_final }) =
                next_merge(live.iter().map(|(chunk, _)| *chunk), limits)
            {
                let run = &live[indices.clone()];
                let chunk = ChunkInfo {
                    bytes: run.iter().map(|(chunk, _)| chunk.bytes).sum(),
                    tier: if is_final {
                        LAST_TIER
                    } else {
                        run.iter().map(|(chunk, _)| chunk.tier).max().unwrap() + 1
                    },
                    appended_ms: [run[0].0.appended_ms[0], run[run.len() - 1].0.appended_ms[1]],
                    can_join_previous: true,
                };
                assert!(run.len() > 1 && chunk.bytes <= limits.bytes_max);
                assert!(chunk.appended_ms[1] - chunk.appended_ms[0] <= limits.span_ms_max);
                let merged = run.iter().map(|(_, merged)| merged + 1).max().unwrap();
                merged_max = merged_max.max(merged);
                live.splice(indices, [(chunk, merged)]);
            }
            most = most.max(live.len());
        }
        (most, merged_max)
    }

    #[test]
    fn no_row_is_merged_more_than_four_times_and_few_chunks_stay() {
        let all = Limits { bytes_max: 128 << 20, span_ms_max: u64::MAX };
        assert_eq!(simulate(100, all, || 188), (61, 4));
        let (most, merged) = simulate(30, Limits { span_ms_max: 3 * DAY_MS, ..all }, || 188);
        assert!(most < 60 && merged == 4, "{most} chunks, merged {merged} times");
        let mut random = Random::new(1);
        let (most, merged) =
            simulate(10, all, || 1000 << if random.below(50) == 0 { random.below(18) } else { 0 });
        assert!(most < 120 && merged <= 4, "{most} chunks, merged {merged} times");
    }

    #[test]
    fn chunks_that_differ_are_never_in_one_merge_and_a_backlog_is_merged_in_parts() {
        let limits = Limits { bytes_max: 1 << 20, span_ms_max: 0 };
        let chunks = |apart: usize| {
            (0..).map(move |index| ChunkInfo {
                bytes: 1,
                tier: 0,
                appended_ms: [0; 2],
                can_join_previous: index != apart,
            })
        };
        assert_eq!(next_merge(chunks(3), limits), Some(Merge { indices: 0..3, is_final: true }));
        assert_eq!(next_merge(chunks(1).take(16), limits), None);
        assert_eq!(next_merge(chunks(1).take(17), limits), Some(Merge { indices: 1..17, is_final: false }));
        assert_eq!(next_merge(chunks(0), limits), Some(Merge { indices: 0..CHUNKS_MAX, is_final: false }));
    }
}
