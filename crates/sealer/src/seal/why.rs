//! Sealing diagnostics: what a sealer would do next, what blocks it, and a dry run of the next chunk. Everything here
//! is read-only, so a sealer may run at the same time.
//!
//! A record is *final* once the plan's finality rule allows it to be sealed. *Unplaced* records are those without
//! a block number.

use chunk_store::{Error, Halt, Manifest, ManifestChain, Origin, Store};
use host::Clock;
use rtrans::{Reader, TransId};

use crate::files::field_ids::FieldIds;
use crate::plan::{Pending, Plan};
use crate::rows::validation::{Misfits, Validation};
use crate::seal::boundary_finder::BoundaryFinder;
use crate::seal::chunk_builder::{ChunkBase, fill_tables};
use crate::seal::resume_point::{ResumePoint, check_compatibility};

/// What a sealer would do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SealState {
    /// Seal a chunk up to this record.
    Ready {
        /// The last record of the chunk.
        last: TransId,
    },
    /// Wait: there are not enough final records for a chunk.
    Waiting,
    /// Stop until an operator intervenes.
    Halted(Halt),
}

/// How far a log is sealed, and what prevents the next chunk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Why {
    /// The last sealed chunk.
    pub sealed: Option<Manifest>,
    /// The last record of the log.
    pub last: Option<TransId>,
    /// How many records of the log follow the last sealed chunk, final or not.
    pub unsealed: u64,
    /// The size of the final unsealed records, up to the end of the next chunk. Always empty for a plan with the
    /// finality `mark`, because only the process that writes the log knows which records it has finalized.
    pub pending: Pending,
    /// What a sealer would do next.
    pub state: SealState,
}

/// Returns the unsealed records that have no block number, up to the end of the next chunk. If no record has one, the
/// plan expects a field that the records lack, and nothing is ever sealed.
///
/// # Errors
/// Those of [`why`].
pub fn unplaced(plan: &Plan, log: &Reader, sealed: Option<&Manifest>) -> Result<Option<Misfits>, Error> {
    let Some(resume) = ResumePoint::by_last_record(plan, sealed, log)? else { return Ok(None) };
    let mut finder = BoundaryFinder::new(plan, &ChunkBase { head: sealed, top_block: None, resume });
    finder.find_end(plan, log, None, &Clock::system())?;
    Ok(finder.unplaced)
}

/// Reports how far a log is sealed, and what prevents the next chunk.
///
/// # Errors
/// [`Error::Plan`] when the store belongs to another dataset; [`Error::Store`], [`Error::Log`],
/// [`Error::Damaged`]. Whatever stops a sealer is part of the result, and not an error.
pub fn why(plan: &Plan, log: &Reader, store: &Store, clock: &Clock) -> Result<Why, Error> {
    // Read the position before the store. Otherwise a running sealer could seem to be ahead of the store.
    let position = log.consumer_status(&plan.consumer)?.and_then(|consumer| consumer.position);
    let mut chain = ManifestChain::of(store);
    let mut origin = Origin::default();
    chain.refresh()?;
    let resume_result = check_compatibility(plan, &mut chain, &mut origin, log, position);

    let resume = resume_result.clone().ok().flatten();
    // The unsealed records are counted even if the log does not fit the store.
    let first_unsealed = match &resume_result {
        Ok(resume) => resume.map(|resume| resume.in_log),
        Err(Error::Halted(Halt::StoreBehind { sealed, .. })) => {
            Some(log.first_id().max(TransId::after(*sealed)))
        }
        Err(_) => origin.first_unsealed(log),
    };

    let mut finder = resume.map(|resume| BoundaryFinder::new(plan, &ChunkBase::of(&chain, resume)));
    let chunk_end = resume_result.and_then(|_| match &mut finder {
        Some(finder) => finder.find_end(plan, log, None, clock),
        None => Ok(None),
    });
    let state = match chunk_end {
        Ok(Some(last)) => SealState::Ready { last },
        Ok(None) => SealState::Waiting,
        Err(Error::Halted(halt)) => SealState::Halted(halt),
        Err(error) => return Err(error),
    };

    Ok(Why {
        sealed: chain.head().cloned(),
        last: log.last(),
        unsealed: first_unsealed.map_or(0, |first| log.count(first..log.next_id())),
        pending: finder.map_or_else(Pending::default, |finder| finder.sealable),
        state,
    })
}

/// The most records in a dry run: enough to show what is wrong with a plan, and few enough to run every second.
const DRY_RUN_RECORDS_MAX: u64 = 10_000;

/// Does a dry run of sealing the next unsealed records: 10,000 at most, and none beyond the next chunk. Writes nothing.
/// `None` if there are no unsealed records.
///
/// # Errors
/// Those of [`why`]; [`Error::Halted`] where sealing would stop.
pub fn dry_run(plan: &Plan, log: &Reader, store: &Store, why: &Why) -> Result<Option<Validation>, Error> {
    let mut chain = ManifestChain::of(store);
    chain.refresh()?;
    let last = match why.state {
        SealState::Ready { last } => Some(last),
        _ => log.last(),
    };
    let resume = ResumePoint::for_reader(plan, &mut chain, &mut Origin::default(), log)?;
    let Some((resume, last)) = resume.zip(last).filter(|(resume, last)| *last >= resume.in_log) else {
        return Ok(None);
    };

    let last_allowed =
        TransId::new(resume.in_log.get().saturating_add(DRY_RUN_RECORDS_MAX - 1)).unwrap_or(last);
    let types = FieldIds::of(&chain)?.types;
    let base = ChunkBase::of(&chain, resume);
    let last = last.min(last_allowed);
    fill_tables(plan, types, log, &base, &mut base.cursor_to(plan, log, last)?, last, &mut drop)
        .map(|(_, validation)| Some(validation))
}
