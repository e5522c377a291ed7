//! On-demand compaction: merges small chunks into larger ones, in one pass. Each new manifest names the chunks that
//! it replaces. The [`Keeper`](crate::Keeper) does the same continuously, by tiers.
//!
//! Consecutive chunks are first grouped by their manifests alone. Each [`Group`] is then split into [`Run`]s wherever
//! a column changes its type, and each run becomes one chunk.

use std::ops::RangeInclusive;

use chunk_store::{Error, Manifest, ManifestChain, Origin, Store};

use crate::files::scratch::Scratch;
use crate::maintain::append_times::AppendTimes;
use crate::maintain::limits::Limits;
use crate::maintain::repair_marker::RepairMarker;
use crate::maintain::rewrite::{Exclude, RewriteOutcome, Run, are_mergeable};
use crate::plan::Plan;
use crate::seal::resume_point::ensure_same_dataset;

/// The outcome of merging one run of consecutive small chunks.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Compacted {
    /// This chunk has replaced them.
    Merged(Box<Manifest>),
    /// Another writer had replaced or dropped some of the chunks with these blocks, so the run was skipped.
    Overtaken(RangeInclusive<u64>),
}

/// Merges consecutive chunks into chunks of at most `bytes_max`, and reports each run as soon as it is merged or skipped.
///
/// Sealers and other compactions may run at the same time. Writing the new manifest replaces the chunks atomically. If
/// a [`Keeper`](crate::Keeper) applies retention, the new chunks stay within its limits for size and time span.
///
/// # Errors
/// [`Error::Damaged`] when a part of the store is missing or damaged; [`Error::Store`], also after too many conflicts
/// with other writers, or while a [`RepairMarker`] is set and the chunks have a gap.
pub fn compact(
    plan: &Plan,
    store: &Store,
    bytes_max: u64,
    report: &mut dyn FnMut(Compacted),
) -> Result<(), Error> {
    let mut chain = ManifestChain::of(store);
    chain.refresh()?;
    ensure_same_dataset(plan, &chain)?;
    Origin::of(&mut chain)?.ensure_complete()?;

    for Group { blocks, sequences } in groups(&chain, bytes_max)? {
        // A chunk may be missing here: when a new epoch begins, the chain forgets the replaced and expired chunks.
        let Some(chunks) = sequences.into_iter().map(|sequence| chain.numbered(sequence).cloned()).collect()
        else {
            report(Compacted::Overtaken(blocks));
            continue;
        };
        for run in Run::split(&chain, chunks)? {
            let Some((first, last)) = run.chunks.first().zip(run.chunks.last()) else { continue };
            if run.chunks.len() > 1 {
                RepairMarker::of(store).ensure_mergeable(&run.chunks)?;
                let summary = AppendTimes::default().merged_summary(&chain, &run.chunks)?;
                let outcome =
                    run.rewrite(plan, &Scratch::default(), &mut chain, Exclude::Nothing, summary)?;
                report(match outcome {
                    RewriteOutcome::Published(manifest) => Compacted::Merged(manifest),
                    _ => Compacted::Overtaken(first.first_block..=last.last_block),
                });
            }
        }
    }
    Ok(())
}

/// Chunks to merge. They are identified by sequence number, because copies of the manifests would double the memory.
struct Group {
    blocks: RangeInclusive<u64>,
    sequences: Vec<u64>,
}

/// Groups consecutive chunks that are mergeable, and together within the limits.
fn groups(chain: &ManifestChain, bytes_max: u64) -> Result<Vec<Group>, Error> {
    // A store without epochs has no limits file, and its credentials may not allow reading that path.
    let limits = if chain.epoch() > 0 { Limits::read(chain.store())? } else { Limits::NONE };
    let Limits { bytes_max, span_ms_max } = limits.at_most(bytes_max);

    let mut runs = Vec::<Vec<&Manifest>>::new();
    let mut append_times = AppendTimes::default();
    let mut run_bytes = 0_u64;
    let mut run_start_ms = 0;
    for chunk in chain.live() {
        // Looking up append times may cost a request, so it is skipped without a limit on the time span.
        let times = if span_ms_max < u64::MAX { append_times.of(chain, chunk)? } else { None };
        let [first_ms, last_ms] = times.unwrap_or_default();
        let fits = |run: &&mut Vec<&Manifest>| {
            run.last().is_some_and(|previous| are_mergeable(previous, chunk))
                && run_bytes.saturating_add(chunk.bytes()) <= bytes_max
                && last_ms.saturating_sub(run_start_ms) <= span_ms_max
        };
        if let Some(run) = runs.last_mut().filter(fits) {
            run.push(chunk);
        } else {
            runs.push(vec![chunk]);
            run_bytes = 0;
            run_start_ms = first_ms;
        }
        run_bytes = run_bytes.saturating_add(chunk.bytes());
    }

    let to_group = |run: &Vec<&Manifest>| {
        let blocks = run.first()?.first_block..=run.last()?.last_block;
        Some(Group { blocks, sequences: run.iter().map(|chunk| chunk.sequence).collect() })
    };
    Ok(runs.iter().filter(|run| run.len() > 1).filter_map(to_group).collect())
}
